import type { Clock } from '../../base/clock.ts'
import type { Series } from '../../ledger/format/series.ts'
import type { Ledger } from '../../ledger/ledger.ts'

/** What a warm process remembers between attempts. Losing it never loses or repeats an event. */
export type Memory = {
  /** The consecutive failures of each rate-limited handler. */
  readonly failureStreaks: Map<string, Series>
  /** How often each handler has paused itself with `retryLater({ all: true })` since its last success. */
  readonly selfPauses: Map<string, Series>
  readonly loggedWarnings: Set<string>
  /** The types of the events that `processOnce` has scheduled for a past time, by their ids. */
  readonly pastEventTypes: Map<string, string>
  /** `since` is in epoch milliseconds. */
  readonly ledgerOutage: { since?: number | undefined }
  readonly handlerCalls: { running: number; started: number }
}

const memories = new WeakMap<Ledger | Clock, Memory>()

/** All users of a ledger share their memory. Handler calls are counted for the process, which the clock stands for. */
export function memoryOf(ledger: Ledger, clock: Clock): Memory {
  return { ...ownedBy(ledger), handlerCalls: ownedBy(clock).handlerCalls }
}

function ownedBy(owner: Ledger | Clock): Memory {
  const memory: Memory = memories.get(owner) ?? {
    failureStreaks: new Map(),
    selfPauses: new Map(),
    loggedWarnings: new Set(),
    pastEventTypes: new Map(),
    ledgerOutage: {},
    handlerCalls: { running: 0, started: 0 },
  }
  memories.set(owner, memory)
  return memory
}
