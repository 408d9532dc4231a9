import { omitUndefined } from '../base/members.ts'
import type { Cancel } from '../event/event.ts'
import { rowKey } from '../table/row.ts'
import type { Call, Draft } from './call.ts'
import type { CancelState } from './cancel-row.ts'
import type { CancelResult, CommitResult, EnqueuedEvent } from './commit.ts'
import { isCanceledBefore, type WriteAttempt } from './plan-attempt.ts'
import { isSuperseded } from './timers.ts'

/** Builds the caller's result for a transaction that was committed. */
export function committedResult(call: Call, attempt: WriteAttempt): { readonly status: 'committed' } & CommitResult {
  const events = call.draftOf.map(({ draftIndex, isDuplicate }) => {
    const event = eventResult(call, attempt, draftIndex)
    return isDuplicate ? { ...event, inserted: false } : event
  })
  return { status: 'committed', events, ...cancelResults(call, attempt, 'canceled') }
}

/**
 * Builds the result for a call that duplicates an earlier call. Events without a key have no id in this result, because
 * their originals cannot be looked up.
 */
export function duplicateResult(call: Call, attempt: WriteAttempt): { readonly status: 'duplicate' } & CommitResult {
  const events = call.draftOf.map(
    ({ draftIndex }): EnqueuedEvent => ({
      inserted: false,
      state: 'skipped',
      ...attempt.findings.stored.get(draftIndex),
    }),
  )
  return { status: 'duplicate', events, ...cancelResults(call, attempt, 'skipped') }
}

function eventResult(call: Call, { positions, findings, timers }: WriteAttempt, n: number): EnqueuedEvent {
  const stored = findings.stored.get(n)
  if (stored !== undefined) return { ...stored, inserted: false }

  const timer = timers.find(({ draftIndex }) => draftIndex === n)
  if (timer !== undefined && isSuperseded(call, timer)) return { inserted: false, state: 'superseded' }

  const { id, deliverAt } = call.drafts[n] as Draft
  if (isCanceledBefore(call, findings, n)) return { id, inserted: true, state: 'canceled' }

  const previous = timer && (timer.state === 'scheduled' ? 'canceled' : timer.state)
  const written = { id, inserted: true, ...omitUndefined({ sequence: positions[n]?.sequence, previous }) }
  if (deliverAt === undefined) return { ...written, state: 'pending' }
  return { ...written, state: 'scheduled', deliverAt: new Date(deliverAt).toISOString() }
}

/**
 * Builds one result for each entry in `cancels`. An event that was still scheduled gets the status `ifScheduled`:
 * `canceled` if the call was committed, or `skipped` if the call was a duplicate.
 */
function cancelResults(
  call: Call,
  attempt: WriteAttempt,
  ifScheduled: CancelResult['status'],
): Omit<CommitResult, 'events'> {
  if (call.cancels.length === 0) return {}

  const cancels = call.cancels.map((cancel): CancelResult => {
    const state = stateFoundFor(cancel, attempt)
    return { ...cancel, status: state === 'scheduled' ? ifScheduled : state }
  })
  return { cancels }
}

function stateFoundFor(cancel: Cancel, { findings, timers }: WriteAttempt): CancelState {
  if (!('timer' in cancel)) return findings.cancels.get(rowKey(cancel).pk) ?? 'scheduled'
  return timers.find(({ source, timer }) => source === cancel.source && timer === cancel.timer)?.state ?? 'unknown'
}
