import { stateOf } from '../../ledger/format/state.ts'
import type { HandlerRow } from '../store/read-handlers.ts'

/**
 * The round of every replay of named events, except with `again`. It is above any count of redrives, and below the
 * round of any other replay, which is a time. So the consumer runs an event once, however many lists name it, and even
 * if they are all still queued. Stored in the ledger: never change it.
 */
export const NAMED_ROUND = 100_000

/** A discard can raise the row's round, in order to stop messages that are still queued. Ours must be above that. */
export function aboveDiscard({ own }: HandlerRow, round: number): number {
  return own !== undefined && stateOf(own) === 'discarded' ? Math.max(round, own.round + 1) : round
}
