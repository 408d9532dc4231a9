import { createPool } from '../base/pool.ts'
import { type ConsumerOutline, deriveRoutes, handledTypes } from '../deployment/declaration.ts'
import {
  compileRoutes,
  type Forwarder,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  type Route,
  type Routing,
} from '../relay/destinations.ts'
import type { GapWatch } from './gap-watch.ts'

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
 * Sends each event by the routes that a deployment would derive. Keeps an event if no consumer takes it, and for each
 * consumer whose types are not known yet. So it still arrives after the code was fixed.
 */
export function createTypeRouter(
  onUnhandled: (notice: string) => void,
  gaps: Pick<GapWatch, 'addUnhandled'>,
): TypeRouter {
  const queues: Publisher[] = []
  const known = new Map<Publisher, { readonly takes: Takes; readonly routing: Routing }>()
  /** By deduplication id, with the queues that may still get it. */
  const kept = new Map<string, { readonly message: OutgoingMessage; readonly open: Set<Publisher> }>()
  const wasKept = new Set<string>()
  /** By deduplication id, the queues that got a message at once. */
  const sent = new Map<string, Set<Publisher>>()
  /** Undefined if the consumer has no route for the message. Empty if it ignores the type. */
  const destinationsOf = (queue: Publisher, message: OutgoingMessage): readonly string[] | undefined => {
    const routing = known.get(queue)?.routing
    // The row of another program may have no type. Then each consumer decides.
    return routing && message.type === undefined ? [queue.name] : routing?.destinationsOf(message)
  }
  const isFor = (queue: Publisher, message: OutgoingMessage): boolean => Boolean(destinationsOf(queue, message)?.length)

  const keep = (message: OutgoingMessage): void => {
    const isTaken = queues.some((queue) => destinationsOf(queue, message) !== undefined)
    const open = new Set(isTaken ? queues.filter((queue) => !known.has(queue)) : queues)
    if (open.size === 0 || kept.has(message.deduplicationId)) return
    kept.set(message.deduplicationId, { message, open })
    wasKept.add(message.deduplicationId)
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
      onUnhandled(
        describeUnhandled(
          message,
          Array.from(known.values(), ({ takes }) => takes),
        ),
      )
      gaps.addUnhandled(message.type ?? '')
    }
  }

  const publish: Publisher['publish'] = async (messages, signal) => {
    const outcomes = new Map<OutgoingMessage, PublishOutcome>()
    for (const queue of queues) {
      const own = messages.filter((message) => isFor(queue, message))
      const answers = own.length === 0 ? [] : await queue.publish(own, signal)
      for (const [n, message] of own.entries()) {
        const answer = answers[n] ?? { status: 'failed', reason: 'NoAnswer' }
        const id = message.deduplicationId
        if (answer.status === 'accepted') sent.set(id, (sent.get(id) ?? new Set<Publisher>()).add(queue))
        else outcomes.set(message, answer)
      }
    }
    messages.forEach(keep)
    report()
    return messages.map((message) => outcomes.get(message) ?? { status: 'accepted' })
  }

  const update = async (queue: Publisher, takes: Takes): Promise<void> => {
    const routes = takes === 'everything' ? [{ to: queue }] : deriveRoutes(takes, queue)
    known.set(queue, { takes, routing: compileRoutes(routes) })
    for (const [id, { message, open }] of kept) {
      if (!open.has(queue) || destinationsOf(queue, message) === undefined) continue
      if (isFor(queue, message) && (await queue.publish([message]))[0]?.status !== 'accepted') return
      open.delete(queue)
      if (open.size === 0) kept.delete(id)
    }
    report()
  }

  // One step at a time, so that a new event cannot overtake a kept one of its group.
  const steps = createPool(1)
  /** One destination, with the limits of a queue. For `verify`, it is itself a destination of each event that it keeps. */
  const forwarderLike = ({ queueUrl: _, ...limits }: Publisher): Forwarder => {
    const forwarder: Forwarder = {
      ...limits,
      name: 'consumers',
      publish: (...request) => steps.run(() => publish(...request)),
      forwardsTo: queues.flatMap(({ queueUrl }) => queueUrl ?? []),
      forwardedTo: ({ deduplicationId: id }) => [...(sent.get(id) ?? []), ...(wasKept.has(id) ? [forwarder] : [])],
    }
    return forwarder
  }
  return {
    add: (queue) => {
      queues.push(queue)
      return (takes) => steps.run(() => update(queue, takes))
    },
    routes: () => queues.slice(0, 1).map((first) => ({ to: forwarderLike(first) })),
    unhandled,
  }
}

function typesOf(takes: Takes): readonly string[] {
  return takes === 'everything' ? [] : (handledTypes(takes) ?? [])
}

function describeUnhandled({ type }: OutgoingMessage, consumers: readonly Takes[]): string {
  const types = [...new Set(consumers.flatMap(typesOf))].sort()
  return `No handler takes the type ${type}. Your handlers take: ${types.join(', ')}.`
}
