import { checkOptions, invalidSetting } from '../../base/options.ts'
import type { Reporter } from '../../handler/task/local-report.ts'
import { type LambdaHandler, LOCAL_REGION, type SqsEvent, type StreamEvent } from '../lambda-events.ts'
import type { LocalQueue, LocalQueueInfo } from '../sqs/local-queue.ts'
import type { Source } from '../wait.ts'
import { connectionEnvironment, type LocalAwsConnection, streamArnOf } from './connection.ts'
import { checkFilter, type FilterPattern } from './event-filter.ts'
import { createFunction, type FunctionOptions, inProcess, type LocalFunction, type Runner } from './function.ts'
import type { ProcessFunction } from './process-function.ts'
import { createQueueSource, type QueueSettings, type QueueSource } from './queue-source.ts'
import { createSchedule, type Schedule, type ScheduledEvent } from './schedule.ts'
import type { StreamSettings } from './stream-batches.ts'
import { createStreamSource, openStream, type StreamSource } from './stream-source.ts'
import { watchResponse } from './watch-response.ts'

/** A Lambda handler, `async (event, context) => …`, or the result of `processFunction`. @opaque */
export type FunctionCode<Event> = LambdaHandler<Event> | ProcessFunction

export type StreamConnection = StreamSettings &
  FunctionOptions & { readonly handler: FunctionCode<StreamEvent>; readonly table?: string }
export type QueueConnection = QueueSettings &
  FunctionOptions & { readonly handler: FunctionCode<SqsEvent>; readonly queue: string | LocalQueueInfo }
export type ScheduleConnection = FunctionOptions & {
  readonly handler: FunctionCode<ScheduledEvent>
  readonly everyMs: number
}

export type Connections = {
  /** Connects a function to the stream of a table, by default the outbox table. @hidden */
  readonly connectStream: (connection: StreamConnection) => Promise<StreamSource>
  /** Connects a function to a queue. @hidden */
  readonly connectQueue: (connection: QueueConnection) => QueueSource
  /** Invokes a function at a fixed interval. @hidden */
  readonly schedule: (connection: ScheduleConnection) => Schedule
}

/** An internal setting of a function: a callback for each time that a consumer in it reports its handlers. */
export const ON_OUTLINE = Symbol('on outline')
export type Watched = { readonly [ON_OUTLINE]?: () => void }

const FUNCTION = {
  name: true,
  timeoutMs: true,
  concurrency: true,
  handler: true,
} satisfies Record<keyof FunctionOptions | 'handler', true>
export const STREAM_CONNECTION = {
  batchSize: true,
  windowMs: true,
  filter: true,
  parallelization: true,
  maxRetries: true,
  maxAgeMs: true,
  bisect: true,
  reportBatchItemFailures: true,
  startingPosition: true,
  onFailure: true,
  faults: true,
  ...FUNCTION,
  table: true,
} satisfies Record<keyof StreamConnection, true>
export const QUEUE_CONNECTION = {
  batchSize: true,
  windowMs: true,
  maxConcurrency: true,
  awaitsDelayed: true,
  reportBatchItemFailures: true,
  filter: true,
  ...FUNCTION,
  queue: true,
} satisfies Record<keyof QueueConnection, true>
const SCHEDULE = { ...FUNCTION, everyMs: true } satisfies Record<keyof ScheduleConnection, true>

type ConnectDependencies = {
  readonly connection: LocalAwsConnection
  readonly findQueue: (urlOrName: string) => LocalQueue
  readonly onActivity: () => void
  /** Called when a function has finished messages of a queue. */
  readonly onFinished: () => void
  readonly onError: (functionName: string, error: unknown) => void
  /** Creates the callback through which one consumer function reports its handlers and commits. */
  readonly reporter: () => Reporter
  /**
   * Registers an event source (a stream, queue or schedule) with the test kit, so that `aws.idle()` waits for it and
   * `aws.stop()` stops it.
   */
  readonly keep: <Kind extends Source>(source: Kind) => Kind
}

export function createConnections({
  connection,
  findQueue,
  onActivity,
  onFinished,
  onError,
  reporter,
  keep,
}: ConnectDependencies): Connections {
  const { dynamo, clock, address } = connection
  const { scale } = address

  const build = <Event>(
    settings: FunctionOptions & Watched & { readonly handler: FunctionCode<Event> },
  ): LocalFunction<Event> => {
    const toKit = reporter()
    const report: Reporter = (said) => {
      if ('outline' in said) settings[ON_OUTLINE]?.()
      toKit(said)
    }
    return createFunction(settings, { clock, runner: runnerOf(settings.handler, connection), onError, report })
  }

  return {
    connectStream: async (given) => {
      const settings = checkOptions('connectStream', given, STREAM_CONNECTION)
      checkFilters(settings.filter)

      const { table = connection.outboxTable, startingPosition = 'TRIM_HORIZON' } = settings
      const streamArn = await streamArnOf(dynamo, table)
      if (streamArn === undefined) throw invalidSetting('table', `${table} must have a stream`)

      const reader = await openStream({ endpoint: address.dynamoEndpoint, streamArn, startingPosition })
      return keep(
        createStreamSource(settings, {
          clock,
          speed: scale.speed,
          streamArn: inLocalRegion(streamArn),
          reader,
          function: build(settings),
          onActivity,
        }),
      )
    },
    connectQueue: (given) => {
      const settings = checkOptions('connectQueue', given, QUEUE_CONNECTION)
      checkFilters(settings.filter)

      const target = findQueue(typeof settings.queue === 'string' ? settings.queue : settings.queue.url)
      const built = build(settings)
      if (built.timeoutMs > target.visibilityMs())
        throw invalidSetting(
          'timeoutMs',
          `must be at most the visibility timeout of the queue, ${target.visibilityMs()} ms`,
        )

      return keep(createQueueSource(settings, { clock, queue: target, function: built, onActivity, onFinished }))
    },
    schedule: (given) => {
      const settings = checkOptions('schedule', given, SCHEDULE)
      return keep(createSchedule(settings.everyMs, { clock, function: build(settings), onActivity }))
    },
  }
}

export function runnerOf<Event>(
  code: FunctionCode<Event>,
  { address, clock }: Pick<LocalAwsConnection, 'address' | 'clock'>,
): Runner<Event> {
  const runner: Runner<Event> =
    typeof code === 'function'
      ? inProcess(code, clock)
      : code.createRunner(address.scale, connectionEnvironment(address))
  return { prepare: async () => watchResponse(await runner.prepare()), stop: () => runner.stop() }
}

function checkFilters(filter: FilterPattern | readonly FilterPattern[] | undefined): void {
  for (const pattern of (Array.isArray(filter) ? filter : [filter ?? {}]) as readonly FilterPattern[])
    checkFilter(pattern)
}

/**
 * Replaces the Region in a stream ARN with `LOCAL_REGION`, because DynamoDB emulators put their own name in that field.
 */
function inLocalRegion(arn: string): string {
  return arn.split(':').with(3, LOCAL_REGION).join(':')
}
