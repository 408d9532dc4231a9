import type { LedgerTable } from '../../ledger/items.ts'
import { queueName } from '../store/sqs-queues.ts'
import { type ConsumerResources, covers, type OutboxSystem } from '../system.ts'
import { consumerPart } from './handler-names.ts'
import type { WiredConsumer } from './wiring.ts'

/** What is known of a handler. `name` can also be only its consumer's part. */
export type HandlerClue = {
  readonly name: string
  readonly ledger?: LedgerTable
  /** The name of the queue that its message came from. */
  readonly queue?: string
}

/** `consumers`: those that fit. If it is `found`, they all have one queue. */
export type ConsumerMatch<Consumer> = {
  readonly status: 'found' | 'ambiguous' | 'unknown'
  readonly consumers: readonly Consumer[]
}

/**
 * The one look-up of a handler's consumer, among those of its ledger. The first rule that any consumer fits decides. The
 * last one applies only if their manifests were read.
 */
export function matchConsumer<Consumer extends ConsumerResources | WiredConsumer>(
  all: readonly Consumer[],
  { name, ledger, queue }: HandlerClue,
): ConsumerMatch<Consumer> {
  const sharing = all.filter(({ ledgerTable }) => ledger === undefined || ledgerTable === ledger.tableName)
  const rules: readonly ((one: ConsumerResources | WiredConsumer) => boolean)[] = [
    (one) => queueName(one.queueUrl) === queue,
    (one) => covers(one.name, name),
    () => ledger !== undefined && queue === undefined && sharing.length === 1,
    (one) => 'manifests' in one && hasOrHadName(one, name),
  ]
  const consumers = sharing.filter(rules.find((rule) => sharing.some(rule)) ?? (() => false))
  const queues = new Set(consumers.map(({ queueUrl }) => queueUrl)).size
  return { status: queues === 0 ? 'unknown' : queues === 1 ? 'found' : 'ambiguous', consumers }
}

/** The first consumer of the system that fits. */
export function consumerOf({ consumers }: OutboxSystem, clue: HandlerClue): ConsumerResources | undefined {
  return matchConsumer(consumers, clue).consumers[0]
}

/** Each consumer that has this name in the system or in its code. For what must reach all of them, such as a pause. */
export function consumersNamed(consumers: readonly WiredConsumer[], name: string): readonly WiredConsumer[] {
  return consumers.filter((one) => covers(one.name, name) || hasOrHadName(one, name))
}

/** Whether the consumer has, or had, the name in `createConsumer` with which `name` begins. */
function hasOrHadName({ handlers = [], manifests = [] }: WiredConsumer, name: string): boolean {
  const wanted = consumerPart(name)
  return handlers.some((handler) => covers(wanted, handler)) || manifests.some((one) => one.name === wanted)
}
