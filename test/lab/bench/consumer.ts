import { CreateTableCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { SQSEvent } from 'aws-lambda'
import { createConsumer, createLedger, createSqsQueue, on } from '../../../src/consumer/index.ts'
import { manifestKey } from '../../../src/ledger/format/items.ts'
import { LEDGER_TABLE } from '../../../src/table/definition.ts'
import { type Clients, createClients, useInOwnClients } from './clients.ts'
import { startEngine } from './engine.ts'
import { pendingRow, SOURCE, TYPE } from './events.ts'
import type { Figure, Part } from './figure.ts'
import { meterDynamo } from './meter.ts'
import { powertoolsConsumer } from './peers.ts'
import { compare, interleave, type Side } from './rounds.ts'
import { context, messageOf, refuseFailures, silent } from './steps.ts'
import { startStub } from './stub.ts'

/** A kind of batch, how many of them one measurement has, and the bound of its CPU time. */
type Shape = {
  readonly key: string
  readonly label: string
  readonly messages: number
  readonly groups: number
  readonly batches: number
  readonly atMost: number
}

const FULL: Shape = {
  key: 'consumerCpuVsPowertools',
  label: 'ten groups',
  messages: 10,
  groups: 10,
  batches: 8,
  atMost: 0.4,
}
const SHAPES: readonly Shape[] = [
  FULL,
  { key: 'oneGroupCpuVsPowertools', label: 'ten of one group', messages: 10, groups: 1, batches: 2, atMost: 0.9 },
  { key: 'singleCpuVsPowertools', label: 'a single event', messages: 1, groups: 1, batches: 20, atMost: 1.7 },
]

type Consume = (event: SQSEvent) => Promise<void>

/** Both sides call `handle` once for each message. */
const CONSUMERS = {
  /** Without `clients`, it creates its own, as on Lambda. */
  ours: (clients: Clients | undefined, queueUrl: string, handle: () => void): Consume => {
    const consume = createConsumer({
      name: 'bench',
      ledger: createLedger({ ...(clients && { client: clients.dynamo }), tableName: 'ledger' }),
      queue: createSqsQueue({
        ...(clients && { client: clients.sqs }),
        queueUrl,
        deadLetterQueueUrl: queueUrl.replace('.fifo', '-dead.fifo'),
      }),
      logger: silent,
      handlers: [on(TYPE, 'count', handle)],
    })
    return async (event) => refuseFailures(await consume(event, context))
  },
  peer: ({ dynamo }: Clients, _: string, handle: () => void): Consume =>
    powertoolsConsumer(dynamo, 'idempotency', handle),
}

/** Compares CPU and requests of the consumer with Powertools. Ledger and idempotency records are on the engine. */
export const measureConsumer: Part = async (say) => {
  const stub = await startStub()
  const engine = await startEngine([{ name: 'ledger', definition: LEDGER_TABLE }])
  const at = { dynamo: engine.endpoint, sqs: stub.endpoint }
  useInOwnClients(at)
  await createClients('peer', at).dynamo.send(
    new CreateTableCommand({
      TableName: 'idempotency',
      BillingMode: 'PAY_PER_REQUEST',
      KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
      AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
    }),
  )
  /**
   * Requests of a new process for each message of its first batch, and ledger requests when the batch comes again.
   * Writes of the list of handlers are counted apart, because they come once an hour, and not with events.
   */
  const countRequests = async (side: 'ours' | 'peer') => {
    const clients = createClients(side, at)
    const used = meterDynamo(clients.dynamo)
    const manifests = countManifests(clients.dynamo)
    const consume = CONSUMERS[side](clients, stub.queueUrl, () => {})
    const batch = nextBatch(FULL)
    await stub.counts()
    await consume(batch)
    const { ChangeMessageVisibilityBatch = 0 } = (await stub.counts()).requests
    const fresh = (used().requests - manifests() + ChangeMessageVisibilityBatch) / 10
    await consume(batch)
    return { fresh, duplicate: used().requests / 10, manifests: manifests() }
  }
  const times: Figure[] = []
  for (const shape of SHAPES) {
    const { key, label, messages, batches, atMost } = shape
    say(`CPU for batches of ${label}`)
    const sides = [
      sideOf(shape, (handle) => CONSUMERS.ours(undefined, stub.queueUrl, handle)),
      sideOf(shape, (handle) => CONSUMERS.peer(createClients('peer', at), stub.queueUrl, handle)),
    ]
    const samples = await interleave(sides, { rounds: 41, warmUp: 4 })
    times.push({
      key,
      label: `consumer, ${label}: CPU per message, against Powertools`,
      ...compare({ unit: 'ms', of: ({ cpu }) => (cpu / (messages * batches)) * 1000 }, ...samples),
      bound: { atMost },
    })
  }
  say('requests for one batch')
  const [ours, peer] = [await countRequests('ours'), await countRequests('peer')]
  stub.stop()
  engine.stop()
  const requests = (of: 'fresh' | 'duplicate') => {
    return { value: ours[of], sides: { unit: 'requests', ours: ours[of], peer: peer[of] } }
  }
  return [
    ...times,
    {
      key: 'consumerRequestsPerMessage',
      label: 'consumer: requests per message',
      ...requests('fresh'),
      bound: { atMost: 0.4 },
    },
    {
      key: 'manifestWrites',
      label: 'consumer: writes of its list of handlers, for two batches',
      value: ours.manifests,
      bound: { atMost: 1 },
    },
    {
      key: 'duplicateLedgerRequestsPerMessage',
      label: 'consumer: ledger requests per duplicate',
      ...requests('duplicate'),
      bound: { atMost: 0.2 },
    },
  ]
}

/** Returns how often the client has written a manifest so far. */
function countManifests(client: DynamoDBClient): () => number {
  let count = 0
  client.middlewareStack.add(
    (next) => (args) => {
      if ('Key' in args.input && args.input.Key?.['pk']?.S === manifestKey('').pk) count += 1
      return next(args)
    },
    { step: 'initialize' },
  )
  return () => count
}

function sideOf(shape: Shape, open: (handle: () => void) => Consume): Side {
  const messages = shape.messages * shape.batches
  let runs = 0
  const consume = open(() => {
    runs += 1
  })
  return {
    prepare: () => {
      runs = 0
      const batches = Array.from({ length: shape.batches }, () => nextBatch(shape))
      return async () => {
        for (const batch of batches) await consume(batch)
      }
    },
    verify: async () => {
      if (runs !== messages) throw new Error(`${runs} of ${messages} messages were handled`)
    },
  }
}

let serial = 0

function nextBatch({ messages, groups }: Shape): SQSEvent {
  const Records = Array.from({ length: messages }, (_, n) => {
    serial += 1
    return messageOf(pendingRow({ source: SOURCE, group: `customer-${n % groups}`, sequence: serial }), n % groups)
  })
  return JSON.parse(JSON.stringify({ Records })) as SQSEvent
}
