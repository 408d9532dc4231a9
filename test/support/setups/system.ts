import { gunzipSync } from 'node:zlib'
import { type DynamoDBClient, GetItemCommand, paginateScan, ScanCommand } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { type ConsumerOptions, createConsumer } from '../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { deriveRoutes, outlineOf } from '../../../src/deployment/declaration.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { startSqsServer } from '../../../src/testing/sqs/sqs-server.ts'
import { sqsRecord } from '../../model/simulator/sqs-record.ts'
import { DAY } from '../durations.ts'
import { withoutStoredLetters } from './dlq-only.ts'

export type Service = Omit<ConsumerOptions, 'name' | 'queue' | 'ledger'> & {
  /** Its dead letters are only in the DLQ. */
  readonly withoutLetters?: boolean
  /** The client of its ledger. */
  readonly client?: DynamoDBClient
}

export type TestSystem = Awaited<ReturnType<typeof startSystem>>

/**
 * An outbox with the real relay and real consumers, each with its own queues and ledger. Nothing runs by itself: `run`
 * plays Lambda, and skips the time in which nothing happens.
 */
export async function startSystem(
  dynamo: DynamoDBClient,
  services: Record<string, Service>,
  { fifo = true, relay: settings = {} } = {},
) {
  let skipped = 0
  const skip = (ms: number) => {
    skipped += Math.max(0, Math.ceil(ms))
  }
  const clock: Clock = { ...systemClock, now: () => Date.now() + skipped }
  const skipping: Clock = { ...clock, sleep: async (ms) => skip(ms) }
  const server = await startSqsServer(skipping)
  const region = await dynamo.config.region()
  const credentials = { accessKeyId: 'test', secretAccessKey: 'test' }
  const sqs = new SQSClient({ endpoint: server.endpoint, region, credentials })
  const logs: Record<string, unknown>[] = []
  const log = (message: string, fields = {}) => void logs.push({ message, ...fields })
  const common = { clock, logger: { info: log, warn: log, error: log } }
  const outboxTable = `outbox-${clock.id()}`
  const outbox = createOutbox({ client: dynamo, tableName: outboxTable, clock })

  const parts = Object.entries(services).map(([name, service]) => {
    const attributes = { VisibilityTimeout: '1800', MessageRetentionPeriod: '1209600' }
    const create = (queueName: string) => server.queues.create(fifo ? `${queueName}.fifo` : queueName, attributes)
    const [queue, deadLetters] = [create(name), create(`${name}-dead`)]
    const urls = { queueUrl: queue.url, deadLetterQueueUrl: deadLetters.url }
    const ledgerTable = `${name}-${clock.id()}`
    const build = ({ withoutLetters, client = dynamo, ...options }: Service) => {
      const whole = createLedger({ client, tableName: ledgerTable, clock })
      const ledger = withoutLetters ? withoutStoredLetters(whole) : whole
      return createConsumer({
        ...common,
        ...options,
        name,
        outbox,
        ledger,
        queue: createSqsQueue({ client: sqs, ...urls }),
      })
    }
    const to = createSqsPublisher({ client: sqs, queueUrl: queue.url })
    const routesOf = (options: Service) => deriveRoutes(outlineOf({ ...options, name }), to)
    return {
      queue,
      deadLetters,
      routesOf,
      routes: routesOf(service),
      build,
      service,
      invoke: build(service),
      resources: { name, ledgerTable, ...urls },
    }
  })
  const consumers = parts.map(({ resources }) => resources)
  for (const { ledgerTable } of consumers) await createTables({ client: dynamo, outboxTable, ledgerTable })
  const first = parts[0] as (typeof parts)[number]
  const context = { getRemainingTimeInMillis: () => 600_000 }
  const routes = () => parts.flatMap((part) => part.routes)
  const buildRelay = () =>
    createRelay({ ...common, ...settings, client: dynamo, tableName: outboxTable, routes: routes() })
  let relay = buildRelay()

  const relayPending = async (): Promise<void> => {
    const { Items = [] } = await dynamo.send(new ScanCommand({ TableName: outboxTable, IndexName: 'pending' }))
    const pending = Items.filter(({ shard }) => shard?.S?.startsWith('p#')).sort(
      (a, b) => Number(a.sk?.S) - Number(b.sk?.S),
    )
    const Records = []
    for (const { pk, sk } of pending) {
      const { Item } = await dynamo.send(new GetItemCommand({ TableName: outboxTable, Key: { pk, sk } as never }))
      Records.push(streamRecord({ keys: { pk, sk } as never, newImage: Item as never, region }))
    }
    if (Records.length > 0) await relay({ Records }, context)
  }
  const deliver = async ({ queue, invoke }: typeof first): Promise<boolean> => {
    const Records = queue.receive(10).map((message) => sqsRecord(message, queue.arn))
    if (Records.length === 0) return false
    const kept = (await invoke({ Records }, context)).batchItemFailures.map(({ itemIdentifier }) => itemIdentifier)
    for (const { messageId, receiptHandle } of Records) if (!kept.includes(messageId)) queue.delete(receiptHandle)
    return true
  }
  const scan = async (TableName: string) => {
    const items = []
    for await (const page of paginateScan({ client: dynamo }, { TableName })) items.push(...(page.Items ?? []))
    return items
  }
  const queues = parts.flatMap(({ queue, deadLetters }) => [queue, deadLetters])

  return {
    system: { dynamo, sqs, outboxTable, consumers, clock: skipping },
    /** The first consumer's. */
    ledger: { client: dynamo, tableName: first.resources.ledgerTable, clock },
    queue: first.queue,
    deadLetters: first.deadLetters,
    deploy: (change: Partial<Service> = {}) => {
      first.invoke = first.build({ ...first.service, ...change })
    },
    /** Gives the relay the routes of another version of the first consumer. */
    deployRoutes: (change: Partial<Service>) => {
      first.routes = first.routesOf({ ...first.service, ...change })
      relay = buildRelay()
    },
    routes,
    sqsEndpoint: server.endpoint,
    clock,
    logs,
    skip,
    scan,
    relayPending,
    /** Writes an event, by default an order of the source `shop`. Returns its id. */
    write: async (event: Partial<NewEvent>): Promise<string> => {
      const { events } = await outbox.transact({
        events: [{ source: 'shop', type: 'order.placed', data: {}, ...event }],
      })
      return events[0]?.id ?? ''
    },
    /** Puts a message of another program into the first queue. */
    send: (MessageBody: string, MessageGroupId = clock.id()) =>
      first.queue.accept({ MessageBody, ...(fifo && { MessageGroupId, MessageDeduplicationId: clock.id() }) }),
    /** Delivers all that is due now or within `ms`. */
    run: async (ms = 0): Promise<void> => {
      for (const end = clock.now() + ms; ;) {
        await relayPending()
        const since = clock.now()
        if ((await Promise.all(parts.map(deliver))).includes(true)) continue
        const next = Math.min(end, ...parts.map(({ queue }) => queue.nextVisibleAt(since) ?? end))
        skip(next - clock.now())
        if (next === end) return
      }
    },
    /** Names the tables and queues that contain this text, also in packed bodies. It empties the queues. */
    search: async (text: string): Promise<string[]> => {
      const unpack = (key: string, value: object) =>
        key === 'B' ? gunzipSync(Uint8Array.from(Object.values(value))).toString() : value
      const places: [string, unknown][] = [['outbox', await scan(outboxTable)]]
      for (const { name, ledgerTable } of consumers) places.push([`ledger of ${name}`, await scan(ledgerTable)])
      skip(DAY)
      for (const queue of queues)
        for (let [message] = queue.receive(1); message !== undefined; [message] = queue.receive(1)) {
          places.push([queue.name, message])
          queue.delete(message.handle ?? '')
        }
      return [
        ...new Set(
          places.filter(([, content]) => JSON.stringify(content, unpack).includes(text)).map(([name]) => name),
        ),
      ]
    },
    stop: async (): Promise<void> => {
      sqs.destroy()
      await server.stop()
    },
  }
}
