import { gunzipSync } from 'node:zlib'
import type { Clock } from '../../../src/base/clock.ts'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { type ConsumerOptions, createConsumer } from '../../../src/consumer/consumer.ts'
import { EXIT_HOOK_KEY } from '../../../src/consumer/exit.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import type { Event, NewEvent } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { listDeadLetters } from '../../../src/ops/index.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { advancingClock, createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo, type FakeDynamoOptions } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { createSqsService } from '../../../src/testing/sqs/sqs-server.ts'
import { sqsRecord } from '../../model/simulator/sqs-record.ts'
import { HOUR, MINUTE } from '../durations.ts'
import { createWire, type WireFault } from '../faults/wire.ts'
import { REGION } from '../outbox-rows.ts'
import { fastClient, fastSqs } from '../services/fast-client.ts'
import { withoutStoredLetters } from './dlq-only.ts'

export const ANN = { by: 'ann' }
export const WHY = { ...ANN, reason: 'a test' }

const CURRENT = { on, createConsumer, createLedger, createOutbox, createSqsQueue }

type Deployment = Partial<ConsumerOptions> & {
  /** The functions of a released version. Default: those of this checkout. */
  readonly api?: typeof CURRENT
  /** The names of the handlers, unless `handlers` replaces them. Default: `pay`. */
  readonly names?: readonly string[]
  /** Default: one attempt, and `replayable`. */
  readonly handler?: Parameters<typeof on>[3]
  /** Its dead letters are only in the DLQ. */
  readonly withoutLetters?: boolean
  /** Options that differ between the consumers, by name. */
  readonly each?: Readonly<Record<string, Partial<ConsumerOptions>>>
}

type Options = Deployment & {
  readonly consumers?: readonly string[]
  readonly fifo?: boolean
  readonly visibilitySeconds?: number
  /** The timeout of the functions. Default: a minute. */
  readonly timeoutMs?: number
  /** As on Lambda, the consumer can end its process. */
  readonly canExit?: boolean
  /** Without it, each random number is 0.5. */
  readonly seed?: number
  readonly fakeDynamo?: FakeDynamoOptions
  /** The start of the queues' URLs. */
  readonly sqsEndpoint?: string
}

/** One run of a handler. */
export type Run = { readonly handler: string; readonly event: Event; readonly ctx: HandlerContext }

export const fail = ({ event }: Run): never => {
  throw new Error(`refused ${JSON.stringify(event.data).slice(0, 40)}`)
}

/** SQS accepts a batch request, and refuses each of its entries. */
export const entriesRefused: WireFault = async (_, { input }) => ({
  Successful: [],
  Failed: (input as { Entries: { Id: string }[] }).Entries.map(({ Id }) => ({
    Id,
    Code: 'InternalError',
    SenderFault: false,
  })),
})

export type WiredShop = ReturnType<typeof openWiredShop>

/**
 * An outbox with the real relay and the consumer `c`, all in memory and in virtual time. The requests of relay,
 * consumer and operator go through wires, where a test adds its faults. Handlers fail until `fix` is called.
 */
export function openWiredShop({
  consumers: names = ['c'],
  fifo = true,
  visibilitySeconds = 1800,
  timeoutMs = MINUTE,
  canExit = false,
  seed,
  fakeDynamo,
  sqsEndpoint = 'http://sqs.invalid',
  ...firstDeployment
}: Options = {}) {
  const time = advancingClock({ ...createManualClock(), ...(seed !== undefined && { random: seededRandom(seed) }) })
  const skip = (ms: number): void => time.advanceTo(time.now() + Math.ceil(ms))
  const skipping: Clock = { ...time, sleep: async (ms) => skip(ms) }
  // A long sleep with a signal is a time limit, and must not make the time pass.
  const clock: Clock = { ...time, sleep: (ms, signal) => (signal && ms > 1000 ? time : skipping).sleep(ms, signal) }
  const fake = createFakeDynamo({ clock, ...fakeDynamo })
  const service = createSqsService({ clock: skipping, endpoint: sqsEndpoint, refuseRequest: () => undefined })
  const [dynamo, sqs] = [fastClient(fake), fastSqs(service)]
  const [consumer, operator, relay] = [createWire(), createWire(), createWire()]
  const { outboxTable } = fake
  const logs: Record<string, unknown>[] = []
  const log = (message: string, fields = {}): void => void logs.push({ message, ...fields })
  const common = { clock, logger: { info: log, warn: log, error: log } }
  const outbox = createOutbox({ client: dynamo, tableName: outboxTable, clock })
  const context = {
    getRemainingTimeInMillis: () => timeoutMs,
    ...(canExit && { [Symbol.for(EXIT_HOOK_KEY)]: (): void => void shop.crash() }),
  }

  const parts = names.map((name) => {
    const create = (queueName: string, retention = 1_209_600) =>
      service.queues.create(fifo ? `${queueName}.fifo` : queueName, {
        VisibilityTimeout: String(visibilitySeconds),
        MessageRetentionPeriod: String(retention),
      })
    const [queue, deadLetters] = [create(name, firstDeployment.retentionSeconds), create(`${name}-dead`)]
    const ledgerTable = `ledger-${name}`
    const rows = fake.createTable(createTableInput(ledgerTable, LEDGER_TABLE))
    const urls = { queueUrl: queue.url, deadLetterQueueUrl: deadLetters.url }
    return { name, queue, deadLetters, rows, urls, ledgerTable }
  })
  const first = parts[0] as (typeof parts)[number]
  const invokeRelay = createRelay({
    ...common,
    client: relay.tap(dynamo),
    tableName: outboxTable,
    routes: parts.map(({ queue }) => ({ to: createSqsPublisher({ client: relay.tap(sqs), queueUrl: queue.url }) })),
  })

  const start = (deployment: Deployment) => {
    const { names: handlerNames = ['pay'], handler, withoutLetters, each, api = CURRENT, ...options } = deployment
    const crashed = Promise.withResolvers<undefined>()
    let isAlive = true
    let thawed: Promise<unknown> | undefined
    const ownClock: Clock = { ...clock, sleep: (...given) => clock.sleep(...given).finally(() => thawed) }
    const client = consumer.tap(dynamo, () => isAlive)
    const handlers = handlerNames.map((name) =>
      api.on(
        'order.placed',
        name,
        async (event, ctx) => {
          shop.runs.push(`${name} ${event.key}`)
          await shop.handle({ handler: name, event, ctx })
          if (isAlive) shop.done.push(`${name} ${event.key}`)
        },
        { maxAttempts: 1, ...(api === CURRENT && { replayable: true }), ...handler },
      ),
    )
    const functions = parts.map(({ name, urls, ledgerTable }) => {
      const whole = api.createLedger({ client, tableName: ledgerTable, clock })
      return api.createConsumer({
        ...common,
        clock: ownClock,
        name,
        handlers,
        outbox: api.createOutbox({ client, tableName: outboxTable, clock }),
        ledger: withoutLetters ? withoutStoredLetters(whole) : whole,
        queue: api.createSqsQueue({ client: consumer.tap(sqs, () => isAlive), ...urls }),
        ...options,
        ...each?.[name],
      })
    })
    const crash = (): void => {
      isAlive = false
      crashed.resolve(undefined)
    }
    const freeze = (meanwhile: () => Promise<unknown>): Promise<unknown> => (thawed = meanwhile())
    return { deployment, functions, crash, freeze, crashed: crashed.promise }
  }
  let process = start(firstDeployment)

  /** Gives one batch to each consumer. False if there was none. */
  const deliver = async (max = 10): Promise<boolean> => {
    let isBusy = false
    for (const [n, { queue }] of parts.entries()) {
      const Records = queue.receive(max).map((message) => sqsRecord(message, queue.arn))
      if (Records.length === 0) continue
      isBusy = true
      const answer = await Promise.race([process.functions[n]?.({ Records }, context), process.crashed])
      for (const { messageId, receiptHandle } of Records)
        if (answer?.batchItemFailures.every(({ itemIdentifier }) => itemIdentifier !== messageId))
          queue.delete(receiptHandle)
    }
    return isBusy
  }
  const relayPending = async (): Promise<void> => {
    const pending = shop.outboxRows.items().filter(({ shard }) => shard?.S?.startsWith('p#'))
    const Records = pending.map((image) => streamRecord({ newImage: image as never, region: REGION }))
    if (Records.length > 0) await invokeRelay({ Records }, context)
  }
  /** Delivers all that is due now or within `ms`. */
  const run = async (ms = 0): Promise<void> => {
    const end = clock.now() + ms
    for (let turns = 0; turns < 20_000; turns += 1) {
      await relayPending()
      const since = clock.now()
      if (await deliver()) continue
      const next = Math.min(end, ...parts.map(({ queue }) => queue.nextVisibleAt(since) ?? end))
      time.advanceTo(next)
      if (next === end) return
    }
    throw new Error('the consumer never comes to rest')
  }
  const write = async (event: Partial<NewEvent>): Promise<string> => {
    const events = [{ source: 'shop', type: 'order.placed', data: `secret-${event.key}!`, ...event }]
    return (await outbox.transact({ events })).events[0]?.id ?? ''
  }
  const tables = [outboxTable, ...parts.map(({ ledgerTable }) => ledgerTable)]
  const inTables = (text: string): string[] => tables.filter((name) => contains(fake.table(name).items(), text))
  const direct = {
    dynamo,
    sqs,
    outboxTable,
    consumers: parts.map(({ name, ledgerTable, urls }) => ({ name, ledgerTable, ...urls })),
    clock,
  }

  const shop = {
    handle: fail as (run: Run) => unknown,
    fix: (): void => {
      shop.handle = () => {}
    },
    /** Only these runs fail from now on. Each is given as `handler key`. */
    failOnly: (...runs: readonly string[]): void => {
      shop.handle = (run) => runs.includes(`${run.handler} ${run.event.key}`) && fail(run)
    },
    /** The runs that have begun, and those that have returned, as `handler key`. */
    runs: [] as string[],
    done: [] as string[],
    consumer,
    operator,
    relay,
    system: { ...direct, dynamo: operator.tap(dynamo), sqs: operator.tap(sqs) },
    /** The same system, without the operator's wire. */
    direct,
    fake,
    clock,
    logs,
    outbox,
    outboxRows: fake.table(outboxTable),
    /** The first consumer's. */
    rows: first.rows,
    ledgerTable: first.ledgerTable,
    queue: first.queue,
    deadLetters: first.deadLetters,
    skip,
    write,
    relayPending,
    deliver,
    run,
    /** Writes events with these keys, and delivers them. Returns their ids. */
    order: async (keys: readonly (string | number)[], group?: string) => {
      const ids = []
      for (const key of keys) ids.push(await write({ key: String(key), group }))
      await run()
      return ids as [string, string, string, ...string[]]
    },
    /** Puts a message of another program into the queue. */
    send: (MessageBody: string, MessageGroupId = clock.id()) =>
      first.queue.accept({ MessageBody, ...(fifo && { MessageGroupId, MessageDeduplicationId: clock.id() }) }),
    /** Puts an event of a group into the queue once more. */
    duplicate: (id: string): void => {
      const row = shop.outboxRows.items().find((item) => item['id']?.S === id && item['body'] !== undefined)
      shop.send(row?.['body']?.S ?? '', row?.['pk']?.S?.slice(2))
    },
    /** Does what the redrive of the AWS console does. Returns the number of messages. */
    moveCopies: (): number => {
      const copies = first.deadLetters.receive(10)
      for (const { body, groupId, attributes, handle = '' } of copies) {
        const ids = fifo && { MessageGroupId: groupId, MessageDeduplicationId: clock.id() }
        first.queue.accept({ MessageBody: body, MessageAttributes: attributes, ...ids })
        first.deadLetters.delete(handle)
      }
      return copies.length
    },
    /** Starts a new process, with these changes to the first deployment. */
    deploy: (change: Deployment = {}): void => {
      process = start({ ...firstDeployment, ...change })
    },
    /** Ends the consumer's process, and starts another one. Never resolves. */
    crash: (): Promise<never> => {
      process.crash()
      process = start(process.deployment)
      return new Promise(() => {})
    },
    /** Holds back the timers of the consumer's current process until `meanwhile` has ended. */
    freeze: (meanwhile: () => Promise<unknown>) => process.freeze(meanwhile),
    /** The listed dead letters, as `key state`. */
    listed: async (): Promise<string[]> =>
      (await listDeadLetters(direct)).items.map(({ key, state = 'copy' }) => `${key} ${state}`).sort(),
    /** Names the tables that contain this text, also in packed bodies. */
    inTables,
    /** Names the tables and queues that contain this text. It empties the queues. */
    search: (text: string): string[] => {
      const places = new Set(inTables(text))
      skip(12 * HOUR)
      for (const queue of parts.flatMap((part) => [part.queue, part.deadLetters]))
        for (let [message] = queue.receive(1); message !== undefined; [message] = queue.receive(1)) {
          if (contains(message, text)) places.add(queue.name)
          queue.delete(message.handle ?? '')
        }
      return [...places]
    },
  }
  return shop
}

/** A wired shop whose handlers succeed. They have run for one event, so the ledger lists them. */
export async function openWorkingShop(
  options: Options = {},
  firstEvent: Partial<NewEvent> = { key: 'first' },
): Promise<WiredShop> {
  const shop = openWiredShop(options)
  shop.fix()
  await shop.write(firstEvent)
  await shop.run()
  return shop
}

export function contains(content: unknown, text: string): boolean {
  function unpack(this: Record<string, unknown>, key: string, value: unknown): unknown {
    const bytes = this[key]
    // Only the first part of a large letter can be unpacked, and not to its end.
    return bytes instanceof Uint8Array && bytes[0] === 0x1f ? gunzipSync(bytes, { finishFlush: 2 }).toString() : value
  }
  return JSON.stringify(content ?? null, unpack).includes(text)
}
