import { isSkipped, stateOf } from '../../ledger/format/state.ts'
import type { HandlerRow } from '../store/read-handlers.ts'

/**
 * The round of every replay of named events, except with `again`. It is above any count of redrives, and below the
 * round of any other replay, which is a time. So the consumer runs an event once, however many lists name it, and even
 * if they are all still queued. Stored in the ledger: never change it.
 */
export const NAMED_ROUND = 100_000

/**
 * A discarded or skipped event runs only in a round above that of its row. A discard can have raised that round, in order
 * to stop messages that are still queued.
 */
export function aboveClosed({ own }: HandlerRow, round: number): number {
  if (own === undefined) return round
  return stateOf(own) === 'discarded' || isSkipped(own) ? Math.max(round, own.round + 1) : round
}
