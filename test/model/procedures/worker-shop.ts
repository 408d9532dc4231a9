import type { Handler } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { asOnAws } from '../simulator/site.ts'
import { eventOf, openShop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

export const WORKER_FLAGS = '--worker-source jobs --ledger-table ledger'

/** A shop whose orders go to the worker `jobs`, and must have these `effects`. */
export function openWorkerShop(seed: number, effects: readonly string[]) {
  const shop = openShop(seed, () => ({ produce }))
  const connect = (role: 'writer' | 'consumer') => {
    const process = shop.simulator.spawn(role)
    return { client: shop.simulator.dynamo.clientFor(process), clock: process.clock, tableName: 'outbox' }
  }

  async function produce(order: Order): Promise<void> {
    const outbox = createOutbox({ ...connect('writer'), delivery: 'worker' })
    await outbox.transact({ events: [eventOf('order.placed', order, { source: 'jobs' })] })
    for (const effect of effects) shop.record.owed.add(`${effect} ${order.name}`)
  }

  /** Starts a worker, and returns the function that stops it. */
  const start = (handlers: readonly Handler[]) => {
    const stop = new AbortController()
    const table = connect('consumer')
    const ledger = asOnAws(createLedger({ ...table, tableName: 'ledger' }))
    const options = { name: 'jobs', source: 'jobs', region: REGION, logger: silent, signal: stop.signal }
    const running = runWorker({ ...table, ...options, ledger, handlers })
    return async (): Promise<void> => {
      stop.abort()
      await running
    }
  }
  return { shop, start }
}
