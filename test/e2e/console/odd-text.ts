import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Page } from 'playwright-core'
import { examine, open, press, ROOT, SAVE_ENV, savedEnv, say, send, shows, start, stop } from './kit.ts'

const TEXT = `<img src=x> zoë's 100% #1 /../ ?a=b&c`
const SOURCE = '<img src=y> Billing/Service'

const code = (more = '') => `
import { createConsumer, on, retryLater } from 'dynamodb-outbox/consumer'

const fail = ({ data }) => { throw new Error(data, { cause: new Error(data) }) }
const fanOut = ({ source, data }, ctx) => ctx.commit([], {
  events: Array.from({ length: 60 }, (_, n) => ({ source, type: '<img later>', key: data + n, data, deliverAt: Date.now() + 3e6 })),
})
export const handler = createConsumer({
  name: 'odd',
  handlers: [
    on('<img held>', 'hold', fail, { maxAttempts: 1, onDeadLetter: 'hold' }),
    on('<img waits>', 'wait', ({ data }) => { throw retryLater({ seconds: 600, reason: data }) }),
    on('<img fans>', 'fan-out', fanOut),
    ${more}
  ],
})`

/** Retries, pauses, held groups, timers and a long chain, with markup in every name and error. */
export async function showOddText(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'odd.js'), code())
  const dev = await start(['dev', 'odd.js', ...SAVE_ENV], folder)
  const showsAsText = async (name: string, ...texts: (string | RegExp)[]): Promise<void> => {
    for (const text of texts) await shows(page, text)
    assert.equal(await page.locator('img').count(), 0, name)
    await examine(page, name)
  }
  try {
    await page.goto(dev.url)
    for (const [type, group] of [
      ['held', TEXT],
      ['held', TEXT],
      ['waits', ''],
      ['new', ''],
      ['fans', ''],
    ] as const)
      await send(page, { source: SOURCE, type: `<img ${type}>`, group, data: JSON.stringify(TEXT) })
    await dev.says('odd/wait (')
    const pause = [join(ROOT, 'dist/cli.mjs'), 'pause', 'odd/wait', '--reason', TEXT, '--by', 'on-call', '--yes']
    await promisify(execFile)(process.execPath, pause, { env: await savedEnv(dev, folder) })
    await showsAsText(
      'odd-overview',
      'odd/wait is paused by on-call',
      'No handler takes the type <img new>',
      SOURCE,
      '1 parked',
    )

    await page.getByRole('link', { name: 'Follow it' }).click()
    await shows(page, '60 events scheduled')
    await page.getByText('60 × <img later>').press('Enter')
    await page.getByRole('button', { name: 'Show more events' }).press('Enter')
    await showsAsText('odd-effects', `${TEXT}49`, '10 more are only counted')
    await page.getByRole('link', { name: 'List the chain' }).click()
    await shows(page, '49 events scheduled on this page')
    await open(page, 'Next page')
    await showsAsText('odd-chain', '11 events scheduled on this page', `${TEXT}59`)
    await open(page, 'Retries')
    await showsAsText('retries', '<img waits>', `(${TEXT}): 1 event waits for it.`)
    await open(page, 'Scheduled')
    await press(page, 'Show more rows')
    await showsAsText('timers', `${TEXT}7`)
    await open(page, 'Dead letters')
    await showsAsText('held', 'Held groups', '1 × odd/hold')
    await page.locator('td[data-head="Held by"] a').click()
    await showsAsText('odd-event', `caused by Error: ${TEXT}`)

    await open(page, 'Overview')
    await writeFile(join(folder, 'odd.js'), code('on('))
    await shows(page, 'odd.js does not load')
    await writeFile(join(folder, 'odd.js'), code(`on('<img new>', 'new', () => {})`))
    await page.locator('.kinds > li', { hasText: '<img new>' }).locator('.handled').waitFor()
    say('text stays text in every view, and an event without a handler reaches the one that is added')
  } finally {
    await stop(dev)
  }
}
