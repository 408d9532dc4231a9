import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect } from 'vitest'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import {
  createConsumer,
  createLedger,
  createSqsQueue,
  type HandlerContext,
  on,
  permanentError,
  retryLater,
} from '../../../src/consumer/index.ts'
import { decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { createOutbox, type Event } from '../../../src/index.ts'
import type { OutboxSystem } from '../../../src/ops/index.ts'
import { createRelay, createSqsPublisher } from '../../../src/relay/index.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { HOUR } from '../../support/durations.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { silent } from '../simulator/simulator.ts'
import { sqsRecord } from '../simulator/sqs-record.ts'
import { type AdviceStep, VERSIONS } from './plan.ts'

const context = { getRemainingTimeInMillis: () => 600_000 }

type Written = Omit<Extract<AdviceStep, { do: 'write' }>, 'do' | 'handler'> & { readonly handler: string }

/** What the model itself has seen of one event that was routed to the consumer. It never reads the ledger. */
export type Entry = {
  readonly id: string
  readonly type: string
  readonly group: string | undefined
  /** When it was last received, or else written. */
  seenAt: number
  readonly handlerFaults: Map<string, NonNullable<Written['handlerFault']>>
  /** The handlers in which it has become a dead letter. */
  readonly died: Set<string>
  /** The versions that have received one of its messages. */
  readonly versions: Set<number>
  /** The handlers that a message was for, whether they ran or not. */
  readonly asked: Set<string>
  /** All handlers of each version that has run one of them for the first time, for a message that names none. */
  readonly owed: Set<string>
  /** How the last run of each handler ended, or that an operator has given it up. */
  readonly outcomes: Map<string, 'finished' | 'dies' | 'waits' | 'discarded'>
  /** The handler of each run. */
  readonly runs: string[]
  /** How often the first page was written. */
  firstPages: number
  wasPurged: boolean
}

export type World = ReturnType<typeof openWorld>

/**
 * The real outbox, relay and consumer on fakes. Nothing runs by itself, and no time passes by itself. With
 * `isSlow`, `track` has a rate limit, and `index` writes two pages in two invocations.
 */
export function openWorld(first: number, { isSlow = false } = {}) {
  let now = Date.UTC(2026, 5, 1, 8)
  let ids = 0
  const never = createManualClock()
  const clock: Clock = {
    ...systemClock,
    now: () => now,
    random: () => 0.5,
    id: () => `00000000-0000-4000-8000-${String(++ids).padStart(12, '0')}`,
    // Longer waits are timeouts.
    sleep: async (ms, signal) => {
      if (ms > 1000) return never.sleep(ms, signal)
      const end = now + Math.ceil(ms)
      await nextTurn()
      signal?.throwIfAborted()
      now = Math.max(now, end)
    },
  }
  const fake = createFakeDynamo({ clock })
  const sqs = createFakeSqs({ clock })
  const { queue } = sqs
  queue.setAttributes({ MessageRetentionPeriod: '1209600' })
  const { outboxTable, ledgerTable } = fake
  const client = fastClient(fake)
  const urls = { queueUrl: sqs.queueUrl, deadLetterQueueUrl: sqs.deadLetterUrl }
  const system: OutboxSystem = {
    dynamo: client,
    sqs: sqs.client,
    clock,
    outboxTable,
    consumers: [{ name: 'c', ledgerTable, ...urls }],
  }
  const outbox = createOutbox({ client, tableName: outboxTable, clock })
  const record = new Map<string, Entry>()
  /** Events that only a backfill brings to the consumer. */
  const unrouted = new Map<string, Entry>()
  const entryOf = (id: string): Entry => record.get(id) ?? unrouted.get(id) ?? expect.fail(`${id} was never written`)

  /** While a message that names no handlers is delivered: the handlers that its version has for it. */
  let takers: readonly string[] = []
  /** Each run that has ended well, in order. */
  const finished: { readonly name: string; readonly entry: Entry }[] = []
  /** For `verify`, an event that `when` declines is one that the handler has finished. */
  const when = (name: string) => (event: Event) => {
    const entry = entryOf(event.id)
    if (name !== 'track' || !/^[0-4]/.test(event.id) || entry.handlerFaults.has(name)) return true
    if (!entry.outcomes.has(name)) for (const taker of takers) entry.owed.add(taker)
    entry.runs.push(name)
    entry.outcomes.set(name, 'finished')
    finished.push({ name, entry })
    return false
  }
  const handle = (name: string) => async (event: Event, ctx: HandlerContext) => {
    const entry = entryOf(event.id)
    const hasPages = isSlow && name === 'index'
    if (hasPages && ctx.cursor === undefined) {
      await ctx.commit([], { next: 2 })
      entry.firstPages += 1
      now += 590_000
      return
    }
    const handlerFault = entry.handlerFaults.get(name)
    // `ship` may run an event that another version has parked.
    if (name !== 'ship' && !entry.outcomes.has(name)) for (const taker of takers) entry.owed.add(taker)
    entry.runs.push(name)
    entry.outcomes.set(name, handlerFault === 'pauses' ? 'waits' : (handlerFault ?? 'finished'))
    if (handlerFault === 'dies') entry.died.add(name)
    if (handlerFault === 'dies') throw permanentError('no')
    if (handlerFault === 'waits') throw retryLater({ seconds: 4 * 3600 })
    // The pause ends just before the next turn of the consumer, which has one every three and a half hours.
    if (handlerFault === 'pauses') throw retryLater({ seconds: 3.5 * 3600 - 120, all: true })
    if (hasPages) await ctx.commit([])
    finished.push({ name, entry })
  }
  const start = (version: number) => ({
    version,
    invoke: createConsumer({
      name: 'c',
      clock,
      logger: silent,
      handlers: Object.entries(VERSIONS[version] ?? {}).map(([name, type]) =>
        on(type, name, handle(name), {
          when: when(name),
          onDeadLetter: name === 'ship' ? 'hold' : 'continue',
          ...(isSlow && name === 'track' && { rateLimit: { runs: 1, perSeconds: 3 * 3600 } }),
        }),
      ),
      ledger: createLedger({ client, tableName: ledgerTable, clock }),
      queue: createSqsQueue({ client: sqs.client, ...urls }),
    }),
  })
  let running = [start(first)]
  let routed: readonly string[] = ['a', 'b']
  let turns = 0
  const handles = new Set<string>()
  /** When each version has received its first message, and its last. */
  const lives = new Map<number, { readonly first: number; readonly last: number }>()

  /** Whether the handler ran before the event was received, and a version without it has outlived its first run by two hours. */
  const wasRolledBack = (name: string, { type, seenAt }: Entry): boolean => {
    const { own = [], others = [] } = Object.groupBy(lives, ([version]) =>
      VERSIONS[version]?.[name] === type ? 'own' : 'others',
    )
    const from = Math.min(...own.map(([, { first }]) => first))
    return from <= seenAt && others.some(([, { first, last }]) => first < from && last > from + 2 * HOUR)
  }

  /** One message at a time, so that the model knows which version has seen which. */
  const deliver = async (): Promise<boolean> => {
    const [message] = queue.receive(1)
    if (message === undefined) return false
    const { version, invoke } = running[++turns % running.length] ?? expect.fail('no version runs')
    const received = sqsRecord(message, queue.arn)
    const entry = entryOf(JSON.parse(message.body).id)
    const named = decodeRerun(message.attributes[RERUN_ATTRIBUTE]?.StringValue ?? '')?.handlers
    const own = Object.entries(VERSIONS[version] ?? {}).flatMap(([name, type]) => (type === entry.type ? [name] : []))
    takers = named === undefined ? own : []
    entry.versions.add(version)
    entry.seenAt = now
    lives.set(version, { first: lives.get(version)?.first ?? now, last: now })
    for (const name of [
      ...(named ?? []).map((one) => one.slice('c/'.length)),
      ...((named?.includes('c/-') ?? true) ? own : []),
    ])
      entry.asked.add(name)
    handles.add(received.receiptHandle)
    const { batchItemFailures } = await invoke({ Records: [received] }, context)
    if (batchItemFailures.length === 0) queue.delete(received.receiptHandle)
    now += 10
    return true
  }
  /** Deletes the messages one by one, to learn which they are. */
  const purge = (): void => {
    for (const handle of handles) queue.changeVisibility(handle, 0)
    handles.clear()
    for (let [message] = queue.receive(1); message !== undefined; [message] = queue.receive(1)) {
      entryOf(JSON.parse(message.body).id).wasPurged = true
      queue.delete(message.handle ?? '')
    }
    expect(queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  }

  return {
    system,
    fake,
    queue,
    record,
    finished,
    now: clock.now,
    entryOf,
    wasRolledBack,
    deliver,
    purge,
    skip: (ms: number): void => {
      now += ms
    },
    deploy: (versions: readonly number[]): void => {
      running = versions.map(start)
    },
    route: (types: readonly string[]): void => {
      routed = types
    },
    write: async ({ type, group, handler, handlerFault }: Written): Promise<void> => {
      const { events } = await outbox.transact({ events: [{ source: 'shop', type, group, data: null }] })
      const id = events[0]?.id ?? ''
      const handlerFaults = new Map(handlerFault === undefined ? [] : [[handler, handlerFault]])
      const sets = { versions: new Set<number>(), asked: new Set<string>(), owed: new Set<string>() }
      const entry: Entry = {
        id,
        type,
        group,
        seenAt: now,
        handlerFaults,
        died: new Set(),
        ...sets,
        outcomes: new Map(),
        runs: [],
        firstPages: 0,
        wasPurged: false,
      }
      ;(routed.includes(type) ? record : unrouted).set(id, entry)
      const to = createSqsPublisher({ client: sqs.client, queueUrl: sqs.queueUrl })
      const routes = [{ type: routed, to }, { to: [] }]
      const pending = fake
        .table(outboxTable)
        .items()
        .filter(({ shard }) => shard !== undefined)
      const Records = pending.map((newImage) =>
        streamRecord({
          keys: { pk: newImage.pk, sk: newImage.sk } as never,
          newImage: newImage as never,
          region: 'us-east-1',
        }),
      )
      await createRelay({ client, tableName: outboxTable, routes, clock, logger: silent })({ Records }, context)
    },
  }
}
