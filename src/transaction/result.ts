import { omitUndefined } from '../base/members.ts'
import type { Cancel, EventKey } from '../event/event.ts'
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

  const previous = timer && (timer.state === 'waiting' ? 'canceled' : timer.state)
  const written = { id, inserted: true, ...omitUndefined({ sequence: positions[n]?.sequence, previous }) }
  if (deliverAt === undefined) return { ...written, state: 'pending' }
  return { ...written, state: 'waiting', deliverAt: new Date(deliverAt).toISOString() }
}

/**
 * Builds one result for each entry in `cancels`. An event that was still scheduled gets the status `ifWaiting`:
 * `canceled` if the call was committed, or `skipped` if the call was a duplicate.
 */
function cancelResults(
  call: Call,
  attempt: WriteAttempt,
  ifWaiting: CancelResult['status'],
): Omit<CommitResult, 'events'> {
  if (call.cancels.length === 0) return { tooLate: [] }

  const tooLate = new Map<string, EventKey>()
  const cancels = call.cancels.map((cancel): CancelResult => {
    const { key, state } = foundFor(cancel, attempt)
    const event = { ...cancel, key }
    if (state === 'too-late') tooLate.set(rowKey(event).pk, event)
    return { ...cancel, status: state === 'waiting' ? ifWaiting : state }
  })
  return { tooLate: [...tooLate.values()], cancels }
}

function foundFor(
  cancel: Cancel,
  { findings, timers }: WriteAttempt,
): { readonly key: string; readonly state: CancelState } {
  if (!('timer' in cancel)) return { key: cancel.key, state: findings.cancels.get(rowKey(cancel).pk) ?? 'waiting' }
  const stored = timers.find(({ source, timer }) => source === cancel.source && timer === cancel.timer)
  return { key: stored?.pointer?.eventKey ?? '', state: stored?.state ?? 'unknown' }
}
