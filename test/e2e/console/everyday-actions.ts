import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { createOutbox } from '../../../src/index.ts'
import { serveShop } from './deployed.ts'
import { paste } from './exact-actions.ts'
import { examine, open, openShop, press, say, shows, start, stop } from './kit.ts'
import { handling, search } from './true-lists.ts'

const SHIP = `on('order.placed', 'ship', () => {})`
const TOMORROW = Date.now() + 86_400_000

export async function findPartOfName(page: Page, folder: string): Promise<void> {
  // Nearly all random ids have a 7.
  const timers = ['unpaid/ann', 'unpaid/bob', 'remind/cy', 'remind/di'].map((timer) => ({ timer, deliverAt: TOMORROW }))
  const searchParts = async (write: (event: object) => Promise<string>): Promise<void> => {
    for (const timer of timers) await write(timer)
    await search(page, 'paid/a', 'unpaid/ann')
    await search(page, '7', '')
    await shows(page, 'No events found.')
    await write({ timer: 'renew/17', deliverAt: TOMORROW })
    await search(page, '7', 'renew/17')
  }

  await using deployed = await serveShop()
  await page.goto(deployed.url())
  await searchParts(deployed.world.write)
  const { dynamo: client, outboxTable: tableName = '' } = deployed.world.system
  await createOutbox({ client, tableName }).transact({ cancels: [{ source: 'shop', timer: 'unpaid/ann' }] })
  await search(page, 'unpaid/ann', 'unpaid/ann')
  await page.getByRole('row', { name: 'unpaid/ann' }).getByRole('link').click()
  await page.locator('.timeline h3', { hasText: 'unpaid/ann' }).waitFor()

  await using shop = await openShop(page, folder, SHIP)
  await searchParts(shop.write)
  await shop.write({ timer: 'unpaid/ann', deliverAt: TOMORROW + 1000 })
  await shop.write({ group: 'ann', key: 'invoice/ann' })
  await search(page, 'paid/a', 'unpaid/ann,unpaid/ann')
  await page.getByRole('row', { name: 'unpaid/ann' }).locator('.canceled').waitFor()
  await search(page, 'voice', 'invoice/ann')
  say('a search finds the names that the list shows, and a canceled timer keeps its name')
}

/** Its messages look as if they had returned often, so a pause makes them wait for minutes. */
const LONG_PAUSED = `import { createConsumer, on } from 'dynamodb-outbox/consumer'
const shop = createConsumer({ name: 'shop', handlers: [${SHIP}] })
export const handler = async (event, context) => {
  for (const { attributes } of event.Records) attributes.ApproximateReceiveCount = '9'
  const response = await shop(event, context)
  if (response.batchItemFailures.length > 0) console.log('returned')
  return response
}`

/** Its event looks an hour old, which a pause would make it wait again. */
const WORKER = `import { DynamoDBClient, ScanCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { createOutbox } from 'dynamodb-outbox'
import { on } from 'dynamodb-outbox/consumer'
import { pause } from 'dynamodb-outbox/ops'
import { runWorker } from 'dynamodb-outbox/worker'
import { SQSClient } from '@aws-sdk/client-sqs'
const { OUTBOX_TABLE: TableName, LEDGER_TABLE } = process.env
const dynamo = new DynamoDBClient()
await pause({ dynamo, sqs: new SQSClient(), outboxTable: TableName, consumers: [], ledgerTables: [LEDGER_TABLE] }, { name: 'mail', by: 'ann' })
await createOutbox({ delivery: 'worker' }).transact({ events: [{ source: 'post', type: 'mail.due', key: 'mail', data: {} }] })
const { pk, sk } = (await dynamo.send(new ScanCommand({ TableName }))).Items.find(({ type }) => type?.S === 'mail.due')
const ExpressionAttributeValues = { ':old': { N: String(Date.now() - 3_600_000) } }
await dynamo.send(new UpdateItemCommand({ TableName, Key: { pk, sk }, UpdateExpression: 'SET created = :old', ExpressionAttributeValues }))
const telemetry = { count: (name) => name === 'deferred' && console.log('mail waits'), measure: () => {} }
await runWorker({ name: 'mail', source: 'post', handlers: [on('mail.due', 'send', () => console.log('mail sent'))], telemetry })`

export async function resumeByCommand(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'shop.js'), LONG_PAUSED)
  await writeFile(join(folder, 'worker.js'), WORKER)
  const dev = await start(['dev', 'shop.js', '--', 'node', 'worker.js'], folder)
  await using _ = { [Symbol.asyncDispose]: () => stop(dev) }
  const run = async (command: string): Promise<string> =>
    (await paste(`npx dynamodb-outbox ${command} --dev ${new URL(dev.url).port} --yes`, folder)).said
  const sendWithEnter = async (key: string): Promise<void> => {
    await page.locator('.send [name=source]').fill('shop')
    await page.locator('.send [name=key]').fill(key)
    await page.keyboard.press('Enter')
  }

  await page.goto(dev.url)
  await dev.says('mail waits')
  assert.match(await run('resume mail'), /run within seconds/)
  await dev.says('mail sent')

  await press(page, 'order.placed')
  await shows(page, 'No event of this type has been sent yet.')
  await sendWithEnter('first')
  await page.getByRole('row', { name: 'first' }).locator('.handled').waitFor()
  await run('pause shop/ship')
  await sendWithEnter('second')
  await dev.says('returned')
  await run('resume shop/ship')
  await page.getByRole('row', { name: 'second' }).locator('.handled').waitFor()
  say('a pasted pause and its end take effect at once, in a consumer and in a worker')
}

export async function retryWhilePaused(page: Page, folder: string): Promise<void> {
  const failsOnce = `on('order.placed', 'ship', (_, { attempt }) => { if (attempt === 1) throw new Error('down') }, { backoff: { firstSeconds: 250 } })`
  await using shop = await openShop(page, folder, failsOnce)
  const id = await shop.write({})
  await open(page, 'Retries 1')
  await shop.post('pause', { name: 'shop', by: 'ann' })
  await page.getByRole('cell', { name: 'waits for the pause to end' }).waitFor()
  await press(page, 'Retry now')
  await page
    .getByRole('alert')
    .getByText(/shop is paused by console.*Resume it first/)
    .waitFor()
  await examine(page, 'retry-paused')

  await shop.visit(`/event?id=${id}`)
  await shows(page, 'the next attempt waits for the pause to end')
  await press(page, 'Retry now')
  await shows(page, 'Resume it first')
  await shop.post('resume', { name: 'shop' })
  await shows(page, 'the next attempt runs')
  await press(page, 'Retry now')
  await page.locator('.handling .handled').waitFor()
  say('"Retry now" says why a paused handler does not run')
}

/** `late` prints while `next` runs. */
const HOLDS = `on('order.placed', 'early', ({ key }) => { if (key === 'first') throw permanentError('no truck') }),
  on('order.placed', 'other', () => {}),
  on('order.paid', 'late', () => void running.promise.then(() => console.log('from late'))),
  on('order.paid', 'next', async () => { running.resolve(); await running.promise; console.log('from next') })`

export async function placeLogLines(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, HOLDS, 'const running = Promise.withResolvers()')
  const outputs = async (): Promise<Record<string, string>> => {
    for (const summary of await page.locator('.handling').getByText('Output').all()) await summary.click()
    const read = async (name: string) => [
      name,
      (await handling(page, `shop/${name}`).locator('pre').allTextContents()).join(''),
    ]
    return Object.fromEntries(await Promise.all(['early', 'other', 'late', 'next'].map(read)))
  }

  await shop.write({ group: 'ann', key: 'first' })
  await shop.visit(`/event?id=${await shop.write({ group: 'ann', key: 'second' })}`)
  await page
    .locator('.steps > li', { hasText: /parked.* · \d+ ms/ })
    .nth(1)
    .waitFor()
  const { early = '', other = '' } = await outputs()
  assert.deepEqual([early, other.match(/"handler":"[^"]+"/g)], ['', ['"handler":"shop/other"']])

  await shop.visit(`/event?id=${await shop.write({ type: 'order.paid' })}`)
  await page
    .locator('.steps > li', { hasText: /handled · \d+ ms/ })
    .nth(1)
    .waitFor()
  const { late, next } = await outputs()
  assert.deepEqual([late?.trim(), next?.trim()], ['from late', 'from next'])
  say('each log line stands under its own handler')
}

export async function sendWithEnter(page: Page, folder: string): Promise<void> {
  await using _ = await openShop(page, folder, SHIP)
  await shows(page, 'No event of this type has been sent yet.')
  // The form gets its type only once the consumer has loaded.
  await page.locator('.send [name=type]:valid').waitFor()
  await page.locator('.send [name=source]').fill('shop')
  await page.locator('.send [name=data]').press('Enter')
  await page.locator('.send [name=key]').focus()
  await page.keyboard.down('Enter')
  await shows(page, 'Sent.')
  // The key is still down, so this repeats it.
  await page.keyboard.down('Enter')
  await page.keyboard.up('Enter')
  await page.locator('td .handled').waitFor()
  assert.equal(await page.locator('td[data-head=Key]').count(), 1)

  const refused = await paste('npx dynamodb-outbox dev shop.js --table fx=id', folder)
  assert.match(refused.said, /at least three\s+characters/)
  say('Enter sends one event, and a short table name is explained')
}
