import type { GroupEvent, GroupView } from '../ops/show/show-group.ts'
import { progressText } from '../ops/wiring/owed.ts'
import { count, groupText, shellWord, time } from '../ops/words.ts'
import { type Field, renderEntries, renderFields, renderLines, renderUnchecked } from './render.ts'

const EXPIRY =
  'Relayed rows expire, by default after 7 days. Then only events that have failed are listed, unless you add --scan.'
/** The borders and padding of the table. */
const FRAME = 4

type Page = {
  readonly isFirst: boolean
  /** The command for the next page. */
  readonly next: string | undefined
}

export function renderGroup(view: GroupView, { isFirst, next }: Page, width: number): string {
  const { events } = view
  const entries = events.map((event) => ({
    cells: [String(event.sequence), shellWord(event.id), event.state],
    text: aboutText(event),
    exact: handlersText(event, width - FRAME),
  }))
  const owed = events.filter(({ owedBy }) => owedBy.length > 0).length
  const where = isFirst && next === undefined ? '' : ' on this page'
  const summary =
    events.length === 0
      ? emptyText(view, isFirst)
      : `${count(events.length, 'event')} of ${groupText(view)}${where}.${owed === 0 ? '' : ` Handlers still owe ${owed.toLocaleString('en')}.`}`
  return [
    renderEntries(['sequence', 'event', 'state'], entries, width),
    ...events.map(({ sequence, body }) => (body === undefined ? '' : `${sequence} ${body}\n`)),
    renderLines([summary, isFirst && EXPIRY], width),
    renderUnchecked(view, width),
    next === undefined ? '' : `There are more. Next page:\n  ${next}\n`,
  ].join('')
}

function emptyText(view: GroupView, isFirst: boolean): string {
  if (!isFirst) return `Found no events of ${groupText(view)} on this page. The group ends before it.`
  return `Found no events of ${groupText(view)}. Both names must match exactly.`
}

function aboutText({ type, key, created, due, failure }: GroupEvent): string {
  return [
    [type, key].flatMap((name) => (name ? [shellWord(name)] : [])).join(' '),
    created !== undefined && `created ${time(created)}`,
    due !== undefined && `due ${time(due)}`,
    failure,
  ]
    .filter(Boolean)
    .join(', ')
}

function handlersText({ handlers }: GroupEvent, width: number): string {
  const fields = handlers.map((handler): Field => [`  ${handler.name}`, progressText(handler)])
  return renderFields(fields, width).trimEnd()
}
