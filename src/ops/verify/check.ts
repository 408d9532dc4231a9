import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import type { Times } from '../wiring/judge.ts'
import { type Recipient, type Recipients, readRecipients } from '../wiring/recipients.ts'
import type { KeptEvent } from './deliveries.ts'
import type { UnaccountedEvent } from './findings.ts'
import { createQueueCheck, type IsBehind, type ReadTrace } from './look-up.ts'

export const AFTER_SECONDS = { min: 0, max: 14 * 86_400, default: 21_600, unit: 'seconds' }

export type CheckOptions = {
  /** How long an event may take before it is looked up, 0 to 14 days. Default: 21600, which is six hours. */
  readonly afterSeconds?: number
  /** Consumers whose events count as `unknown`, by their `name` in the system. Default: none. */
  readonly except?: readonly string[]
}

/** What all steps of one run share. */
export type Check = {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  readonly times: () => Times
  readonly isBehind: IsBehind
  readonly unchecked: Unchecked
}

/** An unaccounted delivery, with all that is needed to repair or accept it. */
export type Loss = {
  readonly found: UnaccountedEvent
  readonly recipient: Recipient
  /** Absent if only a letter has the event. */
  readonly event?: KeptEvent
  /** All rows and letters of the consumer. */
  readonly traces: readonly ReadTrace[]
  /** The same for events that have to stay in order. */
  readonly lane: string
}

/** Reads the manifests and pauses. */
export async function openCheck(system: CheckedSystem, options: CheckOptions): Promise<Check> {
  const { afterSeconds = AFTER_SECONDS.default, except = [] } = options
  const unchecked: Unchecked = new Set()
  const times = (): Times => ({ now: system.clock.now(), afterMs: afterSeconds * 1000 })
  const recipients = await readRecipients(system, except, unchecked)
  return { system, recipients, times, isBehind: createQueueCheck(times, unchecked), unchecked }
}

/** Those of `traces` that belong to one of these handlers. */
export function tracesOf(handlers: readonly string[], traces: readonly ReadTrace[]): readonly ReadTrace[] {
  return traces.filter(({ name }) => handlers.includes(name))
}
