import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { type Command, examine, open, press, SAVE_ENV, savedEnv, say, send, shows, start, stop } from './kit.ts'

const BILLING = `import { createConsumer, on } from 'dynamodb-outbox/consumer'

const schedule = (ctx, month, start) => {
  const end = start + 30 * 86_400_000
  const event = { source: 'billing', type: 'month.ended', timer: 'close/acme', data: { month, end }, deliverAt: end }
  return ctx.commit([], { events: [event] })
}
const close = async ({ data }, ctx) => {
  await schedule(ctx, data.month + 1, data.end)
  console.log('closed month ' + data.month)
}
const emits = ['month.ended']
export const handler = createConsumer({
  name: 'billing',
  handlers: [
    on('account.opened', 'open', (_, ctx) => schedule(ctx, 1, Date.now()), { emits }),
    on('month.ended', 'close', close, { emits }),
  ],
})
`

/** "Send now" fires a monthly timer twice: from the list, and from the event's page. */
export async function closeTwoMonths(page: Page, folder: string): Promise<void> {
  const file = join(folder, 'billing.js')
  await writeFile(file, BILLING)
  const dev = await start(['dev', 'billing.js', ...SAVE_ENV], folder)
  const button = page.getByRole('button', { name: 'Send now' })
  try {
    await page.goto(dev.url)
    await send(page, { type: 'account.opened', source: 'billing' })
    await open(page, 'Scheduled')
    await button.waitFor()
    await examine(page, 'send-now')
    await button.dblclick()
    await shows(page, '"month": 1')
    await dev.says('closed month 1')
    assert.equal(await button.count(), 0)

    await open(page, 'Overview')
    await page.getByRole('searchbox').fill('close/acme')
    await press(page, 'Search')
    // The timer's earlier event is found too, but the current one comes first.
    await page.getByRole('row', { name: 'close/acme' }).first().getByRole('link').click()
    await shows(page, '"month": 2')
    await examine(page, 'send-now-event')
    await button.click()
    await dev.says('closed month 2')

    await open(page, 'Scheduled')
    await button.first().waitFor()
    assert.equal(await page.locator('tbody tr').count(), 1)
    await page.locator('tbody a').click()
    await shows(page, '"month": 3')
    say('"Send now" closes two months, and leaves one timer')

    await writeFile(file, BILLING.replace('handlers: [', "handlers: [on('account.opened', 'greet', () => {}),"))
    await open(page, 'Overview')
    await shows(page, '1 of 2 handled')

    await findNoButton(page, folder, dev)
  } finally {
    await stop(dev)
  }
}

async function findNoButton(page: Page, folder: string, dev: Command): Promise<void> {
  const env = await savedEnv(dev, folder)
  const deployed = await start(['console', '--outbox-table', env.OUTBOX_TABLE], folder, env)
  try {
    await page.goto(deployed.url)
    await open(page, 'Scheduled')
    await shows(page, 'close/acme')
    assert.equal(await page.getByText('Send now').count(), 0)
    await page.locator('tbody a').click()
    await shows(page, 'Show the data')
    assert.equal(await page.getByText('Send now').count(), 0)

    const { origin, hash } = new URL(deployed.url)
    const headers = { origin, authorization: `Bearer ${hash.slice(1)}` }
    const body = JSON.stringify({ id: new URL(page.url()).searchParams.get('id') })
    assert.equal((await fetch(`${origin}/api/send-now`, { method: 'POST', headers, body })).status, 404)
    say('`console` has neither the button nor the route')
  } finally {
    await stop(deployed)
  }
}
