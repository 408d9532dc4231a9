import { pluralize } from '../../base/words.ts'
import type { Committed } from '../../handler/task/local-report.ts'
import type { CancelResult, CommitResult, EnqueuedEvent } from '../../transaction/commit.ts'

/* A commit can succeed, and still leave out some of its events and cancels. This file also runs in the browser. */

/** Each reason for that, as it marks one entry, and as it is counted. */
const LEFT_OUT = {
  'not written: a duplicate': ['duplicate event was not written', 'duplicate events were not written'],
  'not set: its timer was canceled or moved': [
    'timer was not set, because it had been canceled or moved',
    'timers were not set, because they had been canceled or moved',
  ],
  'not canceled: too late': ['cancel came too late', 'cancels came too late'],
  'not canceled: no such event': ['cancel found no event', 'cancels found no event'],
} as const

type Mark = { readonly outcome?: keyof typeof LEFT_OUT }

/** What a handler has passed to `ctx.commit`. An entry that had no effect has an `outcome`. */
export type MarkedCommit = Pick<Committed, 'items'> & {
  readonly events: readonly (Committed['events'][number] & Mark)[]
  readonly cancels: readonly (Committed['cancels'][number] & Mark)[]
}

export function withOutcomes({ items, events, cancels }: Committed, result: CommitResult | undefined): MarkedCommit {
  return {
    items,
    events: events.map((event, n) => ({ ...markEvent(result?.events[n]), ...event })),
    cancels: cancels.map((cancel, n) => ({ ...markCancel(result?.cancels?.[n]), ...cancel })),
  }
}

function markEvent({ inserted, state }: EnqueuedEvent = { inserted: true }): Mark {
  if (state === 'superseded' || state === 'canceled') return { outcome: 'not set: its timer was canceled or moved' }
  return inserted ? {} : { outcome: 'not written: a duplicate' }
}

function markCancel(result: CancelResult | undefined): Mark {
  if (result?.status === 'too-late') return { outcome: 'not canceled: too late' }
  return result?.status === 'unknown' ? { outcome: 'not canceled: no such event' } : {}
}

/** Such as "Committed 1 item and 0 events. 1 duplicate event was not written". */
export function commitText({ items, events, cancels }: MarkedCommit): string {
  const applied = (entries: readonly Mark[]): number => entries.filter(({ outcome }) => outcome === undefined).length
  const marks: readonly Mark[] = [...events, ...cancels]
  const onlyCancels = items.length + events.length === 0 && cancels.length > 0

  return [
    onlyCancels ? [] : `Committed ${pluralize(items.length, 'item')} and ${pluralize(applied(events), 'event')}`,
    applied(cancels) === 0 ? [] : `Canceled ${pluralize(applied(cancels), 'timer')}`,
    Object.entries(LEFT_OUT).flatMap(([reason, [one, many]]) => {
      const count = marks.filter(({ outcome }) => outcome === reason).length
      return count === 0 ? [] : pluralize(count, one, many)
    }),
  ]
    .flat()
    .join('. ')
}
