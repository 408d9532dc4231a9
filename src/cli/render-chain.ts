import { pluralize, shellQuote } from '../base/words.ts'
import { isClaimed, isDone } from '../ledger/format/state.ts'
import type { Chain, ChainEvent } from '../ops/find/chain.ts'
import { headwayText, plannedWait, stateNameOfRow } from '../ops/planned-waits.ts'
import { stateNameInChain } from '../ops/state-names.ts'
import type { PartialEventNames } from '../ops/stored-messages/dead-item.ts'
import { handlersWithoutRow, PAUSED, progressText } from '../ops/wiring/handler-progress.ts'
import type { Field } from './render.ts'
import { type Block, fields, verbatim } from './report.ts'

/**
 * Formats an event as, for example, `order.placed shop order/17`. The words after the type can be pasted as CLI
 * arguments to identify the event.
 */
export function namesText({ type, source, key, group, sequence }: PartialEventNames): string {
  // Without a sequence number, as for a timer, `--group` would select the whole group.
  const place =
    group === undefined || sequence === undefined ? '' : `--group ${shellQuote(group)} --sequence ${sequence}`
  return [...[type, source, key].map((name) => name && shellQuote(name)), key === undefined && place]
    .filter(Boolean)
    .join(' ')
}

/** The maximum indentation level of the event tree. Deeper events show their depth as a number. */
const MAX_INDENT = 6
const MIN_FOLDED = 4

export function describeChain({ events, page, more, earlier }: Chain, own: string): Block {
  const base = Math.min(...events.map(({ depth }) => depth))
  const indentOf = ({ depth }: ChainEvent): string => '  '.repeat(Math.min(depth - base, MAX_INDENT))

  const describeOne = (event: ChainEvent): Block => {
    const { id, depth, handlers, forgotten } = event
    const state = stateNameInChain(event)
    const indent = indentOf(event)
    const marks = [depth > MAX_INDENT && `depth ${depth}`, id === own && 'this event', forgotten && 'forgotten'].filter(
      Boolean,
    )
    const title = `${indent}${depth === 0 ? '●' : '└'} ${namesText(event)}${marks.length === 0 ? '' : ` (${marks.join(', ')})`}`

    const missing = handlersWithoutRow(event).map((one): Field => [`${indent}  ${one.name}`, progressText(one)])
    const isUnseen = handlers.length + missing.length === 0
    const where = (state === 'relayed' && !isUnseen) || state === 'forgotten' ? '' : `  ${state ?? 'no row'}`
    const states = handlers.map(
      (row): Field => [
        `${indent}  ${row.name}`,
        // Omit the errors of the requested event (`own`), because they are already printed above the tree.
        headwayText(stateNameOfRow(row), row) +
          (id === own || isDone(row) || row.failure === undefined ? '' : `: ${row.failure}`),
      ],
    )
    const unseen = isUnseen && state === 'relayed' ? ', no handler has it' : ''
    return [verbatim(title), verbatim(`${indent}  ${shellQuote(id)}${where}${unseen}`), fields([...states, ...missing])]
  }

  const troubled = events.filter(isTroubled)
  return [
    `Causes and effects${page > 1 || more ? `, page ${page}` : ''}:`,
    earlier !== undefined && page === 1 && verbatim(`Caused by ${shellQuote(earlier)}`),
    groupSimilarNeighbors(events, own, more).map(([first, ...others]) =>
      others.length < MIN_FOLDED
        ? [first, ...others].map(describeOne)
        : [
            describeOne(first),
            verbatim(`${indentOf(first)}└ ${pluralize(others.length, 'more event')} like this one. --json lists them`),
          ],
    ),
    events.length === 0 && 'The chain ends before this page.',
    troubled.length > 0 &&
      `! This chain is not finished: ${pluralize(troubled.length, 'event is', 'events are')} retrying, waiting, parked or dead${page > 1 || more ? ' on this page alone' : ''}.`,
    more && `There are more events. Add --page ${page + 1}.`,
  ]
}

const isTroubled = ({ state, handlers }: ChainEvent): boolean =>
  state === 'dead' || handlers.some((row) => !isDone(row) && !isClaimed(row) && !plannedWait(row))

/**
 * Returns true if the event may be lost. There are two signs:
 * - The event arrived while a handler was not deployed (`skippedBy`).
 * - The event was sent, but a handler that should get it (`owedBy`) has no ledger row for it.
 *
 * The second sign can be a false alarm, because an event that is still in SQS has no ledger row either.
 */
function isUnaccounted({ state, handlers, owedBy, skippedBy = [] }: ChainEvent): boolean {
  const isSent = state === undefined || state === 'relayed'
  const lacksRow = owedBy.some((one) => !handlers.some(({ name }) => name === one.name))
  return skippedBy.length > 0 || (isSent && (lacksRow || handlers.length === 0))
}

/**
 * Returns a grouping key for collapsing similar events in the printed tree. Events get the same key if they have the
 * same parent event, source, type and handler states. Timestamps are ignored.
 */
function kindOf(event: ChainEvent): string {
  const { cause, source, type, state, forgotten, handlers } = event
  const rows = handlers.map((row) => [row.name, stateNameOfRow(row), row.pages, isDone(row) ? undefined : row.failure])
  return JSON.stringify([
    cause,
    source,
    type,
    state,
    forgotten,
    rows,
    handlersWithoutRow(event).map(({ name }) => name),
  ])
}

const isPaused = ({ owedBy }: ChainEvent): boolean =>
  owedBy.some(({ state, reason }) => state === 'not started' && reason === PAUSED)

/**
 * Groups consecutive similar events, so that the tree can print them as "N more events like this one". An event stays
 * on its own if the user asked for it (`own`), or if it needs attention, may be lost, or has follow-up events.
 *
 * If there is a next page (`more`), the last event also stays on its own, because its follow-up events may be on that
 * page.
 */
function groupSimilarNeighbors(
  events: readonly ChainEvent[],
  own: string,
  more: boolean,
): readonly (readonly [ChainEvent, ...ChainEvent[]])[] {
  const kinds = events.map((event, n) => {
    const next = events[n + 1]
    const mayHaveEffects = next === undefined ? more : next.cause === event.id
    const isAlone = event.id === own || isTroubled(event) || isPaused(event) || isUnaccounted(event) || mayHaveEffects
    return isAlone ? n : kindOf(event)
  })

  const groups: [ChainEvent, ...ChainEvent[]][] = []
  for (const [n, event] of events.entries()) {
    if (kinds[n] === kinds[n - 1]) groups.at(-1)?.push(event)
    else groups.push([event])
  }
  return groups
}
