import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DeleteItemCommand, DynamoDBClient, ScanCommand } from '@aws-sdk/client-dynamodb'
import type { Page } from 'playwright-core'

import {
  type Command,
  checkAll,
  examine,
  open,
  press,
  ROOT,
  SAVE_ENV,
  savedEnv,
  say,
  send,
  shows,
  start,
  stop,
} from './kit.ts'

/** README's handler, which cannot ship tea until it is fixed. */
const handlerCode = (fixed: boolean): string => `
import { createConsumer, on } from ${JSON.stringify(join(ROOT, 'src/consumer/index.ts'))}

const ship = ({ data }) => {
  console.log('Shipping', data.item)
  if (data.item === 'tea' && !${fixed}) throw new Error('The truck is full')
}
export const handler = createConsumer({
  name: 'shop',
  handlers: [
    on('order.placed', 'ship', ship, { backoff: { firstSeconds: 300 } }),
    on('order.paid', 'invoice', ship, { maxAttempts: 1 }),
  ],
})
`

const HASH = '9f86d081884c7d659a2feaa0c55ad015'.repeat(2)

/** Checks that the banner's headline has the age of its oldest problem, at three different moments. */
async function compareAges(page: Page): Promise<void> {
  const seen = new Set<string>()
  while (seen.size < 3) {
    const banner = (await page.textContent('.verdict')) ?? ''
    const [, age = '', amount, unit] = banner.match(/, for ((\d+) (s|min).*?)checked/) ?? []
    if (age !== '0 s') assert.match(banner, new RegExp(`began ${amount} ${unit}`))
    seen.add(age)
    await page
      .getByRole('heading', { name: `Something is wrong, for ${age}`, exact: true })
      .waitFor({ state: 'hidden' })
  }
}

async function tryDev(page: Page, folder: string, { url, says }: Command): Promise<void> {
  await page.goto(url)
  assert.equal(new URL(page.url()).hash, '', 'the token stays in the address')
  // `verify` cannot follow an event that comes before the consumer has loaded.
  await shows(page, 'takes order.placed')
  for (const item of [`coffee-${HASH}`, 'tea'])
    await send(page, {
      source: 'shop',
      type: 'order.placed',
      key: `order-${item}`,
      data: JSON.stringify({ item }),
    })
  for (const key of ['payment-1', 'payment-2'])
    await send(page, { source: 'shop', type: 'order.paid', key, data: '{"item":"tea"}' })
  for (const state of ['handled', 'retrying', 'dead']) await page.locator(`td .${state}`).first().waitFor()
  // The list must be complete, or a new row could move the link away from the click.
  await page.getByRole('row', { name: 'payment-2' }).locator('.dead').first().waitFor()
  await examine(page, 'long-keys')

  await page.getByRole('row', { name: 'order-tea' }).getByRole('link').click()
  await shows(page, /retrying, 1 attempt has failed the next attempt runs in \d min/)
  assert.match((await page.textContent('.timeline pre')) ?? '', /^at ship \(ship-order\.js:6:\d+\)$/)
  await examine(page, 'retrying')
  await shows(page, 'The truck is full')
  await page.getByText('Output').click()
  await shows(page, 'Shipping tea')
  await page.getByText('Output').click()
  await writeFile(join(folder, 'ship-order.js'), handlerCode(true))
  await says('the code has changed')
  await page.getByRole('button', { name: 'Retry now' }).click()
  await page.locator('.handling .handled').waitFor()
  assert.equal(await page.locator('.timeline .failure').count(), 1)
  await shows(page, '"item": "tea"')
  await examine(page, 'event')
  say('a failed event is handled after its handler was fixed')

  await open(page, 'Dead letters')
  await shows(page, '2 × shop/invoice')
  await examine(page, 'dead-letters')
}

async function redriveInDev(page: Page): Promise<void> {
  await open(page, 'Overview')
  await page.getByRole('row', { name: 'payment-2' }).getByRole('link').click()
  await press(page, 'Redrive …')
  await page.getByText('Send 1 dead letter again?').waitFor()
  await press(page, 'Redrive')
  await page.locator('.handling .handled').waitFor()
  await open(page, 'Dead letters')
  await page.getByRole('button', { name: 'Redrive …' }).click()
  await page.getByText('Send 1 dead letter again?').waitFor()
  await page.getByRole('button', { name: 'Redrive', exact: true }).click()
  await page.getByText('No dead letters.').waitFor()
  await open(page, 'Overview')
  await page.getByRole('row', { name: 'payment-1' }).locator('.handled').waitFor()
  say('a cause of dead letters is redriven, and its event handled')
}

/** Without their ledger rows, handled events look like lost ones. */
async function settleInDev(page: Page, folder: string, dev: Command): Promise<void> {
  const {
    AWS_ENDPOINT_URL_DYNAMODB: endpoint,
    AWS_REGION: region,
    LEDGER_TABLE: TableName,
    ...env
  } = await savedEnv(dev, folder)
  const credentials = { accessKeyId: env.AWS_ACCESS_KEY_ID, secretAccessKey: env.AWS_SECRET_ACCESS_KEY }
  const dynamo = new DynamoDBClient({ endpoint, region, credentials })
  const lose = async (handler: string): Promise<void> => {
    for (const { pk, sk } of (await dynamo.send(new ScanCommand({ TableName }))).Items ?? [])
      if (pk && sk?.S === handler) await dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
    await checkAll(page, '2 deliveries unaccounted')
  }
  await open(page, 'Verify')
  await lose('shop/ship')
  await press(page, 'Accept …')
  await page.getByLabel('Reason').fill('shipped by hand')
  await press(page, 'Accept')
  await shows(page, '2 deliveries accepted')
  await lose('shop/invoice')
  await press(page, 'Repair …')
  await shows(page, '2 in shop/invoice')
  await examine(page, 'repair')
  await press(page, 'Repair')
  await shows(page, '2 deliveries sent again')
  dynamo.destroy()
  say('lost events are accepted, and repaired')
}

/** The same outbox, as if it were deployed: the page only reads, and has the commands for the rest. */
async function tryConsole(page: Page, folder: string, dev: Command): Promise<void> {
  const env = await savedEnv(dev, folder)
  const { OUTBOX_TABLE, LEDGER_TABLE, QUEUE_URL, DEAD_LETTER_QUEUE_URL } = env
  const consumer = `shop=${LEDGER_TABLE},${QUEUE_URL},${DEAD_LETTER_QUEUE_URL}`
  const args = ['console', 'shop', 'payment-1', '--outbox-table', OUTBOX_TABLE, '--consumer', consumer]
  const command = await start(args, folder, env)
  try {
    await page.goto(command.url)
    await page.getByText('shop/invoice dead, gave up').waitFor()
    await shows(page, /ship-order\.js:6/)
    assert.equal(await page.getByText('"item": "tea"').count(), 0)
    await press(page, 'Show the data')
    await shows(page, '"item": "tea"')
    await page
      .getByText(/npx dynamodb-outbox redrive \S+ --handler shop\/invoice --region us-east-1 --outbox-table/)
      .waitFor()
    await open(page, 'Dead letters')
    await page.getByText(/redrive \S+ \S+ --handler shop\/invoice /).waitFor()
    assert.equal(await page.getByRole('button', { name: 'Redrive' }).count(), 0)
    await open(page, 'Overview')
    await shows(page, /Something is wrong, for \d/)
    await compareAges(page)
    await page.getByRole('searchbox').fill('order.paid')
    await press(page, 'Search')
    await page.getByRole('row', { name: 'payment-2' }).locator('.dead').waitFor()
    await examine(page, 'deployed')
    await page.goto(command.url.replace('127.0.0.1', 'localhost'))
    await page.getByText('Open http://127.0.0.1').waitFor()
    say('console shows a deployed outbox, and changes nothing')
  } finally {
    await stop(command)
  }
}

/** A handler fails, its code is fixed, and its dead letters are redriven. */
export async function fixOneConsumer(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'ship-order.js'), handlerCode(false))
  const dev = await start(['dev', 'ship-order.js', ...SAVE_ENV], folder)
  try {
    await tryDev(page, folder, dev)
    await tryConsole(page, folder, dev)
    await page.goto(dev.url)
    await redriveInDev(page)
    await settleInDev(page, folder, dev)
    await open(page, 'Overview')
  } finally {
    await stop(dev)
  }
  await shows(page, 'The state is unknown')
}
