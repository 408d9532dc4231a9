import { createOutbox } from '../../../src/index.ts'
import { createClients } from './clients.ts'
import { DATA, SOURCE, TYPE } from './events.ts'
import type { Part } from './figure.ts'
import { orderOf, transactByHand } from './peers.ts'
import { compare, interleave, type Side } from './rounds.ts'
import { startStub } from './stub.ts'

const TRANSACTIONS = 400
/** Transactions at once. */
const CONCURRENCY = 10

/** Compares the CPU of `transact` with the same transaction written by hand. */
export const measureEnqueue: Part = async (say) => {
  const stub = await startStub()
  // As in docs/guides/write-events.md: the client has no settings.
  const { dynamo } = createClients('peer', { dynamo: stub.endpoint, sqs: stub.endpoint })
  const outbox = createOutbox({ client: dynamo, tableName: 'outbox' })
  const side = (enqueue: (orderId: string) => Promise<unknown>): Side => ({
    prepare: () => () => {
      const queue = Array(TRANSACTIONS).keys()
      const lane = async (): Promise<void> => {
        for (const n of queue) await enqueue(`order-${n}`)
      }
      return Promise.all(Array.from({ length: CONCURRENCY }, lane))
    },
    verify: async () => {
      const { items } = await stub.counts()
      if (items['TransactWriteItems'] !== 2 * TRANSACTIONS) throw new Error('not every transaction was sent')
    },
  })
  say(`${TRANSACTIONS} transactions of one write and one event`)
  const ours = side((orderId) => {
    const event = { source: SOURCE, key: orderId, type: TYPE, data: { ...DATA, orderId } }
    return outbox.transact({ writes: [orderOf(orderId)], events: [event] })
  })
  const byHand = side((orderId) => transactByHand(dynamo, 'outbox', orderId))
  const samples = await interleave([ours, byHand], { rounds: 121, warmUp: 3 })
  stub.stop()
  return [
    {
      key: 'enqueueVsBare',
      label: 'transact, against TransactWriteItems of the same items by hand',
      ...compare({ unit: 'per CPU-s', of: ({ cpu }) => TRANSACTIONS / cpu }, ...samples),
      bound: { atLeast: 0.8 },
    },
  ]
}
