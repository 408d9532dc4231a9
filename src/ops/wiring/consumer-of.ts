import type { LedgerTable } from '../../ledger/format/items.ts'
import { queueName } from '../store/sqs-queues.ts'
import { type ConsumerResources, consumerPart, type OutboxSystem, selectsHandler } from '../system.ts'
import { namesakesOf, runsHandler } from './namesakes.ts'
import type { WiredConsumer } from './wiring.ts'

/** The information used to find a handler's consumer. `name` is `consumer/handler`, or just `consumer`. */
export type HandlerClue = {
  readonly name: string
  readonly ledger?: LedgerTable
  /** The name of the queue that delivered the handler's message. */
  readonly queue?: string
}

/**
 * The result of looking up a handler's consumer. `consumers` lists the matches. With the status `found`, they all share
 * one queue.
 */
export type ConsumerMatch<Consumer> = {
  readonly status: 'found' | 'ambiguous' | 'unknown'
  readonly consumers: readonly Consumer[]
}

/**
 * Finds the consumer that a handler belongs to, among the consumers that use the handler's ledger. It tries these rules
 * in order, and the first with a match wins:
 * 1. The consumer reads the queue that delivered the message.
 * 2. Its name is the `consumer/` prefix of the handler's name.
 * 3. It is the only consumer of the ledger, and the queue is unknown.
 * 4. One of its versions has used that prefix. This needs the versions to be loaded from the ledger.
 *
 * If a match of rules 2 to 4 has namesakes, those that have the handler now take its place.
 */
export function matchConsumer<Consumer extends ConsumerResources | WiredConsumer>(
  all: readonly Consumer[],
  { name, ledger, queue }: HandlerClue,
): ConsumerMatch<Consumer> {
  const sharing = all.filter(({ ledgerTable }) => ledger === undefined || ledgerTable === ledger.tableName)
  const rules: readonly ((one: ConsumerResources | WiredConsumer) => boolean)[] = [
    (one) => queueName(one.queueUrl) === queue,
    (one) => selectsHandler(one.name, name),
    () => ledger !== undefined && queue === undefined && sharing.length === 1,
    (one) => 'manifests' in one && hasOrHadName(one, name),
  ]
  const rule = rules.find((one) => sharing.some(one))
  const matches = sharing.filter(rule ?? (() => false))

  const withHandler = (match: Consumer): readonly Consumer[] => {
    const running = [match, ...namesakesOf(sharing, match)].filter((one) => runsHandler(one, name))
    return running.length > 0 ? running : [match]
  }
  const consumers = rule === rules[0] ? matches : [...new Set(matches.flatMap(withHandler))]

  const queues = new Set(consumers.map(({ queueUrl }) => queueUrl)).size
  if (queues === 0) return { status: 'unknown', consumers }
  return { status: queues === 1 ? 'found' : 'ambiguous', consumers }
}

/** Returns the consumer that a handler belongs to, or the first one if several match. */
export function consumerOf({ consumers }: OutboxSystem, clue: HandlerClue): ConsumerResources | undefined {
  return matchConsumer(consumers, clue).consumers[0]
}

/**
 * Returns every consumer with this name. A consumer can have two names, and either matches: the one in
 * `system.consumers`, and the one in its `createConsumer` call. Use this for operations that must reach all matches,
 * such as a pause.
 */
export function consumersNamed(consumers: readonly WiredConsumer[], name: string): readonly WiredConsumer[] {
  return consumers.filter((one) => selectsHandler(one.name, name) || hasOrHadName(one, name))
}

/**
 * Whether the consumer part of `name` matches the `createConsumer` name of any current or past version of this
 * consumer.
 */
function hasOrHadName({ handlers = [], manifests = [] }: WiredConsumer, name: string): boolean {
  const wanted = consumerPart(name)
  return handlers.some((handler) => selectsHandler(wanted, handler)) || manifests.some((one) => one.name === wanted)
}
