import type { ConsumerOutline } from '../consumer/local-report.ts'
import { createPool } from '../pool.ts'
import type { OutgoingMessage, Publisher, PublishOutcome, Route } from '../relay/destinations.ts'

/** What a consumer takes. `everything`: it has a batch loop of its own, so its types are unknown. */
export type Takes = ConsumerOutline | 'everything'

export type TypeRouter = {
  /**
   * Adds the queue of a consumer. Returns the function that says what this consumer takes from now on, and sends it
   * those events that were kept for it.
   */
  readonly add: (queue: Publisher) => (takes: Takes) => Promise<void>
  /** The routes for the relay, once all queues are added. */
  readonly routes: () => readonly Route[]
  /** The events that no consumer has got, the oldest first. */
  readonly unhandled: () => readonly OutgoingMessage[]
}

/**
 * Sends each event to the queues whose consumers handle its type. Keeps an event if no consumer takes it, and for each
 * consumer whose types are not known yet. So it still arrives after the code was fixed.
 */
export function createTypeRouter(onUnhandled: (notice: string) => void): TypeRouter {
  const queues: Publisher[] = []
  const known = new Map<Publisher, Takes>()
  /** By deduplication id, with the queues that may still get it. */
  const kept = new Map<string, { readonly message: OutgoingMessage; readonly open: Set<Publisher> }>()
  const isFor = (queue: Publisher, { type }: OutgoingMessage): boolean => takesType(known.get(queue), type)

  const keep = (message: OutgoingMessage): void => {
    const isTaken = queues.some((queue) => isFor(queue, message))
    const open = new Set(isTaken ? queues.filter((queue) => !known.has(queue)) : queues)
    if (open.size === 0 || kept.has(message.deduplicationId)) return
    kept.set(message.deduplicationId, { message, open })
  }

  /** Only known once all consumers have said what they take. */
  const unhandled = (): readonly OutgoingMessage[] =>
    known.size < queues.length
      ? []
      : [...kept.values()].flatMap(({ message, open }) => (open.size === queues.length ? [message] : []))
  const reported = new WeakSet<OutgoingMessage>()
  const report = (): void => {
    for (const message of unhandled().filter((one) => !reported.has(one))) {
      reported.add(message)
      onUnhandled(describeUnhandled(message, [...known.values()]))
    }
  }

  const publish: Publisher['publish'] = async (messages, signal) => {
    const outcomes = new Map<OutgoingMessage, PublishOutcome>()
    for (const queue of queues) {
      const own = messages.filter((message) => isFor(queue, message))
      const answers = own.length === 0 ? [] : await queue.publish(own, signal)
      for (const [n, message] of own.entries()) {
        const answer = answers[n] ?? { status: 'failed', reason: 'NoAnswer' }
        if (answer.status !== 'accepted') outcomes.set(message, answer)
      }
    }
    messages.forEach(keep)
    report()
    return messages.map((message) => outcomes.get(message) ?? { status: 'accepted' })
  }

  const update = async (queue: Publisher, takes: Takes): Promise<void> => {
    known.set(queue, takes)
    for (const [id, { message, open }] of kept) {
      if (!open.has(queue) || !isFor(queue, message)) continue
      const [answer] = await queue.publish([message])
      if (answer?.status !== 'accepted') return
      open.delete(queue)
      if (open.size === 0) kept.delete(id)
    }
    report()
  }

  // One step at a time, so that a new event cannot overtake a kept one of its group.
  const steps = createPool(1)
  return {
    add: (queue) => {
      queues.push(queue)
      return (takes) => steps.run(() => update(queue, takes))
    },
    // One destination, with the limits of a queue.
    routes: () =>
      queues.slice(0, 1).map(
        (limits): Route => ({
          to: { ...limits, name: 'consumers', publish: (...request) => steps.run(() => publish(...request)) },
        }),
      ),
    unhandled,
  }
}

/** The row of another program may have no type. Then each consumer decides. */
function takesType(takes: Takes | undefined, type: string | undefined): boolean {
  if (takes === undefined) return false
  return takes === 'everything' || type === undefined || takes.ignore.includes(type) || typesOf(takes).includes(type)
}

function typesOf(takes: Takes): readonly string[] {
  return takes === 'everything' ? [] : takes.handlers.flatMap(({ types }) => types)
}

function describeUnhandled({ type }: OutgoingMessage, consumers: readonly Takes[]): string {
  const types = [...new Set(consumers.flatMap(typesOf))].sort()
  return `No handler takes the type ${type}. Your handlers take: ${types.join(', ')}.`
}
