import type { Clock } from '../../base/clock.ts'
import { omitUndefined } from '../../base/options.ts'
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
  /** 1–10. Default: 10. */
  readonly batchSize?: number
  /** How long to collect messages for a batch, in ms of the local clock. Only for standard queues. Default: 0. */
  readonly windowMs?: number
  /** How many invocations can run at the same time. Default: 5, with which Lambda starts. */
  readonly maxConcurrency?: number
  /** Whether `idle` waits for messages whose delay is not over. Default: true. */
  readonly awaitsDelayed?: boolean
  /** Whether the function returns the messages that failed. Default: false. */
  readonly reportBatchItemFailures?: boolean
  /**
   * Patterns for the record, with its body parsed as JSON. Messages that match no pattern are deleted. Default: no
   * filter.
   */
  readonly filter?: FilterPattern | readonly FilterPattern[]
}

/** A running consumer. `stop()` ends it, and waits for its invocations. @opaque */
export type QueueSource = Source & { readonly function: LocalFunction<SqsEvent> }

type QueueSourceDependencies = {
  readonly clock: Clock
  readonly queue: LocalQueue
  readonly function: LocalFunction<SqsEvent>
  readonly onActivity: () => void
}

const THROTTLE_RETRY_MS = 100

/**
 * Passes the messages of a queue to a function, like Lambda. A batch can contain several groups, and several messages
 * of a group in order. A group is never in two batches at the same time.
 *
 * Messages that succeeded are deleted. The others come back after their visibility timeout, also if the function threw
 * an error or timed out. A throttled batch is retried until then. That counts as one receive.
 */
export function createQueueSource(settings: QueueSettings, deps: QueueSourceDependencies): QueueSource {
  const { clock, queue, function: target, onActivity } = deps
  const { batchSize = 10, windowMs = 0, maxConcurrency = 5, reportBatchItemFailures = false, filter = [] } = settings
  const patterns = (Array.isArray(filter) ? filter : [filter]) as readonly FilterPattern[]
  const stopped = new AbortController()
  const waker = createWaker(clock, stopped.signal)
  const unsubscribe = queue.onChange(waker.wake)
  const inFlight = new Set<Promise<void>>()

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
    // A message that comes back while the function runs gets a new handle. This batch must use the old one.
    const handles = new Map(event.Records.map(({ messageId, receiptHandle }) => [messageId, receiptHandle]))
    const outcome = await invoke(messages, event)
    const response = outcome.status === 'ok' ? outcome.response : undefined
    const done =
      outcome.status === 'ok'
        ? judgeQueueResponse([...handles.keys()], reportBatchItemFailures ? response : undefined)
        : []
    for (const messageId of done) queue.delete(handles.get(messageId) ?? '')
  }

  const takeBatch = (): StoredMessage[] =>
    queue.receive(batchSize).filter((message) => {
      if (matchesFilter(filterView(message, queue.arn), patterns)) return true
      if (message.handle !== undefined) queue.delete(message.handle)
      return false
    })

  const loop = async (): Promise<void> => {
    while (!stopped.signal.aborted) {
      if (windowMs > 0 && queue.depth().visible > 0 && queue.depth().visible < batchSize)
        await clock.sleep(windowMs, stopped.signal).catch(() => {})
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
      await waker.wait(inFlight.size < maxConcurrency ? queue.nextVisibleAt(since) : undefined)
    }
  }
  const finished = loop()

  return {
    function: target,
    pending: () => {
      const { visible, invisible, delayed } = queue.depth()
      const left = visible + invisible + (settings.awaitsDelayed === false ? 0 : delayed)
      const batches = inFlight.size === 0 ? [] : [`${inFlight.size} invocations of ${target.name}`]
      return left === 0 ? batches : [...batches, `${left} messages in ${queue.name} (${left - visible} of them hidden)`]
    },
    catchUp: async () => {},
    stop: async () => {
      stopped.abort(new Error('the source was stopped'))
      unsubscribe()
      waker.wake()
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
 * Returns the messages to delete after the function has answered. An invalid or unknown identifier keeps the whole
 * batch. No response, or an empty list, deletes the whole batch.
 */
export function judgeQueueResponse(messageIds: readonly string[], response: unknown): string[] {
  const failed = failureItems(response)
  if (failed === undefined || !failed.every((item) => messageIds.includes(item))) return []
  return messageIds.filter((messageId) => !failed.includes(messageId))
}
