import { isFifo } from '../../base/options.ts'
import { IN_FLIGHT } from '../../deployment/deployed-settings.ts'
import type { Concern, Notice } from '../notice.ts'
import type { QueueDepth } from '../store/sqs-queues.ts'
import { count } from '../words.ts'

const LIMIT = `A message that waits for a retry or a pause counts as in flight, and at ${IN_FLIGHT.limit.toLocaleString('en')} the queue delivers nothing more`

type Queues = { readonly consumers: readonly { readonly name: string; readonly queue: QueueDepth }[] }

export function* aboutFillingQueues({ consumers }: Queues): Generator<Concern> {
  for (const { name, queue } of consumers)
    if (queue.inFlight >= IN_FLIGHT.warning)
      yield { kind: 'filling', text: `${name} has ${count(queue.inFlight, 'message')} in flight. ${LIMIT}` }
}

/** A second limit, with the same number. A long queue that flows is sound, so this is only a note. */
export function* aboutLongQueues({ consumers }: Queues): Generator<Notice> {
  for (const { name, queue } of consumers) {
    const messages = queue.visible + queue.inFlight
    if (isFifo(queue.queueUrl) && messages >= IN_FLIGHT.warning && queue.inFlight < IN_FLIGHT.warning)
      yield {
        kind: 'long-queue',
        text: `The queue of ${name} has ${count(messages, 'message')}. A FIFO queue looks at only its first ${IN_FLIGHT.limit.toLocaleString('en')}, queued or in flight. Later ones wait, also those of other groups and handlers.`,
      }
  }
}

/** A repair cannot tell which of its events are still in the queue, and adds a message for each. */
export function warnBeforeRepair(name: string, { visible, inFlight }: QueueDepth, more: number): string | undefined {
  if (visible + inFlight + more < IN_FLIGHT.warning) return undefined
  return `The repair would add ${count(more, 'message')} to the ${(visible + inFlight).toLocaleString('en')} in the queue of ${name}. ${LIMIT}. If a handler is paused or failing, fix that first.`
}

/** During a pause, the messages that are visible now will be in flight too. */
export function warnBeforePause(name: string, { visible, inFlight }: QueueDepth): string | undefined {
  if (visible + inFlight < IN_FLIGHT.warning) return undefined
  return `The queue of ${name} has ${count(visible + inFlight, 'message')}. ${LIMIT}, also for other handlers.`
}
