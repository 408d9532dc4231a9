import { setImmediate as nextTurn } from 'node:timers/promises'
import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { onTestFinished } from 'vitest'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { fault } from '../../../src/testing/sqs/sqs-rules.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { sqsRecord } from '../../model/simulator/sqs-record.ts'
import { MINUTE } from '../../support/durations.ts'
import { isSince, load, type Release, type Untyped } from '../../support/project/released.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { fastClient } from '../../support/services/fast-client.ts'

export const context = { getRemainingTimeInMillis: () => MINUTE }
export const logger = { info: () => {}, warn: () => {}, error: () => {} }

/**
 * The speed of the machine must not matter. So long waits, which are timeouts, never end. Short ones can add up to a
 * timeout too, so they pass as soon as the database has answered.
 */
function createClock(start: number, answered?: () => Promise<unknown>) {
  let now = start
  const never = createManualClock()
  const sleep: Clock['sleep'] = async (ms, signal) => {
    if (ms > 1000) return never.sleep(ms, signal)
    const end = now + Math.ceil(ms)
    await nextTurn()
    await answered?.()
    signal?.throwIfAborted()
    now = Math.max(now, end)
  }
  const skip = (ms: number): void => {
    now += ms
  }
  return { ...systemClock, now: () => now, sleep, skip }
}

/** What the handler `mail` does with the rest of a group after a dead letter. */
export const HOLD = { onDeadLetter: 'hold' }
export const CONTINUE = { onDeadLetter: 'continue' }

/** An event whose data is its name. */
export const order = (name: string, more: object = { key: name }) => ({
  source: 'shop',
  type: 'order.placed',
  data: { name },
  ...more,
})

export type Database = 'the fake DynamoDB' | 'a DynamoDB emulator'

/** Returns a function that waits for the answers to the requests that are under way. */
function trackRequests(client: DynamoDBClient): () => Promise<unknown> {
  const open = new Set<Promise<unknown>>()
  client.middlewareStack.add((next) => (args) => {
    const answer = next(args)
    open.add(answer)
    return answer.finally(() => open.delete(answer))
  })
  return () => Promise.allSettled(open)
}

/** Only the emulator has an endpoint, and takes time to answer. */
async function openDatabase(
  database: Database,
): Promise<{ client: DynamoDBClient; endpoint?: string; answered?: () => Promise<unknown> }> {
  if (database === 'the fake DynamoDB') return { client: fastClient(createFakeDynamo()) }
  const engine = await startDynamo()
  onTestFinished(() => engine.stop())
  // Rows and records belong to a Region, and those of the dumps were written on the fake.
  engine.client.config.region = async () => 'us-east-1'
  return { ...engine, answered: trackRequests(engine.client) }
}

export type World = Awaited<ReturnType<typeof createWorld>>
export type Deployment = Awaited<ReturnType<World['deploy']>>

/** Tables and queues, on which any version can run the same app. `creator` creates the tables. Without one, there are none yet. */
export async function createWorld(
  creator: Release | 'main' | undefined,
  database: Database = 'the fake DynamoDB',
  start = Date.now(),
) {
  const { client, endpoint, answered } = await openDatabase(database)
  const clock = createClock(start, answered)
  /** By the name of an event: what the handler `mail` throws. `refused`: SQS does not accept the event. */
  const troubles = new Map<string, 'retry' | 'dead' | 'refused' | Error>()
  const sqs = createFakeSqs({
    clock,
    refuseEntry: ({ MessageBody }) =>
      troubles.get(JSON.parse(MessageBody).data.name) === 'refused' ? fault('InvalidMessageContents', 'no') : undefined,
  })
  const [outboxTable, ledgerTable] = ['shop-outbox', 'shop-ledger']
  if (creator !== undefined)
    await (await load(creator, 'src/index.ts')).createTables({ client, outboxTable, ledgerTable })
  const queues = { queueUrl: sqs.queueUrl, deadLetterQueueUrl: sqs.deadLetterUrl }
  const system = {
    dynamo: client,
    sqs: sqs.client,
    outboxTable,
    consumers: [{ name: 'shop', ledgerTable, ...queues }],
    clock,
  }
  const runs: { handler: string; name: string; idempotencyKey: string; finished: boolean }[] = []
  /** The event of each run. */
  const consumed: object[] = []

  /** `mailOptions`: the options of the handler `mail`. */
  async function deploy(version: Release | 'main', mailOptions: object = {}) {
    const folders = ['', 'relay/', 'consumer/', 'ops/', ...(version === '0.1.0-first-build' ? [] : ['worker/'])]
    const api = await load(version, ...folders.map((folder) => `src/${folder}index.ts`))
    const handle =
      (handler: string) =>
      (event: Untyped, { idempotencyKey }: Untyped) => {
        const { name } = event.data
        consumed.push(event)
        const trouble = handler === 'mail' ? troubles.get(name) : undefined
        runs.push({ handler, name, idempotencyKey, finished: trouble === undefined })
        if (trouble === 'dead') throw api.permanentError('no such address')
        if (trouble !== undefined) throw trouble instanceof Error ? trouble : new Error('no answer')
      }
    const handlers = [
      api.on('order.placed', 'ship', handle('ship')),
      api.on('order.placed', 'mail', handle('mail'), { maxAttempts: 18, ...mailOptions }),
    ]
    const table = { client, tableName: outboxTable, clock }
    const outbox = api.createOutbox(table)
    const forWorkers = api.createOutbox({ ...table, delivery: version === '0.1.0-first-build' ? 'pull' : 'worker' })
    const ledger = api.createLedger({ client, tableName: ledgerTable, clock })
    const app = { name: 'shop', ledger, handlers, logger, clock }
    const queue = api.createSqsQueue({ client: sqs.client, ...queues })
    const consumer = api.createConsumer({ ...app, queue })
    const routes = [{ to: api.createSqsPublisher({ client: sqs.client, queueUrl: sqs.queueUrl }) }]
    const sweeper = api.createSweeper({ ...table, routes, logger })

    /** Later than the time that belongs to the relay, than any backoff, and than the deduplication of SQS. */
    const sweep = async (): Promise<void> => {
      clock.skip(6 * MINUTE)
      await sweeper({}, context)
    }
    /** Calls the consumer as Lambda does, until the queue shows no message. */
    const consume = async (handler = consumer): Promise<void> => {
      for (let batch = sqs.queue.receive(10); batch.length > 0; batch = sqs.queue.receive(10)) {
        const Records = batch.map((message) => sqsRecord(message, sqs.queue.arn))
        const kept = (await handler({ Records }, context)).batchItemFailures.map(
          ({ itemIdentifier }: Untyped) => itemIdentifier,
        )
        for (const { messageId, receiptHandle } of Records)
          if (!kept.includes(messageId)) sqs.queue.delete(receiptHandle)
      }
    }
    const startWorker = (options: object) =>
      version === '0.1.0-first-build'
        ? api.runPullWorker({
            ...options,
            pull: forWorkers.pull({ source: 'shop', workerId: 'w', leaseSeconds: 300, logger }),
          })
        : api.runWorker({ ...options, ...table, source: 'shop', leaseSeconds: 300 })
    /** Runs a worker until no row waits for it. */
    const work = async (start = startWorker): Promise<void> => {
      const stop = new AbortController()
      const running = start({ ...app, idleSeconds: 1, signal: stop.signal })
      const { listRows } = await load('main', 'src/ops/index.ts')
      const isDone = async () =>
        (await listRows({ ...system, workerSources: ['shop'] }, { state: 'worker' })).rows.length === 0
      await Promise.race([running, waitFor(isDone, { timeoutMs: MINUTE })]).finally(() => stop.abort())
      await running
    }
    return {
      api,
      table,
      outbox,
      forWorkers,
      ledger,
      app,
      queue,
      routes,
      sweep,
      consume,
      work,
      write: (...events: object[]) => outbox.transact({ events }),
      deliver: () => sweep().then(() => consume()),
      redrive: (select: object = { all: true }) => api.redrive(system, { select, by: 'test' }),
      /** No handler here is `replayable`, and older releases have no `force`. */
      replay: (options: object) =>
        api.replay(system, {
          by: 'test',
          onEstimate: () => true,
          ...(isSince('0.17.0', version) && { force: true }),
          ...options,
        }),
      /** As `handler: reason`. */
      deadLetters: async (): Promise<string[]> =>
        (await api.listDeadLetters(system)).items.map(({ handler, reason }: Untyped) => `${handler}: ${reason}`).sort(),
    }
  }

  return {
    endpoint,
    clock,
    sqs,
    queues,
    system,
    ledgerTable,
    troubles,
    runs,
    consumed,
    deploy,
    /** The events that a handler has finished, in order. */
    finished: (name: 'ship' | 'mail') =>
      runs.filter((run) => run.handler === name && run.finished).map((run) => run.name),
  }
}
