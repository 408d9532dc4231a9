import { systemClock } from '../base/clock.ts'
import { WAITS_BECAUSE } from '../base/stored-texts.ts'
import type { FailedAttempt } from '../ledger/format/ledger-row.ts'
import { hasWaited, isDeclined, isDone, redrivenAt } from '../ledger/format/state.ts'
import type { HandlerState } from '../ledger/store/ledger-entries.ts'
import { hasUnprovenRun } from '../ops/lapsed-claim.ts'
import { failureBeforeTurn, headwayText, nameOfRow, nextRunOf } from '../ops/planned-waits.ts'
import type { HistoryEntry, RowSummary } from '../ops/row-summary.ts'
import type { EventNote } from '../ops/show/event-notes.ts'
import { userFrames } from '../ops/show/frame-text.ts'
import { type EventView, type NotedEvent, notSentText } from '../ops/show/show-event.ts'
import type { Blocker } from '../ops/show/waits-behind.ts'
import { nameInCounts, nameInHandler, nameInOutbox } from '../ops/state-names.ts'
import { pauseText } from '../ops/status/concerns.ts'
import type { DeadItem, Names } from '../ops/stored-messages/dead-item.ts'
import { LOST_TEXT } from '../ops/verify/words.ts'
import { type HandlerProgress, progressText, withoutRow } from '../ops/wiring/owed.ts'
import { count, shellWord, time } from '../ops/words.ts'
import { rowNames } from '../table/row.ts'
import type { Field } from './render.ts'
import { describeChain, namesText } from './render-chain.ts'
import { describeTotals } from './render-totals.ts'
import { type Block, exact, fields, notChecked } from './report.ts'

export function describeEvent(view: EventView | NotedEvent, { isScanned = false } = {}): Block {
  const { id, row, event, body, handlers, deadLetters, chain, totals, owedBy, waitsBehind = [], pauses = [] } = view
  const { source, key, group, sequence, type }: Names = event ?? { ...(row && rowNames(row)) }
  const head: readonly Field[] = [
    ['event', shellWord(id), 'exact'],
    ['state', stateText(view, isScanned)],
    ...Object.entries({ source, key, group }).map(([name, value]): Field => [name, value && shellWord(value), 'exact']),
    ['sequence', sequence?.toString()],
    ['type', type || row?.type],
    ...(row === undefined ? [] : rowFields(row)),
    ['not accepted by', view.notAcceptedBy?.join(', ')],
    ['sent', view.lost?.sentAt === undefined ? undefined : time(view.lost.sentAt)],
    ['not finished by', owedBy.map(({ name }) => name).join(', ') || undefined],
    ...waitsBehind.map((blocker): Field => ['waits behind', blockerText(blocker)]),
    ...pauses.map((pause): Field => ['pause', pauseText(pause, systemClock.now())]),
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
    notSentText(view) ?? (isUnseen && 'No known handler has started it.'),
    view.notes?.map(describeNote),
    chain && describeChain(chain, id),
    totals && totals.effects > 1 && describeTotals(totals, id),
    view.unchecked?.length && notChecked(view),
    body !== undefined && exact(body),
  ]
  return parts.filter(Boolean).map((part, n) => [n > 0 && exact(''), part])
}

function describeNote(note: string | EventNote): Block {
  return typeof note === 'string' ? note : [note.text, note.shell !== undefined && exact(`  ${note.shell}`)]
}

function stateText({ row, forgotten, lost }: Omit<EventView, 'notes'>, isScanned: boolean): string {
  if (lost !== undefined) return 'lost'
  const elsewhere = isScanned ? 'or is in another outbox' : 'is in another outbox, or needs --scan'
  if (row === undefined)
    return `no row found: it has expired, ${elsewhere}${forgotten ? '. The event was forgotten' : ''}`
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
  const allRuns = `${hasUnprovenRun(row) ? 'at most ' : ''}${runs}${pages === undefined ? '' : ' for all pages'}`
  const last = errors.at(-1)
  const isLastError = last !== undefined && [last.message, `${last.name}: ${last.message}`].includes(failure ?? '')
  const failed = failureBeforeTurn(row)
  return [
    ['handler', name],
    ['  failed', failed],
    ['  status', `${state} since ${time(isRetried ? (since ?? changed) : (redrivenAt(row) ?? changed))}`],
    ['  declined', isDeclined(row) ? '`when` was false, so the handler did not run' : undefined],
    ['  runs', attempts === 0 ? allRuns : `${allRuns}, and ${attempts} of them used up an attempt`],
    ['  pages', pages === undefined ? undefined : `${pages.toLocaleString('en')} written`],
    ['  cursor', cursor, 'exact'],
    turn === undefined ? ['  next try', isRetried ? next : undefined] : ['  its turn', time(turn.at)],
    ['  lease ends', state === 'running' ? next : undefined],
    ['  moved to', state === 'moved' ? row.movedTo : undefined],
    reasonField(row, isLastError || failed !== undefined ? undefined : failure),
    ...errors.flatMap((error, n) => attemptFields(error, errors[n - 1])),
    ...history.map((act): Field => [`  ${act.action}`, actText(act)]),
  ]
}

/** A finished event keeps the reason of its last wait, which must not read as if it were still waiting. */
function reasonField(row: HandlerState, reason: string | undefined): Field {
  const isPast = isDone(row) && (hasWaited(row) || reason?.startsWith(WAITS_BECAUSE))
  return isPast ? ['  last wait', reason?.replace(/^waits /, '')] : ['  reason', reason]
}

function attemptFields(error: FailedAttempt, before: FailedAttempt | undefined): readonly Field[] {
  const linesOf = (one: FailedAttempt): readonly Field[] =>
    [one, ...one.causes].flatMap(({ name, message, code, frames }, n): Field[] => [
      ['', `${n === 0 ? '' : 'caused by '}${name}${code === undefined ? '' : ` [${code}]`}: ${message}`],
      ...userFrames({ name, message, frames }).map((frame): Field => ['', `  at ${frame}`, 'exact']),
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
