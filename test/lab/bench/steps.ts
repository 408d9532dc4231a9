import { type DynamoDBClient, paginateScan } from '@aws-sdk/client-dynamodb'
import { createConsumer, createLedger, createSqsQueue, type HandleFunction, on } from '../../../src/consumer/index.ts'
import { versionsOfQueue } from '../../../src/consumer/versions.ts'
import { runningVersionOf } from '../../../src/handler/define/manifest.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { createRelay, createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { bodyOf } from '../../../src/table/read-row.ts'
import { sqsRecord } from '../../../src/testing/index.ts'
import { queueArn } from '../../../src/testing/lambda-events.ts'
import { createClients } from './clients.ts'
import type { Engine } from './engine.ts'
import { chunks, type Item, streamBatch, TYPE } from './events.ts'
import { meterDynamo, type Usage } from './meter.ts'
import type { Stub } from './stub.ts'

/** What one step consumed. `sqsRequests` are only those of the functions themselves. */
export type Step = Usage & { readonly sqsRequests: number }

/** How many records one invocation of the relay gets, and how many messages one of a consumer. */
const RELAY_BATCH = 100
const CONSUMER_BATCH = 10

export const silent = { info: () => {}, warn: () => {}, error: () => {} }
export const context = { getRemainingTimeInMillis: () => 60_000 }

export type Services = { readonly engine: Engine; readonly stub: Stub }
export type Steps = ReturnType<typeof openSteps>

/** The functions of the package, on an engine and with the queue of the stub. Each step is measured on its own. */
export function openSteps({ engine, stub }: Services, tables: { readonly outbox: string; readonly ledger?: string }) {
  const { endpoint, queueUrl } = stub
  const { dynamo, sqs } = createClients('peer', { dynamo: engine.endpoint, sqs: endpoint })
  const used = meterDynamo(dynamo)
  const outbox = createOutbox({ client: dynamo, tableName: tables.outbox })
  const routes = [{ to: createSqsPublisher({ client: sqs, queueUrl }) }]
  const relay = createRelay({ client: dynamo, tableName: tables.outbox, routes, logger: silent })
  const sweeper = createSweeper({ client: dynamo, tableName: tables.outbox, routes, logger: silent })

  const measured = async (work: () => Promise<void>): Promise<Step> => {
    used()
    await stub.counts()
    await work()
    const { requests } = await stub.counts()
    return { ...used(), sqsRequests: Object.values(requests).reduce((sum, count) => sum + count, 0) }
  }

  return {
    /** One transaction for each event, with nothing else in it. */
    enqueue: (events: readonly NewEvent[]) =>
      measured(async () => {
        for (const event of events) await outbox.transact({ events: [event] })
      }),
    relay: (rows: readonly Item[]) =>
      measured(async () => {
        for (const batch of chunks(rows, RELAY_BATCH))
          refuseFailures(await relay({ Records: streamBatch(batch) }, context))
      }),
    /** Runs the sweeper once. Without `expected`, it may end before all rows are sent. */
    sweep: async (expected?: number) => {
      let relayed = 0
      const step = await measured(async () => {
        relayed = (await sweeper(undefined, context)).relayed
      })
      if (relayed !== (expected ?? relayed)) throw new Error(`${relayed} of ${expected} rows were swept`)
      return { ...step, relayed }
    },
    /** In a process that has stored its manifest and its version. Those writes do not come with an event. */
    consume: async (rows: readonly Item[], name: string, handle: HandleFunction) => {
      const options = {
        name,
        ledger: createLedger({ client: dynamo, tableName: tables.ledger ?? '' }),
        queue: createSqsQueue({ client: sqs, queueUrl, deadLetterQueueUrl: `${endpoint}/000000000000/dead.fifo` }),
        handlers: [on(TYPE, 'handle', handle)],
        logger: silent,
      }
      const running = runningVersionOf(options)
      await options.ledger.noteManifest?.({ ...running, queueUrl })
      const delivery = { passed: [], queueArn: queueArn('queue.fifo'), isMapped: false, isFromTest: true }
      const versions = versionsOfQueue({ ledger: options.ledger, registry: { ...options, ...running } }, delivery)
      await versions.list()
      await versions.writing()
      const consumer = createConsumer(options)
      return measured(async () => {
        for (const batch of chunks(rows, CONSUMER_BATCH))
          refuseFailures(await consumer({ Records: batch.map(messageOf) }, context))
      })
    },
  }
}

export function refuseFailures({ batchItemFailures }: { readonly batchItemFailures: readonly unknown[] }): void {
  if (batchItemFailures.length > 0) throw new Error(`${batchItemFailures.length} records were reported as failed`)
}

/** Creates a message with its own group, like an event without a group. */
export function messageOf(row: Item, index: number) {
  return sqsRecord({ body: bodyOf(row['body']) ?? '', groupId: `group-${index}`, sequence: index + 1 })
}

export async function scanRows(client: DynamoDBClient, TableName: string): Promise<Item[]> {
  const rows: Item[] = []
  for await (const { Items = [] } of paginateScan({ client }, { TableName, ConsistentRead: true })) rows.push(...Items)
  return rows
}
