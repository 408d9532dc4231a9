import { pluralize, shellQuote } from '../../../base/words.ts'
import type { LedgerRow } from '../../../ledger/format/ledger-row.ts'
import { isDeclined, wasHandled } from '../../../ledger/format/state.ts'
import type { HandlerRow } from '../../store/read-handlers.ts'
import { lastManifestWith } from '../../wiring/handler-names.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import type { ReplayWarning } from './kinds.ts'

/*
 * A replay withholds follow-up events unless `withEvents` is set, so each choice is wrong for some events. A handler
 * with `eventsAgain` never withholds them. The ledger does not record that option, so these texts must hold with and
 * without it.
 */

/** Whether a handler has written follow-up events for an event. */
export type FollowUpState = 'not-run' | 'none' | 'written' | 'unknown'

export function followUpStateOf(row: LedgerRow | undefined): FollowUpState {
  if (!wasHandled(row) || isDeclined(row)) return 'not-run'
  if (row?.wrote?.length) return 'written'
  // The follow-up events of a paged handler are not in its ledger row.
  return row?.paged === undefined ? 'none' : 'unknown'
}

export function declaresEmits(consumer: WiredConsumer, handler: string): boolean {
  const manifest = lastManifestWith(consumer, handler)
  return manifest?.handlers.some(({ name, emits }) => `${manifest.name}/${name}` === handler && emits?.length) ?? false
}

/**
 * Advises `withEvents` for each handler that wrote no follow-up for some of the named events in `planned`. A whole
 * source gets no such advice, because most of its events have theirs.
 */
export function withEventsAdvice(
  consumer: WiredConsumer,
  planned: readonly (HandlerRow & { readonly id: string })[],
): readonly ReplayWarning[] {
  const writers = planned.filter(({ own }) => ['written', 'unknown'].includes(followUpStateOf(own)))
  return [...Map.groupBy(planned, ({ name }) => name)].flatMap(([handler, events]) => {
    const silent = events.filter(({ own }) => followUpStateOf(own) === 'none')
    if (silent.length === 0 || !declaresEmits(consumer, handler)) return []

    const alone = writers.some(({ name }) => name !== handler) ? ' for this handler' : ''
    const cure = alone || silent.length < events.length ? `replay such events${alone} separately, with` : 'add'
    const text = `${handler} wrote no follow-up event for ${exampleEventsText(silent)}. If it lacks \`eventsAgain\`, a replay writes none either, unless you ${cure} --with-events. Decide now: a second replay would run the handler again.`
    return { kind: 'with-events', text }
  })
}

export const WRITTEN_AGAIN =
  'With --with-events, those without a key are written again, and can take effect twice. Those with a key are never corrected: other data throws EVENT_CONFLICT, after the handler has repeated its calls. Unless the handler skips finished work, name only the events that have none.'

/** `unknown` counts the events that ran in pages, or whose ledger rows have expired or could not be read. */
export function writtenAgainWarning({ known, unknown }: Record<'known' | 'unknown', number>): string | undefined {
  if (known + unknown === 0) return undefined
  const events =
    unknown > 0 ? `${pluralize(known + unknown, 'event')} may have` : pluralize(known, 'event has', 'events have')
  return `${events} follow-up events already. ${WRITTEN_AGAIN}`
}

/** Names one event, or counts several and names the first. */
export function exampleEventsText([first, ...more]: readonly { readonly id?: string }[]): string {
  const id = shellQuote(first?.id ?? '')
  return more.length === 0 ? `the event ${id}` : `${pluralize(more.length + 1, 'event')}, such as ${id}`
}
