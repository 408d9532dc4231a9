import { type Event, uniqueId } from '../event/event.ts'
import { MAX_COUNT } from '../event/hashed-id.ts'
import type { ClaimRequest } from '../ledger/claim/decide-claim.ts'
import type { Ledger } from '../ledger/ledger.ts'
import type { LedgerUnavailable } from '../ledger/store/unavailable.ts'

/**
 * What the ledger knows about an event under the longer id (`source/id`). `done`: the handler has finished the event.
 * `begun`: the handler has started under that id, so retries must use it too to derive the same `ctx.idempotencyKey`.
 */
type LongIdRow = { readonly status: 'done' } | { readonly status: 'begun'; readonly id: string } | LedgerUnavailable

/**
 * Checks whether a handler has started or finished an event under the ledger id `source/id`. Some stored rows have that
 * form for events whose id is a hash of their key. Returns undefined if the handler has not run under that id.
 */
export async function readByLongId(
  ledger: Ledger,
  { source, id, life = 0 }: Event,
  request: ClaimRequest,
): Promise<LongIdRow | undefined> {
  const long = uniqueId({ source, id })
  // `request.round` is normally `life` plus a count (`roundFrom`), but the row under the long id counts from 0. A
  // duplicate would then look like a later round, and run again. So ask as a first delivery, unless the round is the
  // start time of a replay.
  const decisions = await ledger.look([
    { ...request, id: long, round: request.round - life < MAX_COUNT ? 0 : request.round },
  ])
  if ('status' in decisions) return decisions

  const [decision] = decisions
  if (decision?.status === 'done') return { status: 'done' }
  // `state.runs` includes the run that a claim would start, so 1 means that the handler has never run under this id.
  return decision?.status === 'free' && decision.state.runs === 1 ? undefined : { status: 'begun', id: long }
}
