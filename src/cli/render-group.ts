import { groupText, pluralize, shellQuote } from '../base/words.ts'
import { countsText, formatTime } from '../ops/format.ts'
import type { SearchedEvent } from '../ops/replay/search-events.ts'
import type { GroupEvent, GroupView } from '../ops/show/show-group.ts'
import { addOne } from '../ops/tally.ts'
import { progressText } from '../ops/wiring/handler-progress.ts'
import { type Field, renderEntries, renderFields } from './render.ts'
import { type Block, commandBlock, notChecked, verbatim } from './report.ts'

const EXPIRY = 'To also list handled events whose rows have expired, add --scan.'
/** The borders and padding of the table. */
const FRAME = 4

type Page = {
  readonly isFirst: boolean
  readonly isScanned?: boolean | undefined
  /** The command for the next page. */
  readonly next: string | undefined
}

export function describeGroup(view: GroupView, { isFirst, isScanned, next }: Page): Block {
  const { events } = view
  const where = isFirst && next === undefined ? '' : ' on this page'
  const summary =
    events.length === 0
      ? emptyText(view, isFirst)
      : `${pluralize(events.length, 'event')} of ${groupText(view)}${where}.${unfinishedText(events)}`

  return [
    eventTable(['sequence', 'event', 'state'], events, ({ sequence, id, state }) => [
      String(sequence),
      shellQuote(id),
      state,
    ]),
    events.map(({ sequence, body }) => body !== undefined && verbatim(`${sequence} ${body}`)),
    summary,
    isFirst && !isScanned && EXPIRY,
    notChecked(view),
    next !== undefined && ['There are more. Next page:', commandBlock(next)],
  ]
}

type ListedEvent = Pick<GroupEvent, 'type' | 'key' | 'created' | 'due' | 'failure' | 'handlers'> &
  Pick<SearchedEvent, 'group' | 'timer'>

/** Lists events, each with its type, key and times, its group or timer, and its state in each handler. */
export function eventTable<Listed extends ListedEvent>(
  head: readonly string[],
  events: readonly Listed[],
  cellsOf: (event: Listed) => readonly string[],
): Block {
  return ({ width }) => {
    const listed = events.map((event) => ({
      cells: cellsOf(event),
      text: aboutText(event),
      exact: [namesText(event, width - FRAME), handlersText(event, width - FRAME)].filter(Boolean).join('\n'),
    }))
    return renderEntries(head, listed, width)
  }
}

/** Counts the unfinished events, and says how many of them are dead or parked. Each event counts once. */
function unfinishedText(events: readonly GroupEvent[]): string {
  const states = new Map<string, number>()
  let unfinished = 0
  for (const { state, handlers, owedBy } of events) {
    const stopped = ['dead', 'parked'].find((name) => [{ state }, ...handlers].some((one) => one.state === name))
    if (stopped !== undefined) addOne(states, stopped)
    if (stopped !== undefined || owedBy.length > 0) unfinished += 1
  }

  if (unfinished === 0) return ''
  const which = states.size === 0 ? '' : ` (${countsText(Object.fromEntries(states))})`
  return ` ${pluralize(unfinished, 'is', 'are')} not finished${which}.`
}

function emptyText(view: GroupView, isFirst: boolean): string {
  if (!isFirst) return `Found no events of ${groupText(view)} on this page. The group ends before it.`
  return `Found no events of ${groupText(view)}. Both names must match exactly.`
}

function aboutText({ type, key, created, due, failure }: ListedEvent): string {
  return [
    [type, key].flatMap((name) => (name ? [shellQuote(name)] : [])).join(' '),
    created !== undefined && `created ${formatTime(created)}`,
    due !== undefined && `due ${formatTime(due)}`,
    failure,
  ]
    .filter(Boolean)
    .join(', ')
}

function namesText({ group, timer }: ListedEvent, width: number): string {
  const fields = Object.entries({ group, timer }).map(
    ([name, value]): Field => [name, value && shellQuote(value), 'split'],
  )
  return renderFields(fields, width).trimEnd()
}

function handlersText({ handlers }: ListedEvent, width: number): string {
  const fields = handlers.map((handler): Field => [`  ${handler.name}`, progressText(handler)])
  return renderFields(fields, width).trimEnd()
}
