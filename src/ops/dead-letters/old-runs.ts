import { HANDLER_NAME_PATTERN } from '../../base/handler-names.ts'
import { pluralize } from '../../base/words.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isDone, wasHandledBefore } from '../../ledger/format/state.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { formatDuration } from '../format.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'

/*
 * Any run can have made a call that succeeded, even if its error does not show it: a bug can follow the call. Repeating
 * that call is harmless only while the called service keeps its idempotency key. So `redrive` also warns by age.
 */

/** One hour less than the six for which PayPal keeps the key of an order. */
const OLD_AFTER_HOURS = 5

/** A handler's first run for one event. `at` is in epoch milliseconds, and is a guess if the ledger row is `unread`. */
export type FirstRun = { readonly handler: string } & (
  | { readonly kind: 'handled' }
  | { readonly kind: 'failed' | 'unread'; readonly at: number }
)

/** Returns the runs of this dead letter whose idempotency key may have expired. `rows` are its ledger rows, if any. */
export function findOldRuns(item: DeadItem, rows: readonly LedgerRow[], now: number): readonly FirstRun[] {
  const runs = rows.length === 0 ? [guessFirstRun(item)] : rows.map(firstRunOf)
  return runs
    .filter((run) => run !== undefined)
    .filter(({ handler }) => !isConsumerWide(handler))
    .filter((run) => run.kind === 'handled' || now - run.at >= OLD_AFTER_HOURS * 3_600_000)
}

/** Counts the runs of an unfinished row since its last committed page, or all of them if it has no pages. */
export const countFailedRuns = ({ runs, paged }: LedgerRow): number => runs - (paged?.runs ?? 0)

function firstRunOf(row: LedgerRow): FirstRun | undefined {
  const { name: handler, errors = [], changed, since = changed } = row
  if (isDone(row)) return undefined
  if (wasHandledBefore(row)) return { handler, kind: 'handled' }

  const [first] = errors
  const failedRuns = countFailedRuns(row)
  if (failedRuns === 0 || (failedRuns === 1 && first?.code === 'PERMANENT')) return undefined
  // `since` also counts a wait before the first run, so use it only if some runs have no stored error.
  if (first !== undefined && errors.length >= failedRuns) return { handler, kind: 'failed', at: first.at }
  return { handler, kind: 'failed', at: Math.min(since, first?.at ?? since) }
}

function guessFirstRun({ where, handler: listed, reason, state, since }: DeadItem): FirstRun | undefined {
  const handler = where === 'row' ? (handlerInFailure(reason) ?? '') : listed
  return state !== 'parked' && HANDLER_NAME_PATTERN.test(handler) ? { handler, kind: 'unread', at: since } : undefined
}

/** Summarizes the old runs of one handler, and says why they matter. */
export function describeOldRuns(handler: string, runs: readonly FirstRun[], now: number): string {
  const { failed, unread, handled } = Object.groupBy(runs, ({ kind }) => kind)
  const oldest = runs.reduce((at, run) => (run.kind === 'failed' ? Math.min(at, run.at) : at), now)
  const facts = [
    failed &&
      `${pluralize(failed.length, 'event first failed', 'events first failed up to')} ${formatDuration(now - oldest)} ago`,
    unread && `${pluralize(unread.length, 'event is', 'events are')} at least ${OLD_AFTER_HOURS} hours old`,
    handled && `${pluralize(handled.length, 'event was', 'events were')} handled before`,
  ]
  return `In ${handler}, ${facts.filter(Boolean).join(', and ')}. If this handler calls another service, a call may have succeeded, and its idempotency key may have expired.`
}
