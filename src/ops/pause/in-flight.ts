import { isFifo } from '../../base/queue-urls.ts'
import { pluralize } from '../../base/words.ts'
import { IN_FLIGHT } from '../../deployment/deployed-settings.ts'
import type { Concern, Notice } from '../notice.ts'
import type { QueueDepth } from '../store/sqs-queues.ts'

const LIMIT = `A message that waits for a retry or a pause counts as in flight, and at ${IN_FLIGHT.limit.toLocaleString('en')} the queue delivers nothing more`

type Queues = { readonly consumers: readonly { readonly name: string; readonly queue: QueueDepth }[] }

export function* inFlightConcerns({ consumers }: Queues): Generator<Concern> {
  for (const { name, queue } of consumers)
    if (queue.inFlight >= IN_FLIGHT.warning)
      yield { kind: 'filling', text: `${name} has ${pluralize(queue.inFlight, 'message')} in flight. ${LIMIT}` }
}

/**
 * Yields a notice for each very long FIFO queue, because SQS looks at only the first 120,000 messages when it picks the
 * next to deliver. It does not count as a problem: a long queue is healthy while it is draining.
 */
export function* longQueueNotices({ consumers }: Queues): Generator<Notice> {
  for (const { name, queue } of consumers) {
    const messages = queue.visible + queue.inFlight
    if (isFifo(queue.queueUrl) && messages >= IN_FLIGHT.warning && queue.inFlight < IN_FLIGHT.warning)
      yield {
        kind: 'long-queue',
        text: `The queue of ${name} has ${pluralize(messages, 'message')}. A FIFO queue looks at only its first ${IN_FLIGHT.limit.toLocaleString('en')}, queued or in flight. Later ones wait, also those of other groups and handlers.`,
      }
  }
}

/**
 * Warns if `verify --repair` would bring the queue close to the SQS in-flight limit by sending `more` events. The
 * repair cannot tell which missing events are merely still queued, so it sends them all.
 */
export function warnBeforeRepair(name: string, { visible, inFlight }: QueueDepth, more: number): string | undefined {
  if (visible + inFlight + more < IN_FLIGHT.warning) return undefined
  return `The repair would add ${pluralize(more, 'message')} to the ${(visible + inFlight).toLocaleString('en')} in the queue of ${name}. ${LIMIT}. If a handler is paused or failing, fix that first.`
}

/**
 * Warns if a pause would bring the queue close to the SQS in-flight limit. Visible messages count too, because they
 * will wait in flight during the pause.
 */
export function warnBeforePause(name: string, { visible, inFlight }: QueueDepth): string | undefined {
  if (visible + inFlight < IN_FLIGHT.warning) return undefined
  return `The queue of ${name} has ${pluralize(visible + inFlight, 'message')}. ${LIMIT}, also for other handlers.`
}
