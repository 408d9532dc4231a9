import { describe, expect, it } from 'vitest'
import { type Handler, on, permanentError } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { openShop, SEEDS, type Shop } from './harness/shop.ts'

const [SEED = 1] = SEEDS

function connect({ simulator }: Shop, role: 'writer' | 'consumer') {
  const process = simulator.spawn(role)
  return { client: simulator.dynamo.clientFor(process), clock: process.clock, tableName: 'outbox' }
}

function startWorker(shop: Shop, handlers: readonly Handler[]): () => Promise<void> {
  const stop = new AbortController()
  const table = connect(shop, 'consumer')
  const ledger = createLedger({ ...table, tableName: 'ledger' })
  const options = { name: 'shop', source: 'shop', region: REGION, logger: silent, signal: stop.signal }
  const running = runWorker({ ...table, ...options, ledger, handlers })
  return async () => {
    stop.abort()
    await running
  }
}

describe.each(['worker', 'consumer'])('two handlers of a %s have paid and then thrown', (kind) => {
  it.each([
    ['each has paid once if both are checked before the redrive', ['charge', 'pay-out'], ['charge', 'pay-out']],
    ['control: the second pays again if only the first is checked', ['charge'], ['charge', 'pay-out', 'pay-out']],
  ])('%s', async (_, checked, payments) => {
    const paid: string[] = []
    let notes = 0
    let isBad = true
    const pay = (name: string): Handler =>
      on('sold', name, () => {
        paid.push(name)
        if (isBad) throw permanentError('a bug after the call')
      })
    const note = on('sold', 'note', () => {
      if (isBad) throw permanentError('a bug')
      notes += 1
    })
    const handlers = [pay('charge'), pay('pay-out'), note]
    const isWorker = kind === 'worker'
    const shop = openShop(SEED, () => ({ consumers: { shop: isWorker ? undefined : { handlers } } }))
    shop.traffic.isOn = false
    const stopWorker = isWorker ? startWorker(shop, handlers) : undefined
    const outbox = createOutbox({ ...connect(shop, 'writer'), ...(isWorker && { delivery: 'worker' as const }) })
    const { events } = await shop.perform(() =>
      outbox.transact({ events: [{ source: 'shop', type: 'sold', data: null }] }),
    )
    await shop.pass(MINUTE / 2)
    isBad = false

    const page = await shop.read('operate/runbook.md#a-call-may-have-succeeded')
    page.says('Name the handler that made the call')
    page.says('Repeat steps 1 to 3 for each other handler that calls a service')
    const event = `${events[0]?.id}${isWorker ? ' --worker-source shop --ledger-table ledger' : ''}`
    for (const name of checked)
      await shop.type(`discard ${event} --handler shop/${name} --unfinished --reason paid --yes`)
    await shop.type(`redrive ${event} --yes`)
    await shop.pass(MINUTE / 2)
    if (stopWorker) await shop.perform(stopWorker)

    expect({ paid: paid.toSorted(), notes }).toEqual({ paid: payments, notes: 1 })
    expect(await shop.audit()).toEqual({})
  })
})
