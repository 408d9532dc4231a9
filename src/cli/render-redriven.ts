import { countParked } from '../base/held-group.ts'
import { omitUndefined } from '../base/members.ts'
import { groupText, pluralize, shellQuote } from '../base/words.ts'
import type { RedriveOutcome, RedriveSummary } from '../ops/dead-letters/redrive.ts'
import { GOT_SERVER_ERROR, GOT_UNREADABLE_RESPONSE } from '../ops/dead-letters/uncertain-runs.ts'
import { countsText, lettersText } from '../ops/format.ts'
import { countRepeats } from '../ops/holds/parked-counts.ts'
import type { DeadItem, HandlerCounts } from '../ops/stored-messages/dead-item.ts'
import { addOne } from '../ops/tally.ts'
import type { TextEntry } from './render.ts'
import { namesText } from './render-chain.ts'
import { type Block, entries, truncatedList } from './report.ts'

/* The parts of the report of `redrive` and `discard`. */

/** Formats a dead letter's type, source and key. An outbox row without a key is stored under its id, which is left out. */
export function deadLetterLabel({ key, ...item }: DeadItem): string {
  return namesText({ ...item, ...(key !== item.id && omitUndefined({ key })) })
}

export function describeVerdict(
  { done, planned, counts, kept, left, cleared, aborted, woken }: RedriveSummary,
  outcomes: readonly RedriveOutcome[],
  word: string,
  leftWord: string,
  discarded = 0,
): Block {
  const { stayed = [], taken = [] } = Object.groupBy(outcomes, ({ outcome }) =>
    outcome === 'kept' ? 'stayed' : 'taken',
  )
  const parts = [
    `${lettersText(done + planned, counts, countParked(taken))} ${word}`,
    kept > 0 && `${kept - countRepeats(stayed)} kept`,
    discarded > 0 && `${discarded} left under the former name`,
    left > 0 && `${left} ${leftWord}`,
    cleared !== undefined && `${pluralize(cleared, 'copy', 'copies')} of resolved ones deleted`,
    aborted && 'stopped before the end',
  ]

  return [
    `${parts.filter(Boolean).join('; ')}.`,
    woken !== undefined && `${pluralize(woken, 'held group continues', 'held groups continue')}.`,
  ]
}

/** Lists the events. Those with a note come first, because a long list is cut off. */
export function describeOutcomes(outcomes: readonly RedriveOutcome[], done: string): Block {
  const line = (one: RedriveOutcome): TextEntry => {
    const { id, handler, outcome } = one
    return {
      cells: [shellQuote(id), handler, outcome === 'done' ? done : outcome],
      text: outcomeText(one),
      exact: deadLetterLabel(one),
    }
  }

  const sorted = outcomes.toSorted((a, b) => rankOf(a) - rankOf(b))
  return truncatedList(sorted, (first) => {
    const lines = first.map(line)
    const shared = lines.length > 1 && lines.every(({ text }) => text === lines[0]?.text) && lines[0]?.text
    const shown = shared ? lines.map((one) => ({ ...one, text: '' })) : lines
    return [entries(['event', 'handler', 'outcome'], shown), shared && `For each of these: ${shared}`]
  })
}

/** After an outage, nearly every event has a server error, so that note must not hide the rarer ones. */
function rankOf({ note }: RedriveOutcome): number {
  if (note === undefined) return 2
  return note.includes(GOT_SERVER_ERROR) || note.includes(GOT_UNREADABLE_RESPONSE) ? 1 : 0
}

/** Only a dry run shows the last failure. Below "redriven", it would read as a new one. */
function outcomeText({ reason, outcome, note, pages }: RedriveOutcome): string {
  if (outcome === 'kept') return note ?? reason
  const nextPage = pages === undefined ? undefined : `continues with page ${pages + 1}`
  if (outcome === 'done') return [note, nextPage].filter(Boolean).join('; ')
  const failure = nextPage === undefined ? reason : `${nextPage}, after: ${reason}`
  return note === undefined ? failure : `${note}. Last failure: ${failure}`
}

/**
 * For a dry run, counts the selected events by type. The list of events is cut off after 50, so without these counts
 * the operator could miss that the filter matches more than intended.
 */
export function describeTypes(outcomes: readonly RedriveOutcome[]): Block {
  const planned = outcomes.filter(({ outcome }) => outcome === 'planned')
  const types = new Map<string, number>()
  for (const type of new Map(planned.map(({ id, type = 'unknown' }) => [id, type])).values()) addOne(types, type)
  return types.size > 0 && `Types: ${countsText(Object.fromEntries(types))}.`
}

/**
 * Describes the events that matched the selection but that `discard` left out, because they are not dead letters (for
 * example, they are still being retried). Also names the flag that would discard them too.
 */
export function notDiscardedNotes(spared: HandlerCounts = {}, byId: boolean): readonly string[] {
  return Object.entries(spared).flatMap(([handler, states]) =>
    Object.entries(states).map(([state, events]) => {
      const forParked = byId ? `--handler ${shellQuote(handler)}` : '--parked'
      return `Left alone in ${handler}: ${pluralize(events, `${state} event`)}. To discard ${events === 1 ? 'it' : 'them'} too, add ${state === 'parked' ? forParked : '--retrying'}.`
    }),
  )
}

const NAMED_GROUPS = 5

/** Returns the warnings about the order in which redriven events run, the worst first. */
export function orderWarnings(outcomes: readonly RedriveOutcome[]): readonly Block[] {
  const sent = outcomes.filter(({ outcome }) => outcome !== 'kept')
  const kept = outcomes.filter(({ outcome }) => outcome === 'kept')
  const blocked = new Map(sent.flatMap((one) => (one.queuedBehind ? [[one.queuedBehind.id, one] as const] : [])))
  const behindWaiting = ({ queuedBehind, ...one }: RedriveOutcome): string =>
    `! ${shellQuote(one.id)} goes to the end of its group, behind ${shellQuote(queuedBehind?.id ?? '')}, which is waiting in ${queuedBehind?.handler}. If that event waits for this one, neither runs. See "A redrive waits behind a later event" in the runbook.`

  return [
    describeOvertaken(kept, KEPT_FOR_ORDER),
    describeOvertaken(sent, 'so this redrive can overwrite a newer state. See "Later events" in the runbook.'),
    truncatedList([...blocked.values()], (first) => first.map(behindWaiting), NAMED_GROUPS),
  ]
}

const KEPT_FOR_ORDER =
  'so their dead letters are kept: a redrive can overwrite a newer state. If the handler only notifies, add --out-of-order. Otherwise follow "Later events" in the runbook.'

const OVERTAKEN = { yes: 'were handled or are on their way', unknown: 'may have been handled' } as const

/**
 * Warns that redriven events run after newer events of their groups. It offers no `replay` to paste, because that
 * would repeat the calls of a handler that charges or sends.
 */
function describeOvertaken(outcomes: readonly RedriveOutcome[], consequence: string): Block {
  const clauses = Object.entries(OVERTAKEN).flatMap(([kind, verb]) => {
    const groups = [...new Set(outcomes.filter(({ overtaken }) => overtaken === kind).map(groupText))]
    const more = groups.length > NAMED_GROUPS ? ` and ${groups.length - NAMED_GROUPS} more (--json lists all)` : ''
    return groups.length === 0 ? [] : `of ${groups.slice(0, NAMED_GROUPS).join(', ')}${more} ${verb}`
  })

  return clauses.length > 0 && `! Later events ${clauses.join(', and those ')}, ${consequence}`
}
