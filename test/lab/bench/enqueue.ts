import { unmarshall } from '@aws-sdk/util-dynamodb'
import { createOutbox } from '../../../src/index.ts'
import { createClients, useInOwnClients } from './clients.ts'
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
  const endpoints = { dynamo: stub.endpoint, sqs: stub.endpoint }
  useInOwnClients(endpoints)
  const defaultOutbox = createOutbox({ tableName: 'outbox' })
  // As in docs/guides/write-events.md: the client has no settings.
  const { dynamo } = createClients('peer', endpoints)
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
  const eventOf = (orderId: string) => ({ source: SOURCE, key: orderId, type: TYPE, data: { ...DATA, orderId } })
  const order = unmarshall(orderOf('').Put.Item)
  const plainOrderOf = (pk: string) => ({ Put: { TableName: 'orders', Item: { ...order, pk } } })
  const [withOwn, byHand, withDefault] = await interleave(
    [
      side((id) => outbox.transact({ writes: [orderOf(id)], events: [eventOf(id)] })),
      side((id) => transactByHand(dynamo, 'outbox', id)),
      side((id) => defaultOutbox.transact({ writes: [plainOrderOf(id)], events: [eventOf(id)] })),
    ],
    { rounds: 121, warmUp: 3 },
  )
  stub.stop()
  const againstHand = (ours: typeof byHand) => ({
    ...compare({ unit: 'per CPU-s', of: ({ cpu }) => TRANSACTIONS / cpu }, ours, byHand),
    bound: { atLeast: 0.7 },
  })
  return [
    {
      key: 'enqueueVsBare',
      label: 'transact, against TransactWriteItems of the same items by hand',
      ...againstHand(withOwn),
    },
    { key: 'enqueueDefaultVsBare', label: '  with the default client and plain values', ...againstHand(withDefault) },
  ]
}
