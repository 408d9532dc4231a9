import { omitUndefined } from '../../base/members.ts'
import { isGivenUp, stateOf } from '../../ledger/format/state.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { RowState } from '../../table/row.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { type NameInHandler, stateNameInHandler } from '../state-names.ts'
import { namesOf, type PartialEventNames } from '../stored-messages/dead-item.ts'
import { isUndelivered } from './erase.ts'

/** An event and its state before `forget` ran. */
export type NamedEvent = PartialEventNames & {
  readonly id: string
  /** The state of the event's outbox row, if it has one. */
  readonly state?: RowState
  /**
   * The event's state in each handler. `name` is `consumer/handler`. The state `unknown` means that the ledger still
   * has a copy of the SQS message, but the row with the handler's state is gone.
   */
  readonly handlers?: readonly { readonly name: string; readonly state: HandlerStateName }[]
  /** Set if the event has not been sent yet, or a handler has yet to finish it. */
  readonly undelivered?: true
  /**
   * The handlers that were sent the event but have not started it. They will still run unless you set the `undelivered`
   * option. An empty list means that the handlers are unknown.
   */
  readonly queuedFor?: readonly string[]
  /** Set if the event is a dead letter. After `forget`, it can no longer be redriven. */
  readonly deadLetter?: true
}

/** The state of an event in one handler, such as `handled`, `retrying` or `dead`. @opaque */
type HandlerStateName = Exclude<NameInHandler, 'not started'> | 'unknown'

function stateName({ row }: LedgerEntry): HandlerStateName {
  const name = stateNameInHandler(stateOf(row))
  return name === 'not started' ? 'unknown' : name
}

export function summarizeEvent(event: FoundEvent, queuedFor?: readonly string[]): NamedEvent {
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
