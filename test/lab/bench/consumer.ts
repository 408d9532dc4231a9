import { CreateTableCommand } from '@aws-sdk/client-dynamodb'
import type { SQSEvent } from 'aws-lambda'
import { createConsumer, createLedger, createSqsQueue, on } from '../../../src/consumer/index.ts'
import { LEDGER_TABLE } from '../../../src/table/definition.ts'
import { type Clients, createClients } from './clients.ts'
import { startEngine } from './engine.ts'
import { pendingRow, SOURCE, TYPE } from './events.ts'
import type { Part } from './figure.ts'
import { meterDynamo } from './meter.ts'
import { powertoolsConsumer } from './peers.ts'
import { compare, interleave, type Side } from './rounds.ts'
import { context, messageOf, refuseFailures, silent } from './steps.ts'
import { startStub } from './stub.ts'

/** Batches of one measurement. Each has ten messages of ten groups. */
const BATCHES = 8
const MESSAGES = 10 * BATCHES

type Consume = (event: SQSEvent) => Promise<void>

/** Both sides call `handle` once for each message. */
const CONSUMERS: Readonly<
  Record<'ours' | 'peer', (clients: Clients, queueUrl: string, handle: () => void) => Consume>
> = {
  ours: ({ dynamo, sqs }, queueUrl, handle) => {
    const consume = createConsumer({
      name: 'bench',
      ledger: createLedger({ client: dynamo, tableName: 'ledger' }),
      queue: createSqsQueue({ client: sqs, queueUrl, deadLetterQueueUrl: queueUrl.replace('.fifo', '-dead.fifo') }),
      logger: silent,
      handlers: [on(TYPE, 'count', handle)],
    })
    return async (event) => refuseFailures(await consume(event, context))
  },
  peer: ({ dynamo }, _, handle) => powertoolsConsumer(dynamo, 'idempotency', handle),
}

/** Compares CPU and requests of the consumer with Powertools. Ledger and idempotency records are on the engine. */
export const measureConsumer: Part = async (say) => {
  const stub = await startStub()
  const engine = await startEngine([{ name: 'ledger', definition: LEDGER_TABLE }])
  const at = { dynamo: engine.endpoint, sqs: stub.endpoint }
  await createClients('peer', at).dynamo.send(
    new CreateTableCommand({
      TableName: 'idempotency',
      BillingMode: 'PAY_PER_REQUEST',
      KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
      AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
    }),
  )
  /** Requests for each message of a new batch, and ledger requests when the batch comes again. */
  const countRequests = async (side: 'ours' | 'peer') => {
    const clients = createClients(side, at)
    const used = meterDynamo(clients.dynamo)
    const consume = CONSUMERS[side](clients, stub.queueUrl, () => {})
    const batch = nextBatch()
    await stub.counts()
    await consume(batch)
    const { ChangeMessageVisibilityBatch = 0 } = (await stub.counts()).requests
    const fresh = (used().requests + ChangeMessageVisibilityBatch) / 10
    await consume(batch)
    return { fresh, duplicate: used().requests / 10 }
  }
  say(`CPU for ${MESSAGES} messages`)
  const sides = (['ours', 'peer'] as const).map((side) =>
    sideOf((handle) => CONSUMERS[side](createClients(side, at), stub.queueUrl, handle)),
  )
  const samples = await interleave(sides, { rounds: 41, warmUp: 4 })
  say('requests for one batch')
  const [ours, peer] = [await countRequests('ours'), await countRequests('peer')]
  stub.stop()
  engine.stop()
  const requests = (of: 'fresh' | 'duplicate') => {
    return { value: ours[of], sides: { unit: 'requests', ours: ours[of], peer: peer[of] } }
  }
  return [
    {
      key: 'consumerCpuVsPowertools',
      label: 'consumer: CPU per message, against Powertools',
      ...compare({ unit: 'ms', of: ({ cpu }) => (cpu / MESSAGES) * 1000 }, ...samples),
      bound: { atMost: 0.3 },
    },
    {
      key: 'consumerRequestsPerMessage',
      label: 'consumer: requests per message',
      ...requests('fresh'),
      bound: { atMost: 0.4 },
    },
    {
      key: 'duplicateLedgerRequestsPerMessage',
      label: 'consumer: ledger requests per duplicate',
      ...requests('duplicate'),
      bound: { atMost: 0.2 },
    },
  ]
}

function sideOf(open: (handle: () => void) => Consume): Side {
  let runs = 0
  const consume = open(() => {
    runs += 1
  })
  return {
    prepare: () => {
      runs = 0
      const batches = Array.from({ length: BATCHES }, nextBatch)
      return async () => {
        for (const batch of batches) await consume(batch)
      }
    },
    verify: async () => {
      if (runs !== MESSAGES) throw new Error(`${runs} of ${MESSAGES} messages were handled`)
    },
  }
}

let serial = 0

/** Ten new messages of ten groups. */
function nextBatch(): SQSEvent {
  serial += 1
  const rows = Array.from({ length: 10 }, (_, n) => {
    return pendingRow({ source: SOURCE, group: `customer-${n}`, sequence: serial })
  })
  return JSON.parse(JSON.stringify({ Records: rows.map(messageOf) })) as SQSEvent
}
