import type { Consumer } from '../../../src/consumer/consumer.ts'
import { EXIT } from '../../../src/consumer/exit.ts'
import type { SqsRecord } from '../../../src/consumer/queue.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import type { StoredMessage } from '../../../src/testing/sqs/queue-state.ts'
import type { Process } from './process.ts'
import { sqsRecord } from './sqs-record.ts'
import type { Stage } from './stage.ts'

const FUNCTION_MS = 30_000
const POLL_MS = 700

export type Mapping = {
  readonly queue: LocalQueue
  /** Default: consumer. */
  readonly role?: Process['role']
  readonly consumerOf: (process: Process) => Consumer
  /** Invocations at once. Default 2. */
  readonly atOnce?: () => number
  /** Messages of a batch. Default 10. */
  readonly batch?: () => number
  /** The timeout of the function. Default 30 s. */
  readonly functionMs?: number | undefined
  /** The longest wait after a poll that got no message. A longer one saves steps while a group is blocked for hours. */
  readonly idlePollMs?: number
  /** False: the consumer cannot end its process, as in a server. */
  readonly canExit?: boolean | undefined
  /** Told of a batch before its process begins. */
  readonly onReceive?: (process: Process, records: readonly SqsRecord[]) => void
  /** Told of a process that has answered, before its messages are deleted. */
  readonly onAnswer?: (process: Process) => void
}

/** A consumer's mapping: it polls as long as its queue holds anything, in several invocations at once, each a process. */
export function consume(stage: Stage, mapping: Mapping): void {
  const { scheduler, spawn, luck, breach } = stage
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
    plan(messages.length === 0 ? mapping.idlePollMs : undefined)
  }
  const plan = (withinMs = POLL_MS): void => {
    const shows = queue.depth().visible > 0 ? scheduler.now() : queue.nextVisibleAt(scheduler.now())
    const at = (shows ?? Number.POSITIVE_INFINITY) + 1 + Math.floor(luck('poll', queue.name, ++polls) * withinMs)
    if (at >= next) return
    next = at
    // One poll at a time: an earlier one takes the place of the one that was planned.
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
    // A process that stands still is replaced, not ended: once it moves again it goes on where it was.
    const cancel = scheduler.in(functionMs, () => (process.isFrozen() ? finish() : process.kill('its time is over')))
    process.onEnd(finish)
    const Records = messages.map((message) => sqsRecord(message, queue.arn))
    onReceive?.(process, Records)
    const context = {
      getRemainingTimeInMillis: () => end - process.clock.now(),
      [Symbol.for(EXIT)]: mapping.canExit === false ? undefined : () => process.kill('it exits'),
    }
    consumerOf(process)({ Records }, context).then(
      ({ batchItemFailures }) => {
        stage.running.delete(process)
        if (ended) return
        onAnswer?.(process)
        const kept = new Set(batchItemFailures.map(({ itemIdentifier }) => itemIdentifier))
        for (const { messageId, receiptHandle } of Records) if (!kept.has(messageId)) queue.delete(receiptHandle)
        finish()
      },
      (error) => breach(`the consumer threw ${String(error)}`),
    )
  }
  queue.onChange(() => plan())
}
