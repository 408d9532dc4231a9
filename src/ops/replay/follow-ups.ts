import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isDeclined, wasHandled } from '../../ledger/format/state.ts'
import { lastWith } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { count, shellWord } from '../words.ts'
import type { ReplayOptions } from './replay-options.ts'
import type { ListedEvent } from './replay-summary.ts'

/* A replay skips follow-up events unless `withEvents` is set. So each choice is wrong for some events. */

/** Whether a handler has written follow-up events for an event. */
export type FollowUps = 'not-run' | 'none' | 'written'

export function followUpsOf(row: LedgerRow | undefined): FollowUps {
  if (!wasHandled(row) || isDeclined(row)) return 'not-run'
  // The follow-up events of a paged handler are not in its ledger row.
  return row?.paged === undefined && (row?.wrote ?? []).length === 0 ? 'none' : 'written'
}

export function declaresEmits(consumer: WiredConsumer, handler: string): boolean {
  const manifest = lastWith(consumer, handler)
  return manifest?.handlers.some(({ name, emits }) => `${manifest.name}/${name}` === handler && emits?.length) ?? false
}

/**
 * Advises `withEvents` for the named events of a dry run that have no follow-up. A whole source gets no such advice,
 * because most of its events have theirs.
 */
export function withEventsAdvice(
  listed: readonly ListedEvent[],
  { events: named, withEvents }: Pick<ReplayOptions, 'events' | 'withEvents'>,
): string | undefined {
  const planned = listed.filter(({ outcome }) => outcome === 'planned')
  const silent = planned.filter(({ noFollowUp }) => noFollowUp)
  if (named === undefined || withEvents || silent.length === 0) return undefined
  const cure = silent.length < planned.length ? 'replay such events separately, with' : 'add'
  return `A handler with \`emits\` wrote no follow-up event for ${someEvents(silent)}. A replay writes none either, unless you ${cure} --with-events. Decide now: a second replay would run the handler again.`
}

export function writtenAgainWarning(events: number): string {
  return `${count(events, 'event has', 'events have')} follow-up events already. With --with-events, these are written again, and can take effect twice. Name only the events that have none.`
}

/** Names one event, or counts several and names the first. */
export function someEvents([first, ...more]: readonly { readonly id?: string }[]): string {
  const id = shellWord(first?.id ?? '')
  return more.length === 0 ? `the event ${id}` : `${count(more.length + 1, 'event')}, such as ${id}`
}
