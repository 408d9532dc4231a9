import { expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { contains } from '../../support/setups/wired-shop.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { openShop, type Shop } from './harness/shop.ts'

const KEY = 'order/17'
const WORKERS = '--worker-source shop --ledger-table ledger'

const tablesWith = (shop: Shop, text: string): string[] =>
  ['outbox', 'ledger'].filter((name) => contains(shop.table(name).items(), text))

const sell = on(
  'sold',
  'sell',
  ({ data }) => {
    if (data === 'secret-old') throw permanentError(`Cannot sell to ${data}`)
  },
  { onDeadLetter: 'continue' },
)

/** Writes an event with `KEY` in a group, and runs a worker until it is handled or dead. */
async function writeAndWork(shop: Shop, data: string): Promise<void> {
  const process = shop.simulator.spawn('consumer')
  const table = { client: shop.simulator.dynamo.clientFor(process), clock: process.clock, tableName: 'outbox' }
  const events = [{ source: 'shop', type: 'sold', key: KEY, group: 'customer-9', data }]
  await shop.perform(() => createOutbox({ ...table, delivery: 'worker' }).transact({ events }))

  const stop = new AbortController()
  const ledger = createLedger({ ...table, tableName: 'ledger' })
  const options = { name: 'shop', source: 'shop', region: REGION, logger: silent, signal: stop.signal }
  const running = runWorker({ ...table, ...options, ledger, handlers: [sell] })
  await shop.pass(MINUTE / 2)
  await shop.perform(() => {
    stop.abort()
    return running
  })
}

async function openWithDeadRow(days: number): Promise<Shop> {
  const shop = openShop(1, () => ({ consumers: { shop: undefined } }))
  shop.traffic.isOn = false
  await writeAndWork(shop, 'secret-old')
  await shop.pass(days * DAY)
  shop.expire()
  return shop
}

it.each([
  ['was reused', true],
  ['was not reused', false],
])("`forget` erases a worker's old dead letter by a key that %s", async (_, isReused) => {
  const shop = await openWithDeadRow(31)
  if (isReused) await writeAndWork(shop, 'secret-new')

  await shop.type(`forget shop order/18 --scan ${WORKERS} --yes`, 1)
  await shop.type(`forget sho ${KEY} --scan ${WORKERS} --yes`, 1)
  expect(tablesWith(shop, 'secret-old')).toContain('outbox')

  // Without --scan, the exit code depends on whether the ledger fits into one page.
  await shop.type(`forget shop ${KEY} ${WORKERS} --yes`, 'any')
  expect(tablesWith(shop, 'secret')).toEqual([])
})

it.each([
  ['a small table', false],
  ['a large table, where it needs --scan', true],
])('after a discard, `forget` erases that row by its key in %s', async (_, isLarge) => {
  const shop = await openWithDeadRow(31)
  await writeAndWork(shop, 'secret-new')
  await shop.type(`discard --all --reason "test" ${WORKERS} --yes`, 0)

  if (isLarge) {
    shop.enlargeTables()
    const { words } = await shop.type(`forget shop ${KEY} ${WORKERS} --yes`, 1)
    expect(words).toContain('only a scan of the outbox table finds it. Add --scan')
    await shop.type(`forget shop ${KEY} --scan ${WORKERS} --yes`, 0)
  } else await shop.type(`forget shop ${KEY} ${WORKERS} --yes`, 'any')
  expect(tablesWith(shop, 'secret')).toEqual([])
})

it("its key finds a worker's dead letter that is younger than 30 days", async () => {
  const shop = await openWithDeadRow(29)

  await shop.type(`forget shop ${KEY} --scan ${WORKERS} --yes`, 0)
  expect(tablesWith(shop, 'secret')).toEqual([])
})
