import { expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { openShop } from './harness/shop.ts'

const WORKERS = '--worker-source shop --ledger-table ledger'

it("the commands name a worker's held group, and a redrive of that group releases it", async () => {
  const shop = openShop(1, () => ({ consumers: { shop: undefined } }))
  shop.traffic.isOn = false
  const process = shop.simulator.spawn('consumer')
  const table = { client: shop.simulator.dynamo.clientFor(process), clock: process.clock, tableName: 'outbox' }
  const prices = [1, 2, 3].map((data) => ({ source: 'shop', type: 'priced', group: 'coffee', data }))
  const { events } = await shop.perform(() =>
    createOutbox({ ...table, delivery: 'worker' }).transact({ events: prices }),
  )

  let isFixed = false
  const saved: unknown[] = []
  const update = on('priced', 'update', ({ data }) => {
    if (data === 2 && !isFixed) throw permanentError('no')
    saved.push(data)
  })
  const ledger = createLedger({ ...table, tableName: 'ledger' })
  void runWorker({
    ...table,
    name: 'prices',
    source: 'shop',
    region: REGION,
    logger: silent,
    ledger,
    handlers: [update],
  })
  await shop.pass(3 * MINUTE)

  const printed = async (command: string, code: number): Promise<string> => {
    const { out, err } = await shop.type(`${command} ${WORKERS}`, code)
    return `${out} ${err}`.replace(/\s+/g, ' ')
  }
  const held = `prices/update holds group coffee of shop: 1 parked event behind ${events[1]?.id}`
  expect(await printed('status', 1)).toContain(held)
  expect(await printed('dead-letters', 1)).toContain(held)
  expect(await printed(`show ${events[2]?.id}`, 0)).toContain(held)
  expect(await printed('verify', 0)).toContain('a dead letter of a worker holds its group')
  expect(saved).toEqual([1])

  isFixed = true
  await printed('redrive --group coffee --yes', 0)
  await shop.pass(10_000)
  expect(saved).toEqual([1, 2, 3])
})
