import { systemClock } from '../base/clock.ts'
import { WAIT_REASON_PREFIX } from '../base/stored-texts.ts'
import { pluralize, shellQuote } from '../base/words.ts'
import type { FailedAttempt } from '../ledger/format/ledger-row.ts'
import { hasWaited, isDeclined, isDone, redrivenAt } from '../ledger/format/state.ts'
import type { HandlerState } from '../ledger/store/ledger-entries.ts'
import { formatTime } from '../ops/format.ts'
import { hasUnprovenRun } from '../ops/lapsed-claim.ts'
import { failureBeforeTurn, headwayText, nextRunOf, stateNameOfRow } from '../ops/planned-waits.ts'
import type { HistoryEntry, RowSummary } from '../ops/row-summary.ts'
import type { EventNote } from '../ops/show/event-notes.ts'
import { userFrames } from '../ops/show/frame-text.ts'
import { type EventView, type InternalEventView, notSentText } from '../ops/show/show-event.ts'
import type { Blocker } from '../ops/show/waits-behind.ts'
import { stateNameInOutbox } from '../ops/state-names.ts'
import { pauseText } from '../ops/status/concerns.ts'
import type { DeadItem, PartialEventNames } from '../ops/stored-messages/dead-item.ts'
import { type HandlerProgress, handlersWithoutRow, progressText } from '../ops/wiring/handler-progress.ts'
import { rowNames } from '../table/row.ts'
import type { Field } from './render.ts'
import { describeChain, namesText } from './render-chain.ts'
import { describeTotals } from './render-totals.ts'
import { type Block, fields, logCommandBlock, notChecked, verbatim } from './report.ts'

export function describeEvent(view: EventView | InternalEventView, { isScanned = false } = {}): Block {
  const { id, row, event, body, handlers, deadLetters, chain, totals, owedBy, waitsBehind = [], pauses = [] } = view
  const { source, key, group, sequence, type }: PartialEventNames = event ?? { ...(row && rowNames(row)) }
  const timer = 'timer' in view ? view.timer : undefined
  const head: readonly Field[] = [
    ['event', shellQuote(id), 'exact'],
    ['state', stateText(view, isScanned)],
    ...Object.entries({ source, key, group }).map(
      ([name, value]): Field => [name, value && shellQuote(value), 'exact'],
    ),
    ['timer', timer && shellQuote(timer), 'split'],
    ['sequence', sequence?.toString()],
    ['type', type || row?.type],
    ...(row === undefined ? [] : rowFields(row)),
    ['not accepted by', view.notAcceptedBy?.join(', ')],
    ['sent', view.lost?.sentAt === undefined ? undefined : formatTime(view.lost.sentAt)],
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
      ...handlersWithoutRow(view).map(missingFields),
      ...unexplained.map(letterFields),
    ].map(fields),
    notSentText(view) ?? (isUnseen && 'No known handler has started it.'),
    view.notes?.map(describeNote),
    chain && describeChain(chain, id),
    totals && totals.effects > 1 && describeTotals(totals, id),
    view.unchecked?.length && notChecked(view),
    body !== undefined && verbatim(body),
  ]
  return parts.filter(Boolean).map((part, n) => [n > 0 && verbatim(''), part])
}

function describeNote(note: string | EventNote): Block {
  return typeof note === 'string' ? note : [note.text, note.shell !== undefined && logCommandBlock(note.shell)]
}

function stateText({ row, forgotten, lost }: Omit<EventView, 'notes'>, isScanned: boolean): string {
  if (lost !== undefined) return 'lost'
  const elsewhere = isScanned ? 'or is in another outbox' : 'is in another outbox, or needs --scan'
  if (row === undefined)
    return `no row found: it has expired, ${elsewhere}${forgotten ? '. The event was forgotten' : ''}`
  const state = stateNameInOutbox(row)
  return row.forgotten === undefined ? state : `${state}, data deleted ${formatTime(row.forgotten)}`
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
    ['created', created === undefined ? undefined : formatTime(created)],
    ['due', state === 'scheduled' && due !== undefined ? formatTime(due) : undefined],
    ['expires', expires === undefined ? undefined : formatTime(expires * 1000)],
    ['sent again', redrives > 0 ? pluralize(redrives, 'time') : undefined],
    ['accepted by', accepted.join(', ') || undefined],
    ['failure', failure],
    ...history.map((act): Field => [act.action, actText(act)]),
  ]
}

function blockerText(blocker: Blocker): string {
  const { id, handler, reason } = blocker
  const state = blocker.redriven ? 'redriven' : blocker.state
  return `${shellQuote(id)} (${namesText(blocker)}), ${headwayText(state, blocker)} in ${handler}${reason === undefined ? '' : `: ${reason}`}`
}

function missingFields(handler: HandlerProgress): readonly Field[] {
  return [
    ['handler', handler.name],
    ['  status', progressText(handler)],
  ]
}

function handlerFields(row: HandlerState): readonly Field[] {
  const { name, attempts, runs, changed, since, failure, history, errors = [], turn, pages, cursor } = row
  const state = stateNameOfRow(row)
  const next = formatTime(nextRunOf(row) ?? changed)
  const isRetried = state === 'retrying' || state === 'waiting'
  const allRuns = `${hasUnprovenRun(row) ? 'at most ' : ''}${runs}${pages === undefined ? '' : ' for all pages'}`
  const last = errors.at(-1)
  const isLastError = last !== undefined && [last.message, `${last.name}: ${last.message}`].includes(failure ?? '')
  const failed = failureBeforeTurn(row)

  return [
    ['handler', name],
    ['  failed', failed],
    ['  status', `${state} since ${formatTime(isRetried ? (since ?? changed) : (redrivenAt(row) ?? changed))}`],
    ['  declined', isDeclined(row) && !row.skippedFor ? '`when` was false, so the handler did not run' : undefined],
    [
      '  skipped',
      isDeclined(row) && row.skippedFor
        ? `${row.skippedFor.join(' and ')} had finished the event, so it did not run again under this name`
        : undefined,
    ],
    ['  runs', attempts === 0 || runs === 0 ? allRuns : `${allRuns}, and ${attempts} of them used up an attempt`],
    ['  pages', pages === undefined ? undefined : `${pages.toLocaleString('en')} written`],
    ['  cursor', cursor, 'exact'],
    turn === undefined ? ['  next try', isRetried ? next : undefined] : ['  its turn', formatTime(turn.at)],
    ['  lease ends', state === 'running' ? next : undefined],
    ['  moved to', state === 'moved' ? row.movedTo : undefined],
    reasonField(row, isLastError || failed !== undefined ? undefined : failure),
    ...errors.flatMap((error, n) => attemptFields(error, errors[n - 1])),
    ...history.map((act): Field => [`  ${act.action}`, actText(act)]),
  ]
}

/** A finished event keeps the reason of its last wait, which must not read as if it were still waiting. */
function reasonField(row: HandlerState, reason: string | undefined): Field {
  const isPast = isDone(row) && (hasWaited(row) || reason?.startsWith(WAIT_REASON_PREFIX))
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
    [`  attempt ${error.attempt}`, `${formatTime(error.at)}${isSame ? ', the same error' : ''}`],
    ...(isSame ? [] : linesOf(error)),
  ]
}

function letterFields({ handler, since, reason }: DeadItem): readonly Field[] {
  return [
    ['dead letter', handler],
    ['  since', formatTime(since)],
    ['  failure', reason],
  ]
}

function actText({ at, by, reason }: HistoryEntry): string {
  return `${formatTime(at)} by ${by}${reason === undefined ? '' : `: ${reason}`}`
}
