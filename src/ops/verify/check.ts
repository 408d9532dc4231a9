import type { EventNames } from '../../ledger/ledger-row.ts'
import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { OVERDUE_MS, type Times } from '../wiring/classify-delivery.ts'
import { deniedAmong, deniedText, type Recipient, readRecipients } from '../wiring/recipients.ts'
import type { KeptEvent, Scope } from './deliveries.ts'
import type { UnaccountedEvent } from './findings.ts'
import { type ConsistentRecord, createQueueCheck, type IsBehind } from './look-up.ts'

export const AFTER_SECONDS = { min: 0, max: 14 * 86_400, default: OVERDUE_MS / 1000, unit: 'seconds' }

export type CheckOptions = {
  /** How long an event may take before it is looked up, 0 to 14 days. Default: 21600, which is six hours. */
  readonly afterSeconds?: number
  /** Consumers whose events count as `unknown`, by their `name` in the system. Default: none. */
  readonly except?: readonly string[]
}

/** What all steps of one run share. */
export type Check = Scope & {
  readonly times: () => Times
  readonly isBehind: IsBehind
  readonly unchecked: Unchecked
}

/** A delivery that a handler still owes, with all that is needed to repair or accept it. */
export type Loss = {
  readonly found: UnaccountedEvent
  /** It may wait for a known reason, so it is not reported. That is a guess, and a repair sends it too. */
  readonly isExcused: boolean
  readonly recipient: Recipient
  /** Absent if only a letter has the event. */
  readonly event?: KeptEvent
  /** Absent if its message is no event. */
  readonly names: Pick<EventNames, 'source' | 'type' | 'group' | 'sequence'> | undefined
  /** All rows and letters of the consumer. */
  readonly traces: readonly ConsistentRecord[]
  /** The same for events that have to stay in order. */
  readonly lane: string
}

/** Reads the manifests and pauses. `isRequired` selects the consumers for which a denied read is reported. */
export async function openCheck(
  system: CheckedSystem,
  options: CheckOptions,
  isRequired: (consumer: Recipient) => boolean = () => true,
): Promise<Check> {
  const { afterSeconds = AFTER_SECONDS.default, except = [] } = options
  const times = (): Times => ({ now: system.clock.now(), afterMs: afterSeconds * 1000 })
  const recipients = await readRecipients(system, except)
  const unchecked: Unchecked = new Set(deniedAmong(recipients).filter(isRequired).map(deniedText))
  return { system, recipients, times, isBehind: createQueueCheck(times, unchecked), unchecked }
}

/** Those of `traces` that belong to one of these handlers. */
export function handlerRecordsOf(
  handlers: readonly string[],
  traces: readonly ConsistentRecord[],
): readonly ConsistentRecord[] {
  return traces.filter(({ name }) => handlers.includes(name))
}
