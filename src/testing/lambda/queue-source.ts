import type { Clock } from '../../base/clock.ts'
import { omitUndefined } from '../../base/members.ts'
import { createWaker } from '../clocks.ts'
import { LOCAL_REGION, type SqsEvent, type SqsMessageAttribute, type SqsRecord } from '../lambda-events.ts'
import type { LocalQueue } from '../sqs/local-queue.ts'
import type { StoredMessage } from '../sqs/queue-state.ts'
import { md5, systemAttributes } from '../sqs/sqs-actions.ts'
import type { WireAttribute } from '../sqs/sqs-rules.ts'
import type { Source } from '../wait.ts'
import { type FilterPattern, matchesFilter } from './event-filter.ts'
import type { InvokeOutcome, LocalFunction } from './function.ts'
import { failureItems } from './stream-batches.ts'

/**
 * The settings of an event source mapping for a queue, such as `batchSize`, `maxConcurrency` and `filter`. The defaults
 * are those of Lambda.
 * @opaque
 */
export type QueueSettings = {
  /** The maximum number of messages per invocation, 1–10. Default: 10. */
  readonly batchSize?: number
  /**
   * How long to collect messages for a batch, in milliseconds on the test kit's clock. Only for standard queues.
   * Default: 0.
   */
  readonly windowMs?: number
  /**
   * The maximum number of concurrent invocations. Default: 5, which is Lambda's initial concurrency for an SQS queue.
   */
  readonly maxConcurrency?: number
  /** Whether the test kit's `idle` also waits for messages whose `DelaySeconds` have not elapsed yet. Default: true. */
  readonly awaitsDelayed?: boolean
  /**
   * Enables partial batch responses: only the messages that the function lists in `batchItemFailures` are retried.
   * Default: false.
   */
  readonly reportBatchItemFailures?: boolean
  /**
   * Lambda event filter patterns. They are matched against each SQS record, with its body parsed as JSON. A message
   * that matches no pattern is deleted without invoking the function. Default: no filter.
   */
  readonly filter?: FilterPattern | readonly FilterPattern[]
}

/**
 * A function that is connected to a local queue, such as a running consumer. `stop()` disconnects it, and waits for its
 * running invocations.
 * @opaque
 */
export type QueueSource = Source & {
  readonly function: LocalFunction<SqsEvent>
  /** Starts no more invocations, as after a deployment. The running ones go on. */
  readonly retire: () => void
}

type QueueSourceDependencies = {
  readonly clock: Clock
  readonly queue: LocalQueue
  readonly function: LocalFunction<SqsEvent>
  readonly onActivity: () => void
  readonly onFinished?: () => void
}

const THROTTLE_RETRY_MS = 100

/**
 * Emulates a Lambda event source mapping for SQS. A batch can contain several message groups, each in order. A FIFO
 * message group is never in two batches at the same time.
 *
 * Successful messages are deleted. All others are redelivered after their visibility timeout, including after a
 * function error or timeout. A throttled invocation is retried until the visibility timeout expires, without increasing
 * the receive count.
 */
export function createQueueSource(settings: QueueSettings, deps: QueueSourceDependencies): QueueSource {
  const { clock, queue, function: target, onActivity, onFinished } = deps
  const { batchSize = 10, windowMs = 0, maxConcurrency = 5, reportBatchItemFailures = false, filter = [] } = settings
  const patterns = (Array.isArray(filter) ? filter : [filter]) as readonly FilterPattern[]

  const stopped = new AbortController()
  const waker = createWaker(clock, stopped.signal)
  const unsubscribe = queue.onChange(waker.wake)
  const inFlight = new Set<Promise<void>>()
  /** When the loop's current sleep ends. */
  let wakeAt: number | undefined

  const invoke = async (messages: readonly StoredMessage[], event: SqsEvent): Promise<InvokeOutcome> => {
    for (;;) {
      const outcome = await target.invoke(event)
      const deadline = Math.min(...messages.map(({ visibleAt }) => visibleAt))
      if (outcome.status !== 'throttled' || clock.now() + THROTTLE_RETRY_MS >= deadline || stopped.signal.aborted)
        return outcome
      await clock.sleep(THROTTLE_RETRY_MS, stopped.signal).catch(() => {})
    }
  }

  const run = async (messages: readonly StoredMessage[]): Promise<void> => {
    const event = { Records: messages.map((message) => toSqsRecord(message, queue.arn)) }
    // Capture the receipt handles now. A message that is redelivered while the function runs gets a new handle, which
    // this batch must not use.
    const handles = new Map(event.Records.map(({ messageId, receiptHandle }) => [messageId, receiptHandle]))

    const outcome = await invoke(messages, event)
    const response = outcome.status === 'ok' ? outcome.response : undefined
    const done =
      outcome.status === 'ok'
        ? judgeQueueResponse([...handles.keys()], reportBatchItemFailures ? response : undefined)
        : []
    for (const messageId of done) queue.delete(handles.get(messageId) ?? '')
    if (done.length > 0) onFinished?.()
  }

  const takeBatch = (): StoredMessage[] =>
    queue.receive(batchSize).filter((message) => {
      if (matchesFilter(filterView(message, queue.arn), patterns)) return true
      if (message.handle !== undefined) queue.delete(message.handle)
      return false
    })

  const loop = async (): Promise<void> => {
    while (!stopped.signal.aborted) {
      if (windowMs > 0 && queue.depth().visible > 0 && queue.depth().visible < batchSize) {
        wakeAt = clock.now() + windowMs
        await clock.sleep(windowMs, stopped.signal).catch(() => {})
      }

      const since = clock.now()
      for (let room = maxConcurrency - inFlight.size; room > 0; room -= 1) {
        const messages = takeBatch()
        if (messages.length === 0) break
        const running: Promise<void> = run(messages).finally(() => {
          inFlight.delete(running)
          onActivity()
          waker.wake()
        })
        inFlight.add(running)
      }

      wakeAt = inFlight.size < maxConcurrency ? queue.nextVisibleAt(since) : undefined
      await waker.wait(wakeAt)
    }
  }

  const finished = loop()
  const invocations = (): string[] => (inFlight.size === 0 ? [] : [`${inFlight.size} invocations of ${target.name}`])

  const stopPolling = (): void => {
    stopped.abort(new Error('the source was stopped'))
    unsubscribe()
    waker.wake()
  }
  let isRetired = false

  return {
    function: target,
    retire: () => {
      isRetired = true
      stopPolling()
    },
    pending: () => {
      const { visible, invisible, delayed } = queue.depth()
      const left = visible + invisible + (settings.awaitsDelayed === false ? 0 : delayed)
      const batches = invocations()
      return left === 0 || isRetired
        ? batches
        : [...batches, `${left} messages in ${queue.name} (${left - visible} of them hidden)`]
    },
    running: invocations,
    nextDue: () => (stopped.signal.aborted ? undefined : wakeAt),
    catchUp: async () => {},
    stop: async () => {
      stopPolling()
      await finished
      await target.stop()
      await Promise.all(inFlight)
    },
  }
}

function toSqsRecord(message: StoredMessage, arn: string): SqsRecord {
  const attributes = Object.entries(message.attributes).map(([name, value]) => [name, toAttribute(value)] as const)
  return {
    messageId: message.messageId,
    receiptHandle: message.handle ?? '',
    body: message.body,
    attributes: systemAttributes(message) as SqsRecord['attributes'],
    messageAttributes: Object.fromEntries(attributes),
    md5OfBody: md5(message.body),
    eventSource: 'aws:sqs',
    eventSourceARN: arn,
    awsRegion: LOCAL_REGION,
  }
}

function toAttribute({ DataType, StringValue, BinaryValue }: WireAttribute): SqsMessageAttribute {
  return {
    dataType: DataType,
    ...omitUndefined({ stringValue: StringValue, binaryValue: BinaryValue }),
    stringListValues: [],
    binaryListValues: [],
  }
}

function filterView(message: StoredMessage, arn: string): object {
  const record = toSqsRecord(message, arn)
  try {
    return { ...record, body: JSON.parse(record.body) as unknown }
  } catch {
    return record
  }
}

/**
 * Returns the ids of the messages to delete, given the function's partial batch response. As in Lambda, an invalid or
 * unknown `itemIdentifier` fails the whole batch, and an empty response or failure list means that all messages
 * succeeded.
 */
export function judgeQueueResponse(messageIds: readonly string[], response: unknown): string[] {
  const failed = failureItems(response)
  if (failed === undefined || !failed.every((item) => messageIds.includes(item))) return []
  return messageIds.filter((messageId) => !failed.includes(messageId))
}
