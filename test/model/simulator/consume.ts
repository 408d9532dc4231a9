import type { Consumer } from '../../../src/consumer/consumer.ts'
import { EXIT_HOOK_KEY } from '../../../src/consumer/exit.ts'
import type { SqsRecord } from '../../../src/consumer/queue.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import type { StoredMessage } from '../../../src/testing/sqs/queue-state.ts'
import type { Process } from './process.ts'
import type { Simulator } from './simulator.ts'
import { sqsRecord } from './sqs-record.ts'

const FUNCTION_MS = 30_000
const POLL_MS = 700
/** The reason with which a process is killed at the end of its function's timeout. */
export const LAMBDA_TIMEOUT = 'the Lambda function timed out'

export type Mapping = {
  readonly queue: LocalQueue
  /** The role of the processes that the mapping starts. Default: `consumer`. */
  readonly role?: Process['role']
  readonly consumerOf: (process: Process) => Consumer
  /** The maximum number of concurrent invocations. Default: 2. */
  readonly atOnce?: () => number
  /** The maximum number of messages in a batch. Default: 10. */
  readonly batch?: () => number
  /** The timeout of the Lambda function. Default: 30 seconds. */
  readonly functionMs?: number | undefined
  /** The longest wait after an empty poll. Raise it to speed up a test in which a group is blocked for hours. */
  readonly idlePollMs?: number
  /** After an empty poll, waits until the queue changes or a message becomes visible. Days then pass at no cost. */
  readonly longPolls?: boolean | undefined
  /** If false, the consumer is not allowed to exit its process, as when it runs in a server. */
  readonly canExit?: boolean | undefined
  /** Called with each batch, before the function is invoked. */
  readonly onReceive?: (process: Process, records: readonly SqsRecord[]) => void
  /** Called when the function has returned, before the mapping deletes the successful messages. */
  readonly onAnswer?: (process: Process) => void
}

/**
 * Simulates a Lambda event source mapping for SQS. It polls while the queue has messages, and passes each batch to a
 * new process.
 */
export function consume(simulator: Simulator, mapping: Mapping): void {
  const { scheduler, spawn, randomAt, violation } = simulator
  const {
    queue,
    consumerOf,
    atOnce = () => 2,
    batch = () => 10,
    onReceive,
    onAnswer,
    functionMs = FUNCTION_MS,
  } = mapping
  let running = 0
  let polls = 0
  let next = Number.POSITIVE_INFINITY
  let cancelPoll = (): void => {}

  const poll = (): void => {
    next = Number.POSITIVE_INFINITY
    const messages = running < atOnce() ? queue.receive(batch()) : []
    if (messages.length > 0) invoke(messages)
    if (messages.length > 0) plan()
    else plan(mapping.idlePollMs, mapping.longPolls)
  }
  const plan = (withinMs = POLL_MS, waitsForChange = false): void => {
    const shows = queue.depth().visible > 0 && !waitsForChange ? scheduler.now() : queue.nextVisibleAt(scheduler.now())
    const at = (shows ?? Number.POSITIVE_INFINITY) + 1 + Math.floor(randomAt('poll', queue.name, ++polls) * withinMs)
    if (at >= next) return
    next = at
    // Only one poll is scheduled at a time, so this earlier poll replaces the later one.
    cancelPoll()
    cancelPoll = scheduler.at(at, poll)
  }
  const invoke = (messages: readonly StoredMessage[]): void => {
    running += 1
    const process = spawn(mapping.role ?? 'consumer')
    const end = process.clock.now() + functionMs
    let ended = false
    const finish = (): void => {
      if (ended) return
      ended = true
      running -= 1
      cancel()
      plan()
    }
    // The timeout kills the process, unless it is frozen. A frozen process only stops counting as an invocation, so
    // that it can resume later and race with its successor.
    const cancel = scheduler.in(functionMs, () => (process.isFrozen() ? finish() : process.kill(LAMBDA_TIMEOUT)))
    process.onEnd(finish)
    const Records = messages.map((message) => sqsRecord(message, queue.arn))
    onReceive?.(process, Records)
    const context = {
      getRemainingTimeInMillis: () => end - process.clock.now(),
      [Symbol.for(EXIT_HOOK_KEY)]:
        mapping.canExit === false ? undefined : () => process.kill('the consumer exited its process'),
    }
    consumerOf(process)({ Records }, context).then(
      ({ batchItemFailures }) => {
        simulator.running.delete(process)
        if (ended) return
        onAnswer?.(process)
        const kept = new Set(batchItemFailures.map(({ itemIdentifier }) => itemIdentifier))
        for (const { messageId, receiptHandle } of Records) if (!kept.has(messageId)) queue.delete(receiptHandle)
        finish()
      },
      (error) => violation(`the function must report failed messages in its response, but it threw ${String(error)}`),
    )
  }
  queue.onChange(() => plan())
}
