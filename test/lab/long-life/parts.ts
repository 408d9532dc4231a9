import middy from '@middy/core'
import { instrumentConsumer } from '../../../functions/middleware.ts'
import { withTimeLimit } from '../../../src/aws/time-limit.ts'
import { chunksOf } from '../../../src/base/chunks.ts'
import { isOutboxError } from '../../../src/base/errors.ts'
import type { Logger, Telemetry } from '../../../src/base/telemetry.ts'
import { type Consumer, createConsumer, createLedger, createSqsQueue } from '../../../src/consumer/index.ts'
import type { SqsRecord } from '../../../src/consumer/queue.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import type { Ledger } from '../../../src/ledger/ledger.ts'
import {
  createRelay,
  createSqsHints,
  createSqsPublisher,
  createSweeper,
  type RelayOptions,
} from '../../../src/relay/index.ts'
import { type ClaimedEvent, createClaimer, runWorker } from '../../../src/worker/index.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { type Item, streamBatch } from '../bench/events.ts'
import { around, handlersOf, SOURCE } from './app.ts'
import { REGION, type World } from './world.ts'

/** A process that has started. `feed` gives it events. A process that polls handles them later, and has `stop`. */
export type Running = {
  readonly feed: (events: readonly NewEvent[], region?: string) => Promise<unknown>
  readonly stop?: () => Promise<void>
  readonly ledger?: Ledger
}

export type Part = (world: World) => Running

const QUEUES = 'https://sqs.invalid/000000000000'
const tableName = 'outbox'
const logger: Logger = { info: () => {}, warn: () => {}, error: () => {} }

const producer: Part = (world) => {
  const { dynamo: client, clock, counts } = world
  const outbox = createOutbox({ client, tableName, clock, logger })
  const commit = async (event: NewEvent, n: number): Promise<void> => {
    if (n % 5 > 0) await outbox.transact({ events: [event] })
    else {
      const { source, type, data, key: timer = '' } = event
      await outbox.transact({ events: [{ source, type, data, timer, deliverAt: new Date(clock.now() + 60_000) }] })
      await outbox.transact({ cancels: [{ source, timer }] })
    }
    counts.finished += 1
  }
  return { feed: (events) => Promise.all(events.map((event, n) => commit(event, n).catch(allowOutage(world)))) }
}

const relay: Part = (world) => {
  const invoke = createRelay(relayOptions(world))
  return {
    feed: async (events) => {
      const rows = await write(world, [...events, ...timersFor(world, events)], 'relay')
      await invoke({ Records: streamBatch(rows) })
    },
  }
}

const sweeper: Part = (world) => {
  const invoke = createSweeper(relayOptions(world))
  return {
    feed: async (events) => {
      // The sweeper leaves new rows to the relay, so these are written in the past.
      const past = { ...world, clock: { ...world.clock, now: () => world.clock.now() - 180_000 } }
      await write(past, [...events, ...timersFor(past, events)], 'relay')
      await invoke().catch(allowOutage(world))
    },
  }
}

const consumer: Part = (world) => {
  const { clock, sqs } = world
  const options = handlerOptions(world, 'hold')
  // The consumer relies on the timeout of its SQS client.
  const queue = createSqsQueue({ client: withTimeLimit(sqs), deadLetterQueueUrl: `${QUEUES}/dead.fifo` })
  const plain = createConsumer({ ...options, queue })
  // Otherwise the middleware prints its metrics.
  process.env['POWERTOOLS_METRICS_DISABLED'] = 'true'
  const wrapped = middy(plain, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer()) as unknown as Consumer
  const deliverTwice = async (invoke: Consumer, rows: readonly Item[]): Promise<void> => {
    const context = () => ({ getRemainingTimeInMillis: () => 30_000, awsRequestId: clock.id() })
    const { batchItemFailures } = await invoke({ Records: rows.map((row) => recordOf(row, 1)) }, context())
    const kept = rows.filter(({ id }) => batchItemFailures.some(({ itemIdentifier }) => itemIdentifier === id?.S))
    await clock.sleep(2000)
    await invoke({ Records: kept.map((row) => recordOf(row, 2)) }, context())
  }
  return {
    ledger: options.ledger,
    feed: async (events) => {
      const batches = chunksOf(await write(world, events, 'relay'), 10)
      for (const [n, rows] of batches.entries()) await deliverTwice(n % 2 === 0 ? wrapped : plain, rows)
    },
  }
}

const worker: Part = (world) => {
  const options = handlerOptions(world, 'continue')
  return polling(world, options.ledger, (signal) =>
    runWorker({ ...options, client: world.dynamo, tableName, source: SOURCE, signal }),
  )
}

const claimer: Part = (world) => {
  const { dynamo: client, clock, counts } = world
  const ledger = createLedger({ client, tableName: 'ledger', clock })
  const names = { source: SOURCE, consumer: 'shop', handler: 'export', onDeadLetter: 'continue' } as const
  const { claim } = createClaimer({ ...names, client, tableName, ledger, clock, logger, maxAttempts: 2 })
  const handle = async ({ event, attempt, acknowledge, fail, release, renew }: ClaimedEvent): Promise<unknown> => {
    if (event.type === 'waits' && clock.random() < 0.2) return release()
    if (attempt === 1) counts.finished += 1
    if (event.type === 'hangs') return renew()
    return event.type === 'fails' ? fail(event.id) : acknowledge()
  }
  return polling(world, ledger, async (signal) => {
    while (!signal.aborted) {
      const claimed = (await claim({ limit: 50 }).catch(allowOutage(world))) ?? []
      await Promise.all(claimed.map(handle))
      if (claimed.length === 0) await clock.sleep(10_000, signal).catch(() => {})
    }
  })
}

export const POLLERS: Readonly<Record<string, Part>> = { worker, claimer }
export const PARTS: Readonly<Record<string, Part>> = { producer, relay, sweeper, consumer, ...POLLERS }

function polling(world: World, ledger: Ledger, poll: (signal: AbortSignal) => Promise<void>): Running {
  const stop = new AbortController()
  const ended = poll(stop.signal)
  return {
    ledger,
    feed: (events, region) => write(world, events, 'worker', region),
    stop: () => {
      stop.abort()
      return ended
    },
  }
}

/** Commits events as another process would, and returns their rows. */
async function write(
  { tables, clock }: World,
  events: readonly NewEvent[],
  delivery: 'relay' | 'worker',
  region = REGION,
): Promise<Item[]> {
  const outbox = createOutbox({ client: fastClient(tables()), tableName, clock, delivery, region })
  for (const some of chunksOf(events, 25)) await outbox.transact({ events: some })
  return tables()
    .table(tableName)
    .items()
    .filter(({ body }) => body !== undefined)
}

function timersFor({ clock }: World, events: readonly NewEvent[]): NewEvent[] {
  const deliverAt = new Date(clock.now() + 30_000)
  return events.slice(0, 5).map(({ source, type, data }) => ({ source, type, data, key: clock.id(), deliverAt }))
}

function relayOptions({ dynamo, sqs: client, clock, counts }: World): RelayOptions {
  const routes = [{ to: createSqsPublisher({ client, queueUrl: `${QUEUES}/shop.fifo` }) }]
  const hints = createSqsHints({
    client,
    handOverQueueUrl: `${QUEUES}/groups.fifo`,
    wakeUpQueueUrl: `${QUEUES}/timers`,
  })
  const count: Telemetry['count'] = (metric, value = 1) => {
    if (metric === 'relayed') counts.finished += value
  }
  return { client: dynamo, tableName, routes, hints, clock, logger, telemetry: { count } }
}

function handlerOptions(world: World, onDeadLetter: 'hold' | 'continue') {
  const { dynamo: client, clock } = world
  const ledger = createLedger({ client, tableName: 'ledger', clock })
  const outbox = createOutbox({ client, tableName, clock, logger })
  return { name: 'shop', handlers: handlersOf(world, onDeadLetter), around, ledger, outbox, clock, logger }
}

function recordOf({ id, pk, body, created }: Item, receiveCount: number): SqsRecord {
  return {
    messageId: String(id?.S),
    receiptHandle: `${id?.S}/${receiveCount}`,
    body: String(body?.S),
    attributes: {
      ApproximateReceiveCount: String(receiveCount),
      SentTimestamp: String(created?.N),
      MessageGroupId: String(pk?.S),
    },
    messageAttributes: {},
    eventSourceARN: `arn:aws:sqs:${REGION}:000000000000:shop.fifo`,
  }
}

/** Ignores an error that a failed request can have caused. */
function allowOutage({ counts }: World): (error: Error) => undefined {
  return (error) => {
    if (counts.faults === 0 || !(isOutboxError(error) || /Exception$|^TimeoutError$/.test(error.name))) throw error
    return undefined
  }
}
