import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { SQSClient } from '@aws-sdk/client-sqs'
import { type Clock, systemClock } from '../../base/clock.ts'
import { OutboxError } from '../../base/errors.ts'
import { checkOptions, invalidSetting, omitUndefined } from '../../base/options.ts'
import type { Event } from '../../event/event.ts'
import { beginRun, type RelayOptions, wireRelay } from '../../relay/run.ts'
import { sweepTimers } from '../../relay/sweep/sweep-timers.ts'
import { WAITING } from '../../table/row.ts'
import { type SkippingClock, scaledClock, skippingClock, type TimeScale } from '../clocks.ts'
import { type AppTables, tableVariables } from '../dynamodb/app-tables.ts'
import { checkPartiQl } from '../dynamodb/check-partiql.ts'
import { type Engine, startDynamoEngine } from '../dynamodb/dynamo-engine.ts'
import { createOwnTables, deleteTables } from '../dynamodb/own-tables.ts'
import { createGapWatch } from '../gap-watch.ts'
import { type Connections, createConnections } from '../lambda/connect-sources.ts'
import {
  connectionEnvironment,
  connectLocalAws,
  DEAD_LETTER_QUEUE,
  type LocalAwsAddress,
} from '../lambda/connection.ts'
import { describeFailure } from '../lambda/function.ts'
import { createEmptyProfile } from '../profiles.ts'
import { withRealTimers } from '../real-time.ts'
import { createQueue, type LocalQueue, type LocalQueueInfo, type LocalQueueOptions } from '../sqs/local-queue.ts'
import { type SqsServer, startSqsServer } from '../sqs/sqs-server.ts'
import { type Source, type WaitOptions, waitFor, waitUntilIdle } from '../wait.ts'
import { describeFailingHandlers } from './failing-handlers.ts'
import { createStarters, readDues, type Starters } from './start-parts.ts'
import { readWrittenEvents } from './written-events.ts'

export type LocalAwsOptions = {
  /**
   * Your own tables, with the names of their keys: `{ shop: ['pk'], prices: ['item', 'version:N'] }`. `:N` marks a number.
   * With indexes: `{ orders: { keys: ['id'], indexes: { byCustomer: ['customer'] } } }`, and `localIndexes` in the same
   * way. `env` has their names, such as `SHOP_TABLE`.
   */
  readonly tables?: AppTables
  /**
   * How many times faster than real time the clock runs. Default: 1. Use at most 30. Timeouts become shorter too: the
   * relay waits 5 s of this clock for DynamoDB and SQS, and a slow machine needs some real time to answer.
   */
  readonly speed?: number
  /**
   * The endpoint of a running DynamoDB. Default: `DYNAMODB_ENDPOINT`, or else `dynoxide`. `''` always uses `dynoxide`.
   */
  readonly dynamoEndpoint?: string
  /** Called for every invocation that failed, with the function's name. Default: prints one line on standard error. */
  readonly onFunctionError?: (functionName: string, error: unknown) => void
}

export type LocalAws = AsyncDisposable &
  Connections &
  Starters & {
    readonly address: LocalAwsAddress
    readonly dynamo: DynamoDBClient
    readonly sqs: SQSClient
    readonly outboxTable: string
    readonly ledgerTable: string
    /** The local time. Pass it to everything that has the option `clock`. */
    readonly clock: Clock
    /**
     * The environment for code that creates its own clients, or calls `createOutbox()` or `createConsumer()` without
     * them. Add it to `process.env` before that code runs. Other processes can also connect with `connectLocalAws`.
     */
    readonly env: Readonly<Record<string, string>>
    readonly createQueue: (name: string, options?: LocalQueueOptions) => Promise<LocalQueueInfo>
    /** Finds a queue by its URL or name, for example to read its depth. */
    readonly queue: (urlOrName: string) => LocalQueue
    /**
     * All events that were written to the outbox table so far, the oldest first, as a handler would get them. It includes
     * scheduled events, also canceled ones. It needs no relay and no consumer.
     */
    readonly events: () => Promise<readonly Event[]>
    /** While true, SQS answers every request with 503, and consumers get no messages. */
    readonly setSqsOutage: (down: boolean) => void
    /**
     * Resolves when everything is done: the streams are read, connected queues are empty, no function is running and,
     * after `startRelay`, no row is pending. Does not wait for the next run of a schedule. Throws `TIMED_OUT` after the
     * timeout, and says what is left, and which handler fails with which error.
     */
    readonly idle: (options?: WaitOptions) => Promise<void>
    /**
     * For events with `deliverAt`. Waits like `idle`, moves the clock to the next such event, sends it, and waits until
     * it is handled. Returns false if there is none. First call `deliverTo`, or `startRelay` with `queue` or `routes`. The
     * clocks of other processes do not move.
     */
    readonly skipToNextEvent: (options?: WaitOptions) => Promise<boolean>
    readonly stop: () => Promise<void>
  }

const OPTIONS = {
  tables: true,
  speed: true,
  dynamoEndpoint: true,
  onFunctionError: true,
} satisfies Record<keyof LocalAwsOptions, true>

/**
 * Starts DynamoDB and SQS on free ports of 127.0.0.1, and creates an outbox table and a ledger table. Call `stop` at
 * the end, or use `await using` (Node 24). You can start several at the same time. Throws `ENGINE_MISSING` if no
 * DynamoDB engine is installed.
 */
export async function startLocalAws(options: LocalAwsOptions = {}): Promise<LocalAws> {
  checkOptions('startLocalAws', options, OPTIONS)
  const scale = { speed: options.speed ?? 1, origin: systemClock.now() }
  const clock = skippingClock(withRealTimers(scaledClock(scale), scale.speed))
  const engine = await startDynamoEngine(options.dynamoEndpoint)
  let sqsServer: SqsServer | undefined
  try {
    sqsServer = await startSqsServer(clock)
    return await assemble({ options, scale, clock, engine, sqsServer })
  } catch (error) {
    await Promise.all([sqsServer?.stop(), engine.stop()])
    throw error
  }
}

type Parts = {
  readonly options: LocalAwsOptions
  readonly scale: TimeScale
  readonly clock: SkippingClock
  readonly engine: Engine
  readonly sqsServer: SqsServer
}

async function assemble({ options, scale, clock, engine, sqsServer }: Parts): Promise<LocalAws> {
  const suffix = systemClock.id().slice(0, 8)
  const tables = { outboxTable: `outbox-${suffix}`, ledgerTable: `ledger-${suffix}` }
  const endpoints = { dynamoEndpoint: engine.endpoint, sqsEndpoint: sqsServer.endpoint }
  const connection = { ...connectLocalAws({ ...endpoints, ...tables, scale }), clock }
  const { address, dynamo, sqs } = connection
  const { tables: appTables = {} } = options
  const setting = options.dynamoEndpoint === undefined ? 'DYNAMODB_ENDPOINT' : 'dynamoEndpoint'
  await createQueue(sqs, DEAD_LETTER_QUEUE)
  const ownTables = await createOwnTables(dynamo, { ...tables, appTables, setting })

  // Only a warning, because tests of a producer work without PartiQL.
  const lack = engine.external ? await checkPartiQl(dynamo, tables.ledgerTable) : undefined
  if (lack !== undefined) console.warn(lack)

  const sources: Source[] = []
  let activity = 0
  let stopped: Promise<void> | undefined

  const queue = (urlOrName: string): LocalQueue => {
    const found = sqsServer.queues.find(urlOrName)
    if (found === undefined) throw invalidSetting('queue', `must exist, but there is no queue ${urlOrName}`)
    return found
  }
  const keep = <Kind extends Source>(source: Kind): Kind => {
    sources.push(source)
    return source
  }
  const gaps = createGapWatch('kit', (line) => console.warn(line))
  const connections = createConnections({
    connection,
    findQueue: queue,
    onActivity: () => {
      activity += 1
    },
    onError: options.onFunctionError ?? reportFailure,
    reporter: gaps.reporter,
    keep,
  })
  let advice: readonly string[] = []
  const explain = async () =>
    lack === undefined
      ? [...(await describeFailingHandlers({ client: dynamo, tableName: tables.ledgerTable, clock })), ...advice]
      : [lack]
  const idle = (wait?: WaitOptions): Promise<void> =>
    waitUntilIdle({ sources: () => sources, activity: () => activity, explain }, wait)
  let relay: RelayOptions | undefined
  const skipToNextEvent = async (wait?: WaitOptions): Promise<boolean> => {
    await idle(wait)
    const nextDue = async (): Promise<number> => Math.min(...(await readDues(dynamo, tables.outboxTable, WAITING)))
    const next = await nextDue()
    if (next === Number.POSITIVE_INFINITY) return false
    if (relay === undefined) throw new OutboxError('INVALID_USE', NEEDS_RELAY)
    const deps = await wireRelay('startRelay', relay)()
    clock.skipTo(next)
    const isSent = async (): Promise<boolean> => {
      const run = { ...beginRun(deps, SENDING_MS * scale.speed), end: next }
      return (await sweepTimers(run)).unread === 0 && (await nextDue()) > next
    }
    await waitFor(isSent, {
      ...omitUndefined({ timeoutMs: wait?.timeoutMs }),
      describe: () => 'the next event to be sent',
    })
    await idle(wait)
    return true
  }
  const profile = createEmptyProfile()
  const stop = async (): Promise<void> => {
    profile.remove()
    await Promise.all(sources.splice(0).map((source) => source.stop()))
    if (engine.external) await deleteTables(dynamo, ownTables)
    connection.close()
    await Promise.all([sqsServer.stop(), engine.stop()])
  }
  const stopOnce = (): Promise<void> => {
    stopped ??= stop()
    return stopped
  }

  return {
    address,
    dynamo,
    sqs,
    ...tables,
    clock,
    // A table of the app may be called `ledger`: LEDGER_TABLE is still the table of this package, as in AWS.
    env: { ...tableVariables(appTables), ...connectionEnvironment(address), ...profile.env },
    ...connections,
    ...createStarters(connection, {
      ...connections,
      keep,
      lack,
      gaps,
      hasSkipped: clock.hasSkipped,
      onRelay: (options) => {
        relay = options
      },
      onFunction: () => {
        if (scale.speed !== 1) advice = [OWN_CLOCK]
      },
    }),
    createQueue: (name, settings) => createQueue(sqs, name, settings),
    queue,
    events: () => readWrittenEvents(connection),
    setSqsOutage: sqsServer.setOutage,
    idle,
    skipToNextEvent,
    stop: stopOnce,
    [Symbol.asyncDispose]: stopOnce,
  }
}

/** Real milliseconds: enough on a slow machine. */
const SENDING_MS = 60_000

const NEEDS_RELAY =
  'skipToNextEvent needs to know where the relay sends events. First call deliverTo, or startRelay with queue or routes.'

const OWN_CLOCK =
  'speed does not apply to a function of createConsumer without `clock: aws.clock`. Pass its options instead: aws.deliverTo({ name, handlers }).'

function reportFailure(functionName: string, error: unknown): void {
  console.error(`${functionName}: ${describeFailure({ status: 'error', error })}`)
}
