import { omitUndefined } from '../../base/options.ts'
import type { LedgerEntry } from '../../ledger/ledger-entries.ts'
import { isGivenUp, type State, stateOf } from '../../ledger/state.ts'
import type { RowState } from '../../table/row.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { type Names, namesOf } from '../letters/dead-item.ts'
import { isUndelivered } from './erase.ts'

/** An event as it was before the call. */
export type NamedEvent = Names & {
  readonly id: string
  /** Of its row in the outbox, if it has one: `waiting` means scheduled. */
  readonly state?: RowState
  /** Its state in each handler, as `consumer/handler`. `unknown`: only its stored message is left. */
  readonly handlers?: readonly { readonly name: string; readonly state: HandlerStateName }[]
  /** It was not sent yet, or a handler is still going to run. */
  readonly undelivered?: true
  /** The handlers that it was sent to, and that have not started. Only `undelivered` keeps them from running. Empty: they are not known. */
  readonly queuedFor?: readonly string[]
  /** It is a dead letter. Once it is forgotten, it cannot be redriven. */
  readonly deadLetter?: true
}

/** The state of an event in one handler, such as `handled`, `retrying` or `dead`. @opaque */
type HandlerStateName = Exclude<State, 'none' | 'alone' | 'exhausted'> | 'unknown'

function stateName({ row }: LedgerEntry): HandlerStateName {
  const state = stateOf(row)
  if (state === 'none') return 'unknown'
  if (state === 'alone') return 'running'
  return state === 'exhausted' ? 'dead' : state
}

export function describe(event: FoundEvent, queuedFor?: readonly string[]): NamedEvent {
  const { id, names, row, ledgerEntries, copies = [] } = event
  const onlyCopied = copies
    .flatMap(({ kind, items }) => (kind === 'only' ? items : []))
    .filter(({ handler }) => !ledgerEntries.some(({ name }) => name === handler))
  const handlers = [
    ...ledgerEntries.map((one) => ({ name: one.name, state: stateName(one) })),
    ...onlyCopied.map(({ handler }) => ({ name: handler, state: 'dead' as const })),
  ]
  const isDeadLetter =
    row?.summary.state === 'dead' ||
    onlyCopied.length > 0 ||
    ledgerEntries.some((one) => one.row === undefined || isGivenUp(one.row))
  return {
    id,
    ...namesOf(names),
    ...omitUndefined({ state: row?.summary.state, queuedFor }),
    handlers,
    ...((isUndelivered(event) || (queuedFor?.length ?? 0) > 0) && { undelivered: true }),
    ...(isDeadLetter && { deadLetter: true }),
  }
}
