import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { type Consumer, createConsumer } from '../../../src/consumer/consumer.ts'
import type { Decode } from '../../../src/consumer/message.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import type { Event } from '../../../src/event/event.ts'
import type { Handler, HandlerContext } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import type { Ledger } from '../../../src/ledger/ledger.ts'
import type { OutboxSystem } from '../../../src/ops/system.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { rowKey, workerShard } from '../../../src/table/row.ts'
import { runWorker } from '../../../src/worker/worker.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { bodyFor, eventId } from '../../support/identity.ts'
import { relayedRow, row } from '../../support/outbox-rows.ts'
import { consume } from './consume.ts'
import { rowOf } from './edges.ts'
import { createOnceLoop, type LeaseOf, runClaimLoop } from './own-loops.ts'
import type { Process } from './process.ts'
import { openSimulator, REGION, type SimulatorOptions } from './simulator.ts'

export const RUNNERS = ['Lambda consumer', 'worker'] as const
/** The APIs for which users write their own loop. `own-loops.ts` has those loops. */
export const OWN_LOOPS = ['claimer', 'processOnce'] as const
export type Runner = (typeof RUNNERS | typeof OWN_LOOPS)[number]

const RESTART_MS = 3000

type SiteOptions = Partial<SimulatorOptions> & {
  readonly runner: Runner
  readonly handlers: (process: Process) => readonly Handler[]
  /** Replaces the name `c`. It is called after `handlers`. */
  readonly namesOf?: (process: Process) => { readonly name?: string; readonly formerName?: string }
  readonly workers?: number
  readonly concurrency?: number
  readonly leaseSeconds?: number
  /** Default: 30 seconds, like the function's timeout. */
  readonly onceLease?: LeaseOf
  readonly batch?: number
  /** The maximum number of concurrent Lambda invocations. */
  readonly atOnce?: number
  readonly functionMs?: number
  readonly canExit?: boolean
  /** Gives the records an `awsRegion`, by which a consumer tells an event source mapping from a custom poller. */
  readonly isMapped?: boolean
  readonly longPolls?: boolean
  readonly decode?: Decode
  /** Uses a standard queue instead of a FIFO queue. */
  readonly isStandard?: boolean
  /** Stops the workers. */
  readonly signal?: AbortSignal
  /** How long the queue keeps a message. Default: 14 days. */
  readonly retentionSeconds?: number
  /** While this returns true, the Lambda consumer receives no messages. */
  readonly isStalled?: () => boolean
  /** If set, the ledger table serves one request at a time, and each takes this many milliseconds. */
  readonly slowLedgerMs?: number
}

/**
 * A site is a simulator with one consumer already running, and helpers to write events and run commands. Its `runner`
 * says whether the handlers get their events from a queue or from the outbox table. It has no relay.
 */
export type Site = ReturnType<typeof openSite>

/** Creates a site whose consumer is named `c`, and whose events have the source `shop`. */
export function openSite(options: SiteOptions) {
  const {
    runner,
    handlers,
    namesOf,
    workers = 1,
    concurrency = 10,
    leaseSeconds = 30,
    onceLease = () => ({ leaseSeconds: 30 }),
    batch = 10,
    atOnce = 2,
    functionMs,
    canExit,
    isMapped,
    longPolls,
    decode,
    isStandard,
    signal,
    retentionSeconds = 1_209_600,
    isStalled,
    slowLedgerMs,
    ...simulatorOptions
  } = options
  const simulator = openSimulator({ seed: 1, faults: [], outages: [], ...simulatorOptions })
  const { scheduler, dynamo, sqs, spawn } = simulator
  const attributes = { VisibilityTimeout: '180', MessageRetentionPeriod: String(retentionSeconds) }
  const ending = isStandard ? '' : '.fifo'
  const deadLetters = sqs.create(`q-dead${ending}`, attributes)
  const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: deadLetters.arn, maxReceiveCount: 1000 })
  const queue = sqs.create(`q${ending}`, { ...attributes, RedrivePolicy })
  const urls = { queueUrl: queue.url, deadLetterQueueUrl: deadLetters.url }
  const logs: string[] = []
  const log = (...line: readonly unknown[]) => void logs.push(JSON.stringify(line))
  const counts = new Map<string, number>()
  const telemetry = { count: (metric: string, n = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + n) }
  const hasQueue = runner === 'Lambda consumer' || runner === 'processOnce'
  let ledgerBusyUntil = 0
  const ledgerClientFor = (process: Process): DynamoDBClient => {
    const client = dynamo.clientFor(process)
    if (slowLedgerMs === undefined) return client
    const send = async (...request: Parameters<DynamoDBClient['send']>) => {
      ledgerBusyUntil = Math.max(ledgerBusyUntil, scheduler.now()) + slowLedgerMs
      await process.clock.sleep(ledgerBusyUntil - scheduler.now())
      return client.send(...request)
    }
    return Object.assign(Object.create(client), { send })
  }
  const optionsOf = (process: Process) => {
    const table = { client: dynamo.clientFor(process), clock: process.clock }
    return {
      name: 'c',
      clock: process.clock,
      handlers: handlers(process),
      ...namesOf?.(process),
      logger: { info: log, warn: log, error: log },
      telemetry,
      ledger: asOnAws(createLedger({ ...table, client: ledgerClientFor(process), tableName: 'ledger' })),
      outbox: createOutbox({ ...table, tableName: 'outbox', region: REGION }),
    }
  }

  const employed = new Set<Process>()
  let restartMs = RESTART_MS
  const employ = (): void => {
    const process = spawn('consumer')
    employed.add(process)
    process.onEnd(() => void scheduler.in(restartMs, employ))
    const table = { client: dynamo.clientFor(process), tableName: 'outbox', source: 'shop', region: REGION }
    const run = runner === 'claimer' ? runClaimLoop : runWorker
    run({ ...optionsOf(process), ...table, ...(signal && { signal }), concurrency, leaseSeconds }).catch((error) =>
      simulator.violation(`${process.name} must keep polling after any fault, but its loop threw ${String(error)}`),
    )
  }
  const consumerOf = (process: Process): Consumer => {
    const parts = { ...optionsOf(process), queue: createSqsQueue({ client: sqs.clientFor(process), ...urls }) }
    if (runner === 'processOnce') return createOnceLoop(parts, onceLease)
    const consumer = createConsumer({ ...parts, retentionSeconds, ...(decode && { decode }) })
    if (!isMapped) return consumer
    return ({ Records }, context) =>
      consumer({ Records: Records.map((one) => ({ ...one, awsRegion: REGION })) }, context)
  }
  if (!hasQueue) for (let n = 0; n < workers; n += 1) scheduler.in(n * 7, employ)
  else
    consume(simulator, {
      queue,
      consumerOf,
      functionMs,
      canExit,
      longPolls,
      batch: () => batch,
      atOnce: () => (isStalled?.() ? 0 : atOnce),
    })

  /**
   * Advances virtual time until `holds` returns true or an invariant is violated, for at most `ms`. Returns `holds()`.
   */
  const until = async (holds: () => boolean, ms: number): Promise<boolean> => {
    await scheduler.run(() => holds() || simulator.violations.length > 0, scheduler.now() + ms)
    return holds()
  }
  const pass = (ms: number) => until(() => false, ms)
  const systemOf = (process: Process): OutboxSystem => ({
    dynamo: dynamo.clientFor(process),
    sqs: sqs.clientFor(process),
    clock: process.clock,
    outboxTable: 'outbox',
    consumers: [{ name: 'c', ledgerTable: 'ledger', ...urls }],
    workerSources: ['shop'],
  })
  /** The writes that handlers have committed with `count`, in order. Each has the form `<handler> <event name>`. */
  const effects: string[] = []
  simulator.data.onChange(({ after }) => void effects.push(after?.pk?.S ?? ''))
  const sequences = new Map<string | undefined, number>()

  return {
    ...simulator,
    queue,
    deadLetters,
    logs,
    counts,
    effects,
    until,
    pass,
    systemOf,
    /** Starts one more worker. */
    employ,
    /** Returns the ledger rows, without the ledger's other items such as stored messages and holds. */
    rows: () => simulator.ledger.items().flatMap((item) => rowOf(item) ?? []),
    /**
     * Puts an event directly into the outbox table, and into the queue if the runner reads one. The events of group `g`
     * are named `g1`, `g2` and so on. Those without a group are named `k1`, `k2` and so on.
     */
    write: (group?: string, { type = 't', data = null as unknown } = {}) => {
      const sequence = (sequences.get(group) ?? 0) + 1
      sequences.set(group, sequence)
      const names = group === undefined ? { source: 'shop', key: `k${sequence}` } : { source: 'shop', group, sequence }
      const [id, key, body, created] = [eventId(names), rowKey(names), bodyFor(names, { type, data }), scheduler.now()]
      const image = row(key, { body, type, shard: workerShard(key), created, due: created, region: REGION })
      simulator.outbox.put((hasQueue ? relayedRow(image) : image) as never)
      const MessageGroupId = group === undefined ? id : `shop/${group}`
      const order = isStandard ? {} : { MessageGroupId, MessageDeduplicationId: id }
      if (hasQueue) void sqs.put(queue.name, { Id: '0', MessageBody: body, ...order })
      return { id, key, names, group, sequence, name: nameOf(names) }
    },
    /** Receives up to ten messages repeatedly without handling them, until one has a receive count of `count`. */
    useUpReceives: async (count: number): Promise<void> => {
      const receive = (): number => Math.max(0, ...queue.receive(10, 0).map(({ receiveCount }) => receiveCount))
      let receives = receive()
      for (let waited = 0; receives === 0 && waited < MINUTE; waited += 50) receives = await pass(50).then(receive)
      while (receives > 0 && receives < count) receives = receive()
    },
    /** Runs an operator's command in a new process, and advances virtual time until it returns. */
    operate: async <Result>(command: (system: OutboxSystem) => Promise<Result>): Promise<Result> => {
      const result = Promise.withResolvers<Result>()
      let isOver = false
      void Promise.allSettled([result.promise]).then(() => (isOver = true))
      scheduler.in(0, () => result.resolve(command(systemOf(spawn('operator')))))
      if (await until(() => isOver, 30 * MINUTE)) return result.promise
      throw new Error(
        `the command did not return before a violation or the 30-minute limit: ${simulator.violations.join('; ')}`,
      )
    },
    /**
     * Kills the workers, and restarts them after `ms`. Also deletes the ledger items whose TTL has passed by then, and
     * empties the DLQ if `ms` exceeds its retention period.
     */
    restart: async (ms = RESTART_MS): Promise<void> => {
      restartMs = ms
      for (const process of employed) process.kill('for a restart')
      restartMs = RESTART_MS
      await pass(ms)
      if (ms > 14 * DAY) deadLetters.purge()
      for (const { pk, sk, expires } of simulator.ledger.items())
        if (Number(expires?.N) * 1000 <= scheduler.now()) simulator.ledger.delete(pk?.S ?? '', sk?.S)
    },
  }
}

/** With a test's clock, a new version would not wait for the other processes, but tell them through shared memory. */
export function asOnAws(ledger: Ledger): Ledger {
  return { ...ledger, watchVersions: (options) => ledger.watchVersions({ ...options, isLocal: false }) }
}

export function nameOf({ key, group, sequence }: Pick<Event, 'key' | 'group' | 'sequence'>): string {
  return key ?? `${group}${sequence}`
}

/** Simulates a handler that blocks the event loop for `ms`. Meanwhile, no timer fires and no response arrives. */
export function blockEventLoop(process: Process, ms: number): Promise<void> {
  process.freeze(process.clock.now() + ms)
  return process.clock.sleep(ms)
}

/** Increments the counter for this handler and event through `ctx.commit`, so that tests can count its commits. */
export function count(handler: string, event: Event, { commit }: HandlerContext, more = {}): Promise<unknown> {
  return commit([increment(`${handler} ${nameOf(event)}`)], more)
}

/** A write that adds 1 to the counter with this name in the table `data`. */
export function increment(name: string) {
  const Update = {
    TableName: 'data',
    Key: { pk: { S: name }, sk: { S: '-' } },
    UpdateExpression: 'ADD n :one',
    ExpressionAttributeValues: { ':one': { N: '1' } },
  }
  return { Update }
}
