/** What an operator can do to an event. */
export type OperatorAction = 'redrive' | 'set aside' | 'discard' | 'forget' | 'replay'

/** An audit record of one operator action. It is stored on the outbox row or in the ledger. */
export type HistoryEntry = {
  /** When the action was taken, in epoch milliseconds. */
  readonly at: number
  readonly action: OperatorAction
  /** Who did it: 1–64 printable ASCII characters. */
  readonly by: string
  /** The reason that the operator gave: 1–128 UTF-8 bytes, without control characters. */
  readonly reason?: string
}

/**
 * How many operator actions a row's history keeps. At maximum length they take 1.2 KB, which fits in the 2 KiB that
 * each row reserves for attributes that are added later.
 */
const KEPT = 5

/** Appends an operator action to a row's history, and keeps only the latest `KEPT` entries. */
export function withEntry(history: readonly HistoryEntry[], entry: HistoryEntry): readonly HistoryEntry[] {
  return [...history, entry].slice(-KEPT)
}

/** Reads a stored history. Leaves out invalid entries. Never throws. */
export function readHistory(stored: unknown): readonly HistoryEntry[] {
  return Array.isArray(stored) ? stored.filter(isEntry) : []
}

function isEntry(value: unknown): value is HistoryEntry {
  const { at, action, by } = (value ?? {}) as Record<string, unknown>
  return typeof at === 'number' && typeof action === 'string' && typeof by === 'string'
}
