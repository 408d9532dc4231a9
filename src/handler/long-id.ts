import { type Event, uniqueId } from '../event/event.ts'
import type { ClaimRequest } from '../ledger/decide-claim.ts'
import type { Ledger } from '../ledger/ledger.ts'
import type { Unavailable } from '../ledger/unavailable.ts'
import { MAX_COUNT } from '../old-formats/hashed-id.ts'

/** `begun`: the handler has run under `id`, and other services know the idempotency key that is made of it. */
type FormerRow = { readonly status: 'done' } | { readonly status: 'begun'; readonly id: string } | Unavailable

/**
 * Commit a141603 takes an event with a hashed id for that of another program, and keeps its ledger rows under
 * `source/id`. This reads what a handler has done there.
 */
export async function readByLongId(
  ledger: Ledger,
  { source, id, life = 0 }: Event,
  request: ClaimRequest,
): Promise<FormerRow | undefined> {
  const long = uniqueId({ source, id })
  const decisions = await ledger.look([
    { ...request, id: long, round: request.round - life < MAX_COUNT ? 0 : request.round },
  ])
  if ('status' in decisions) return decisions
  const [decision] = decisions
  if (decision?.status === 'done') return { status: 'done' }
  return decision?.status === 'free' && decision.state.runs === 1 ? undefined : { status: 'begun', id: long }
}
