import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { DeleteItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import type { Page } from 'playwright-core'
import { DEV_SYSTEM_PATH } from '../../../src/console/views/dev-system.ts'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { connectLocalAws } from '../../../src/testing/lambda/connection.ts'
import { serveShop } from './deployed.ts'
import { checkAll, examine, open, openShop, press, ROOT, say, shows, stop } from './kit.ts'

const FAILS = `on('order.placed', 'ship', ({ data }) => { throw permanentError(data) })`
/** The first text is a part of the others. */
const ERRORS = ['not found', 'not found in stock', 'not found at this address']

const card = (page: Page, error: string) =>
  page.locator('section', { has: page.locator('.failure', { hasText: new RegExp(`${error}$`) }) })

export async function takeOneCard(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS)
  for (const data of ERRORS) await shop.write({ key: data, data })
  await open(page, 'Dead letters 3')

  await card(page, 'not found').getByRole('button', { name: 'Redrive …' }).click()
  assert.equal(await page.locator('#question').textContent(), 'Send 1 dead letter again?')
  await press(page, 'Cancel')

  await card(page, 'not found').getByRole('button', { name: 'Discard …' }).click()
  assert.equal(await page.locator('#question').textContent(), 'Give up 1 dead letter?')
  await shop.write({ key: 'late', data: 'not found' })
  await page.locator('td', { hasText: 'late' }).waitFor()
  await page.getByLabel('Reason').fill('test data')
  await press(page, 'Discard')

  await page.getByRole('cell', { name: 'not found', exact: true }).waitFor({ state: 'detached' })
  const keys = await page.locator('td[data-head=Key]').allTextContents()
  assert.deepEqual(keys.sort(), ['late', 'not found at this address', 'not found in stock'])
  say("a card's buttons take only the events that it showed")
}

export async function takeOneHandler(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `${FAILS}, ${FAILS.replace('ship', 'bill')}`)
  await shop.write({ data: 'not found' })
  await open(page, 'Dead letters 2')

  await page.locator('section', { hasText: '1 × shop/ship' }).getByRole('button', { name: 'Discard …' }).click()
  await page.getByLabel('Reason').fill('test data')
  await press(page, 'Discard')
  await page.getByRole('cell', { name: 'shop/ship' }).waitFor({ state: 'detached' })
  assert.deepEqual(await page.locator('td[data-head=Handler]').allTextContents(), ['shop/bill'])
  say("a card leaves its event's dead letter in another handler")
}

export async function spareRedriven(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS)
  const id = await shop.write({ data: 'not found' })
  await shop.write({ data: 'not found' })
  await open(page, 'Dead letters 2')
  await shop.post('pause', { name: 'shop/ship' })
  await shop.post('redrive', { select: { ids: [id] } })
  await press(page, 'Refresh')
  await page.locator('td .redriven').waitFor()

  await press(page, 'Discard …')
  assert.equal(await page.locator('#question').textContent(), 'Give up 1 dead letter?')
  await press(page, 'Include')
  await page.locator('#question', { hasText: 'Give up 2' }).waitFor()
  await press(page, 'Cancel')

  // Both stay in the list, and no count changes.
  await press(page, 'Redrive …')
  await press(page, 'Redrive')
  await page.locator('td .redriven').nth(1).waitFor()
  say('a redriven event is listed as such, and is discarded only on request')
}

export async function copyOneCard(page: Page): Promise<void> {
  const fail = on('order.placed', 'ship', ({ data }) => Promise.reject(permanentError(String(data))))
  await using shop = await serveShop(undefined, { handlers: [fail] })
  const ids: string[] = []
  for (const data of ERRORS.flatMap((error) => Array<string>(6).fill(error))) ids.push(await shop.world.write({ data }))
  await shop.world.run()

  await page.goto(shop.url('/dead-letters'))
  await card(page, 'not found').getByText('The command that redrives these 6 events').click()
  const words = (await card(page, 'not found').locator('code').textContent())?.split(' ') ?? []
  assert.deepEqual(words.slice(3, -2).sort(), ids.slice(0, 6).sort())
  assert.match((await card(page, 'in stock').locator('code').textContent()) ?? '', /--failure '.*not found in stock'$/)
  say("a card's command takes only that card's events")
}

const WAITS_LONG = (name: string): string =>
  `on('order.placed', '${name}', (_, { attempt }) => { if (attempt === 1) throw new Error('down') }, { backoff: { firstSeconds: 300 } })`

export async function retryOneHandler(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, ['ship', 'bill', 'mail'].map(WAITS_LONG).join())
  const id = await shop.write({})
  await shop.visit(`/event?id=${id}`)
  await page.getByRole('button', { name: 'Retry now' }).nth(2).waitFor()
  const handling = (name: string) => page.locator('.handling', { hasText: `shop/${name}` })

  await handling('mail').getByRole('button', { name: 'Retry now' }).click()
  await handling('mail').locator('.handled').waitFor()
  await open(page, 'Retries')
  await page.locator('section', { hasText: 'shop/bill' }).getByRole('button', { name: 'Retry now' }).click()
  await shop.visit(`/event?id=${id}`)
  await handling('bill').locator('.handled').waitFor()
  assert.equal(await handling('ship').locator('.retrying').count(), 1)
  say('"Retry now" runs only its own handler')
}

export async function confirmMoreLosses(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `on('order.placed', 'ship', () => {})`)
  const aws = connectLocalAws(Object(await (await fetch(new URL(DEV_SYSTEM_PATH, shop.url))).json()).address)
  using _ = { [Symbol.dispose]: aws.close }

  /** Without its ledger row, a handled event looks like a lost one. */
  const lose = async (): Promise<void> => {
    const id = await shop.write({})
    await shop.says(`${id.slice(0, 8)} shop/ship`)
    const TableName = aws.ledgerTable
    for (const { pk, sk } of (await aws.dynamo.send(new ScanCommand({ TableName }))).Items ?? [])
      if (pk && sk?.S === 'shop/ship') await aws.dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
  }

  // A check cannot follow an event that was sent before the code had loaded.
  await shows(page, 'takes order.placed')
  await open(page, 'Verify')
  for (const [action, result] of [
    ['Accept', '2 deliveries accepted'],
    ['Repair', '2 deliveries sent again'],
  ] as const) {
    await lose()
    await checkAll(page, '1 delivery unaccounted')
    await press(page, `${action} …`)
    await page.locator('#question', { hasText: '1 delivery' }).waitFor()
    await lose()
    await page.getByLabel('Reason').fill('test data')
    await press(page, action)
    await shows(page, 'More has been found')
    await page.locator('#question', { hasText: '2 deliveries' }).waitFor()
    await press(page, action)
    await shows(page, result)
  }
  say('Accept and Repair ask again if more was lost after their dialog opened')
}

export async function useFormsOnce(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS)
  await shows(page, 'takes order.placed')
  await page.locator('.send [name=source]').fill('shop')
  await page.locator('.send [name=type]').fill('order.placed')
  await page.locator('.send [name=data]').fill('"no stock"')

  // The first click's request has ended before the second click comes.
  await page.getByRole('button', { name: 'Send' }).click()
  await shows(page, 'Sent.')
  await page.getByRole('button', { name: 'Send' }).hover()
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
  await shop.write({ key: 'last', data: 'other' })
  await page.getByRole('row', { name: 'last' }).locator('.dead').waitFor()
  assert.equal(await page.locator('tbody tr').count(), 2)

  await open(page, 'Dead letters 2')
  await card(page, 'no stock').getByRole('button', { name: 'Discard …' }).click()
  await shows(page, 'Reason (required)')
  await examine(page, 'discard')
  await page.getByLabel('Reason').press('Enter')
  await page.locator('dialog input:invalid').waitFor()
  await page.getByLabel('Reason').fill('test data')
  await page.getByLabel('Reason').press('Enter')
  await open(page, 'Dead letters 1')
  say('a double-click sends one event, Enter confirms, and a required reason is marked')
}

/** Runs the command in a shell that knows nothing of `dev`. Its "AWS" is a closed port on this machine. */
export function paste(line: string, cwd: string): Promise<{ readonly code: unknown; readonly said: string }> {
  const [, , ...args] = line.split(' ')
  return new Promise((resolve) =>
    execFile(process.execPath, [join(ROOT, 'dist/cli.mjs'), ...args], { cwd }, (error, out, err) =>
      resolve({ code: error?.code ?? 0, said: out + err }),
    ),
  )
}

export async function pasteCommand(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `on('order.placed', 'ship', () => {})`)
  await shows(page, 'takes order.placed')
  const { port } = new URL(shop.url)
  const paused = await paste(`npx dynamodb-outbox pause shop/ship --dev ${port} --yes`, folder)
  assert.equal(paused.code, 0, paused.said)
  assert.ok(paused.said.includes(`Using the local system of \`dev\` on port ${port}`), paused.said)

  await open(page, 'Retries')
  const line = (await page.locator('.command code').textContent()) ?? ''
  assert.equal(line, `npx dynamodb-outbox resume shop/ship --dev ${port}`)
  assert.match((await paste(`npx dynamodb-outbox status --dev ${port}`, folder)).said, /resume shop\/ship --dev \d+\n/)
  assert.equal((await paste(`${line} --yes`, folder)).code, 0)
  await page.locator('.command').waitFor({ state: 'detached' })

  await stop(shop)
  const late = await paste(`${line} --yes`, folder)
  assert.deepEqual([late.code, late.said.split('.')[0]], [2, `error: No \`dev\` is running on port ${port}`])
  say('a command of the page reaches the local system from any shell, or fails')
}
