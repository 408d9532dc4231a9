import type { HandlerState } from '../ledger/handlings.ts'
import type { FailedAttempt } from '../ledger/ledger-row.ts'
import { isClaimed, isDone, redrivenAt } from '../ledger/state.ts'
import type { Chain, ChainEvent } from '../ops/find/chain.ts'
import type { DeadItem, Names } from '../ops/letters/dead-item.ts'
import { headwayText, nameOfRow, nextRunOf, plannedWait } from '../ops/planned-waits.ts'
import type { HistoryEntry, RowSummary } from '../ops/row-summary.ts'
import { frameText } from '../ops/show/frame-text.ts'
import type { EventView } from '../ops/show/show-event.ts'
import type { Blocker } from '../ops/show/waits-behind.ts'
import { nameInCounts, nameInHandler, nameInOutbox } from '../ops/state-names.ts'
import { pauseText } from '../ops/status/concerns.ts'
import { LOST_TEXT } from '../ops/verify/words.ts'
import { type HandlerProgress, progressText, withoutRow } from '../ops/wiring/owed.ts'
import { count, shellWord, time } from '../ops/words.ts'
import { rowNames } from '../table/row.ts'
import type { Field } from './render.ts'
import { type Block, exact, fields, notChecked } from './report.ts'

export function describeEvent(view: EventView): Block {
  const { id, row, event, body, handlers, deadLetters, chain, owedBy, waitsBehind = [], pauses = [] } = view
  const { source, key, group, sequence, type }: Names = event ?? { ...(row && rowNames(row)) }
  const head: readonly Field[] = [
    ['event', shellWord(id), 'exact'],
    ['state', stateText(view)],
    ...Object.entries({ source, key, group }).map(([name, value]): Field => [name, value && shellWord(value), 'exact']),
    ['sequence', sequence?.toString()],
    ['type', type || row?.type],
    ...(row === undefined ? [] : rowFields(row)),
    ['sent', view.lost?.sentAt === undefined ? undefined : time(view.lost.sentAt)],
    ['not finished by', owedBy.map(({ name }) => name).join(', ') || undefined],
    ...waitsBehind.map((blocker): Field => ['waits behind', blockerText(blocker)]),
    ...pauses.map((pause): Field => ['pause', pauseText(pause)]),
  ]
  const isUnseen =
    handlers.length + owedBy.length + deadLetters.length + waitsBehind.length === 0 && row?.state === 'relayed'
  const unexplained = deadLetters.filter(
    ({ handler }) => !handlers.some(({ name, status }) => name === handler && status !== 'done'),
  )
  const parts: readonly Block[] = [
    ...[
      head,
      ...handlers.map(handlerFields),
      ...withoutRow(view).map(missingFields),
      ...unexplained.map(letterFields),
    ].map(fields),
    view.lost && LOST_TEXT,
    isUnseen && 'No known handler has started it.',
    chain && describeChain(chain, id),
    view.unchecked?.length && notChecked(view),
    body !== undefined && exact(body),
  ]
  return parts.filter(Boolean).map((part, n) => [n > 0 && exact(''), part])
}

/** For example `order.placed shop order/17`. What follows the type names the event in a command. */
export function namesText({ type, source, key, group, sequence }: Names): string {
  const place =
    group === undefined ? '' : `--group ${shellWord(group)}${sequence === undefined ? '' : ` --sequence ${sequence}`}`
  return [...[type, source, key].map((name) => name && shellWord(name)), key === undefined && place]
    .filter(Boolean)
    .join(' ')
}

function stateText({ row, forgotten, lost }: EventView): string {
  if (lost !== undefined) return 'lost'
  if (row === undefined)
    return `no row found: it has expired, is in another outbox, or needs --scan${forgotten ? '. The event was forgotten' : ''}`
  const state = nameInOutbox(row)
  return row.forgotten === undefined ? state : `${state}, data deleted ${time(row.forgotten)}`
}

function rowFields({
  state,
  created,
  due,
  expires,
  redrives,
  accepted,
  failure,
  history,
}: RowSummary): readonly Field[] {
  return [
    ['created', created === undefined ? undefined : time(created)],
    ['due', state === 'waiting' && due !== undefined ? time(due) : undefined],
    ['expires', expires === undefined ? undefined : time(expires * 1000)],
    ['sent again', redrives > 0 ? count(redrives, 'time') : undefined],
    ['accepted by', accepted.join(', ') || undefined],
    ['failure', failure],
    ...history.map((act): Field => [act.action, actText(act)]),
  ]
}

function blockerText(blocker: Blocker): string {
  const { id, handler, reason } = blocker
  const state = blocker.redriven ? nameInHandler('redriven') : nameInCounts(handler, blocker.state)
  return `${shellWord(id)} (${namesText(blocker)}), ${headwayText(state, blocker)} in ${handler}${reason === undefined ? '' : `: ${reason}`}`
}

function missingFields(handler: HandlerProgress): readonly Field[] {
  return [
    ['handler', handler.name],
    ['  status', progressText(handler)],
  ]
}

function handlerFields(row: HandlerState): readonly Field[] {
  const { name, attempts, runs, changed, since, failure, history, errors = [], turn, pages, cursor } = row
  const state = nameOfRow(row)
  const next = time(nextRunOf(row) ?? changed)
  const isRetried = state === 'retrying' || state === 'waiting'
  const last = errors.at(-1)
  const isLastError = last !== undefined && [last.message, `${last.name}: ${last.message}`].includes(failure ?? '')
  return [
    ['handler', name],
    ['  status', `${state} since ${time(isRetried ? (since ?? changed) : (redrivenAt(row) ?? changed))}`],
    ['  runs', attempts === 0 ? String(runs) : `${runs}, and ${attempts} of them used up an attempt`],
    ['  pages', pages === undefined ? undefined : `${pages.toLocaleString('en')} written`],
    ['  cursor', cursor, 'exact'],
    turn === undefined ? ['  next try', isRetried ? next : undefined] : ['  its turn', time(turn.at)],
    ['  lease ends', state === 'running' ? next : undefined],
    ['  moved to', state === 'moved' ? row.movedTo : undefined],
    ['  reason', isLastError ? undefined : failure],
    ...errors.flatMap((error, n) => attemptFields(error, errors[n - 1])),
    ...history.map((act): Field => [`  ${act.action}`, actText(act)]),
  ]
}

function attemptFields(error: FailedAttempt, before: FailedAttempt | undefined): readonly Field[] {
  const linesOf = (one: FailedAttempt): readonly Field[] =>
    [one, ...one.causes].flatMap(({ name, message, code, frames }, n): Field[] => [
      ['', `${n === 0 ? '' : 'caused by '}${name}${code === undefined ? '' : ` [${code}]`}: ${message}`],
      ...frames.map((frame): Field => ['', `  at ${frameText(frame)}`, 'exact']),
    ])
  const isSame = before !== undefined && String(linesOf(before)) === String(linesOf(error))
  return [
    [`  attempt ${error.attempt}`, `${time(error.at)}${isSame ? ', the same error' : ''}`],
    ...(isSame ? [] : linesOf(error)),
  ]
}

function letterFields({ handler, since, reason }: DeadItem): readonly Field[] {
  return [
    ['dead letter', handler],
    ['  since', time(since)],
    ['  failure', reason],
  ]
}

function actText({ at, by, reason }: HistoryEntry): string {
  return `${time(at)} by ${by}${reason === undefined ? '' : `: ${reason}`}`
}

/** Deeper events show their depth as a number. */
const MAX_INDENT = 6

function describeChain({ events, page, more, earlier }: Chain, own: string): Block {
  const base = Math.min(...events.map(({ depth }) => depth))
  const describeOne = (event: ChainEvent): Block => {
    const { id, depth, handlers, state, forgotten } = event
    const indent = '  '.repeat(Math.min(depth - base, MAX_INDENT))
    const marks = [depth > MAX_INDENT && `depth ${depth}`, id === own && 'this event', forgotten && 'forgotten'].filter(
      Boolean,
    )
    const title = `${indent}${depth === 0 ? '●' : '└'} ${namesText(event)}${marks.length === 0 ? '' : ` (${marks.join(', ')})`}`
    const missing = withoutRow(event).map((one): Field => [`${indent}  ${one.name}`, progressText(one)])
    const isUnseen = handlers.length + missing.length === 0
    const where =
      state === 'relayed' && !isUnseen ? '' : `  ${state === undefined ? 'no row' : nameInOutbox({ state })}`
    const states = handlers.map(
      (row): Field => [
        `${indent}  ${row.name}`,
        // The failures of this event stand above the chain.
        headwayText(nameOfRow(row), row) +
          (id === own || isDone(row) || row.failure === undefined ? '' : `: ${row.failure}`),
      ],
    )
    const unseen = isUnseen && state === 'relayed' ? ', no handler has it' : ''
    return [exact(title), exact(`${indent}  ${shellWord(id)}${where}${unseen}`), fields([...states, ...missing])]
  }
  const troubled = events.filter(
    ({ state, handlers }) =>
      state === 'dead' || handlers.some((row) => !isDone(row) && !isClaimed(row) && !plannedWait(row)),
  )
  return [
    `Causes and effects${page > 1 || more ? `, page ${page}` : ''}:`,
    earlier !== undefined && page === 1 && exact(`Caused by ${shellWord(earlier)}`),
    events.map(describeOne),
    events.length === 0 && 'The chain ends before this page.',
    troubled.length > 0 &&
      `! This chain is not finished: ${count(troubled.length, 'event is', 'events are')} retrying, waiting, parked or dead.`,
    more && `There are more events. Add --page ${page + 1}.`,
  ]
}
