import { continuingHandlers } from '../../deployment/declaration.ts'
import { isSharedHold } from '../../ledger/format/items.ts'
import { consumerPart } from '../system.ts'
import type { WiredConsumer } from './wiring.ts'

type Consumers = readonly Pick<WiredConsumer, 'continues' | 'lastRun'>[]

/**
 * Whether a handler says `onDeadLetter: 'continue'`, so that it neither holds a group nor is held. The deployment comes
 * first, because the ledger learns of a change only with the consumer's next message.
 */
export function continues(consumers: Consumers, handler: string): boolean {
  return consumers.some((one) => (one.continues ?? (one.lastRun && continuingHandlers(one.lastRun)))?.includes(handler))
}

/** Whether the hold of `member` can park events of `handler`. A hold that is not shared covers only one name. */
export function covers(
  member: { readonly name: string; readonly hold?: string | undefined },
  handler: string,
): boolean {
  if (member.hold === undefined) return false
  return isSharedHold(member.hold) ? consumerPart(member.name) === consumerPart(handler) : member.name === handler
}
