import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Page } from 'playwright-core'
import { serveConsole } from '../../../src/console/serve.ts'
import { on } from '../../../src/consumer/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { MINUTE } from '../../support/durations.ts'
import { startSystem } from '../../support/setups/system.ts'
import { examine, open, ROOT, say, shows } from './kit.ts'

const mails = Array.from({ length: 60 }, (_, n) => ({ source: 'mail', type: 'mail.requested', data: n }))
const send = ({ data }: { readonly data: unknown }): void => {
  if (data === 59) throw new Error('The provider answered 503')
}
const quiet = Array.from({ length: 12 }, (_, n) => on(`unused.${n}`, `quiet-${n}`, () => {}))

/** The words on the page that are broken across two lines. */
const BROKEN_WORDS = `(() => {
  const broken = []
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)
  while (texts.nextNode())
    for (const word of texts.currentNode.data.matchAll(/[a-z]{2,}/gi)) {
      const range = new Range()
      range.setStart(texts.currentNode, word.index)
      range.setEnd(texts.currentNode, word.index + word[0].length)
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) broken.push(word[0])
    }
  return broken
})()`

/** An event with 120 effects, six equal errors, a line at a rate limit, and many handlers. */
export async function foldRepeats(page: Page): Promise<void> {
  const world = await startSystem(createFakeDynamo().client, {
    newsletter: {
      handlers: [
        on('campaign.started', 'fan-out', (_, ctx) => ctx.commit([], { events: mails })),
        on('campaign.started', 'note', (_, ctx) =>
          ctx.commit([], { events: mails.map((mail) => ({ ...mail, type: 'contact.changed' })) }),
        ),
        on('export.started', 'export', (_, ctx) => ctx.commit([], { next: { page: (ctx.cursor?.page ?? 0) + 1 } }), {
          rateLimit: { runs: 1, perSeconds: 600 },
        }),
        ...quiet,
        on('mail.requested', 'send', send, { maxAttempts: 6, backoff: { firstSeconds: 1, capSeconds: 1 } }),
        on('contact.changed', 'synchronizeWithTheCrm', () => {}, { rateLimit: { runs: 1, perSeconds: 3600 } }),
      ],
    },
  })
  const id = await world.write({ type: 'campaign.started' })
  await world.write({ type: 'export.started' })
  await world.run(MINUTE)
  const about = { mode: 'console', title: 'Shop/Outbox', options: '' } as const
  const built = pathToFileURL(join(ROOT, 'dist/console/'))
  const running = await serveConsole({ system: world.system, about, page: built, explain: String }, 0)
  const isShort = async (name: string, ...texts: string[]): Promise<void> => {
    for (const text of texts) await shows(page, text)
    assert.ok(Number(await page.evaluate('document.documentElement.scrollHeight')) < 1200, `${name} is too long`)
    for (const width of [360, 700]) {
      await page.setViewportSize({ width, height: 720 })
      assert.deepEqual(await page.evaluate(BROKEN_WORDS), [], `${name}, ${width} pixels wide`)
    }
    await examine(page, name)
  }
  try {
    await page.clock.setFixedTime(world.clock.now())
    await page.goto(running.url(`/event?id=${id}`))
    await isShort(
      'effects',
      '120 effects in all',
      '120 more events',
      '1 × mail.requested dead',
      '59 × contact.changed waiting',
    )
    const bars = (await page.textContent('.fan-out')) ?? ''
    assert.match(bars, /120 effects in all, 60 not finished.*discard \S+ --related --reason/s)
    assert.match(bars, /newsletter\/send\s*59 handled\s*1 dead/)
    await page.getByRole('link', { name: 'answered 503' }).click()
    await shows(page, 'with the same error')
    assert.equal(await page.locator('.timeline .failure').count(), 1)
    await open(page, 'Retries')
    await isShort('turns', '59 × newsletter/synchronizeWithTheCrm', 'allows 1 run in 1 h', '3 of 59 shown')
    assert.equal(await page.getByText('newsletter/export').count(), 0, 'a job that pages stands under Retries')
    // The navigation gets its numbers from the status, which loads separately.
    await page.getByRole('link', { name: 'Dead letters 1' }).waitFor()
    assert.equal(await page.getByRole('link', { name: 'Retries', exact: true }).count(), 1, 'Retries has a number')
    await open(page, 'Overview')
    await isShort('handlers', 'rate limit: 1 run in 1 h', '8 more handlers')
    await shows(page, /backlog (at most )?\d\d, ends in .*2 d/)
    await page.getByRole('button', { name: '8 more handlers' }).press('Enter')
    await shows(page, 'newsletter/quiet-9')
    say('what repeats is counted, and the one failure stays in sight')
  } finally {
    await running.stop()
    await world.stop()
  }
}
