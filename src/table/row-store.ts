import type { ExpectedRow } from './guard.ts'
import type { GroupRange, IndexEntry, IndexRange, PairKeys } from './queries.ts'
import type { RowImage } from './read-row.ts'
import type { ReplacedRow } from './replaced-row.ts'
import type { RowKey } from './row.ts'
import type { DeadLetterChange, DestinationProgress, Mark } from './transitions.ts'

/**
 * All requests of relay, sweeper and workers for the rows of events. Each method makes one request, and more only to
 * complete it. Expected results are return values. A method throws only if the request fails.
 */
export type RowStore = {
  /**
   * Reads up to 100 rows. Rows that do not exist are left out. The read is eventually consistent, which costs half as
   * much. If the state is a second old, the event may be sent again: the destination drops the duplicate, and the
   * condition refuses the mark. `bare`: only keys and state. `consistent`: sees all writes that ended before the call.
   */
  readonly readRows: (
    keys: readonly RowKey[],
    signal: AbortSignal,
    mode?: 'bare' | 'consistent',
  ) => Promise<readonly RowImage[]>
  /**
   * Reads rows of a group in order. It sees all writes that ended before the call, but is not a snapshot of a
   * transaction.
   */
  readonly readGroup: (range: GroupRange, signal: AbortSignal) => Promise<GroupPage>
  /**
   * Returns whether the row `before` exists. It is read in one snapshot with the row after it, so if one transaction
   * wrote both, both are seen. `busy`: a transaction is writing one of them.
   */
  readonly readBefore: (pair: PairKeys, signal: AbortSignal) => Promise<'absent' | 'present' | 'busy'>
  /** Pending → relayed. Returns one answer for each mark, in order. At most 25 marks, and only one for each row. */
  readonly markRelayed: (
    marks: readonly Mark[],
    signal: AbortSignal,
    explain?: Explain,
  ) => Promise<readonly MarkAnswer[]>
  /** Stores what destinations have done, while the row is pending. */
  readonly addProgress: (guard: ExpectedRow, progress: DestinationProgress, signal: AbortSignal) => Promise<WriteResult>
  /** Pending → dead. */
  readonly deadLetter: (guard: ExpectedRow, change: DeadLetterChange, signal: AbortSignal) => Promise<WriteResult>
  /** Sets when the sweeper, or a worker, may take a row. */
  readonly schedule: (guard: ExpectedRow, due: number, signal: AbortSignal) => Promise<WriteResult>
  /** Waiting → pending, `at` this time in ms. It has the limits and answers of `markRelayed`. */
  readonly fire: (
    rows: readonly ExpectedRow[],
    at: number,
    signal: AbortSignal,
    explain?: Explain,
  ) => Promise<readonly MarkAnswer[]>
  /** Stores a row again that another Region has replaced. `stale`: that was done before. */
  readonly restore: (row: ReplacedRow, at: number, signal: AbortSignal) => Promise<WriteResult>
  /** Reads entries of a shard by `due`, the earliest first unless the range says otherwise. Eventually consistent. */
  readonly readIndex: (range: IndexRange, signal: AbortSignal) => Promise<IndexPage>
}

/** `more`: there may be more rows in the direction of reading. */
type GroupPage = { readonly images: readonly RowImage[]; readonly more: boolean }

/** `stale`: nothing was written, because another process has changed the state of the row. */
export type WriteResult = 'written' | 'stale'

/** `busy`, `throttled`: it may succeed if you try again. `failed`: it was refused for another reason. */
export type MarkAnswer = WriteResult | 'busy' | 'throttled' | 'failed'

/** Gets the reason for each answer that is not a `WriteResult`, with its index. A reason contains no data. */
export type Explain = (index: number, reason: string) => void

type IndexPage = { readonly entries: readonly IndexEntry[]; readonly more: boolean }
