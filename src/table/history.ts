/** What an operator can do to an event. */
export type OperatorAction = 'redrive' | 'discard' | 'forget' | 'replay'

/** One act of an operator. It is recorded in the row, or in the ledger. */
export type HistoryEntry = {
  /** In ms since 1970. */
  readonly at: number
  readonly action: OperatorAction
  /** Who did it: 1–64 printable ASCII characters. */
  readonly by: string
  /** Why: 1–128 UTF-8 bytes, without control characters. */
  readonly reason?: string
}

/** How many acts a row keeps. With the longest texts they take 1.2 KB. A row has room for 2 KiB. */
const KEPT = 5

/** Adds an entry and drops the oldest ones. */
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
