import type { Lane, Plan, Write } from './plan.ts'

export type Name = 'main' | 'renamed'

/** An event, with the model's own record of what has happened to it. */
export type Written = Write & {
  readonly id: string
  readonly name: string
  /** How often each handler has begun the event's last page. */
  readonly troubles: Record<Lane, number>
  /** The handlers for which an operator has given the event up. */
  readonly closed: Set<Lane>
  /** The old names under which an operator has discarded a leftover retry. The new name still owes the event. */
  readonly discardedUnder: Set<string>
  /** Whether a message for all handlers was in the queue, or a dead letter of `c/-`, during a rename. */
  spansRename: boolean
}

/** What is deployed, and which events were written. */
export type Facts = {
  readonly plan: Plan
  readonly deployed: { name: Name; renamedAt: number; isDecodeBroken: boolean }
  readonly events: Written[]
  readonly eventNamed: (name: string) => Written
}
