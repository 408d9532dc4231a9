import { omitUndefined } from '../../base/members.ts'
import type { Stop } from '../../base/stop-reason.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import type { OpenState } from '../../ledger/format/state.ts'
import { rowNames } from '../../table/row.ts'
import type { RowSummary } from '../row-summary.ts'
import { type ItemState, stateNameInListing } from '../state-names.ts'

/** The human-readable identifiers of an event. They are all absent for a message that is not an event. */
export type PartialEventNames = Partial<Pick<EventNames, 'type' | 'source' | 'key' | 'group' | 'sequence'>>

export function namesOf({ type, source, key, group, sequence }: PartialEventNames = {}): PartialEventNames {
  return omitUndefined({ type, source, key, group, sequence })
}

/**
 * An entry in the list of dead letters: a dead outbox row, a message that a consumer has dead-lettered, or a message
 * that is waiting behind a dead letter of its group.
 */
export type DeadItem = PartialEventNames & {
  readonly where: 'row' | 'message'
  readonly id: string
  /**
   * Where the event failed, as `consumer/handler`. It is `relay` or `worker` for a dead outbox row, and `sqs` for a
   * message that SQS moved to the DLQ after 1,000 receives.
   */
  readonly handler: string
  readonly reason: string
  /**
   * When the event became a dead letter, in epoch milliseconds. Outbox rows do not store that time, so they report
   * their creation time.
   */
  readonly since: number
  readonly attempts?: number
  /** The URL of the consumer's dead-letter queue. Absent for an outbox row. */
  readonly queueUrl?: string
  /**
   * The event's state, if the ledger stores its message. `parked`: it waits behind a dead letter of its group.
   * `retrying`, `waiting`, `running`: it was sent again, and is not handled yet. `unknown`: its ledger row is gone, so
   * it may have been handled.
   */
  readonly state?: OpenState | 'unknown'
  /** Set if the event was redriven, and no consumer has started it yet. */
  readonly redriven?: true
  /** If the event is waiting behind a dead letter (`parked`): the id of the event that blocks its group. */
  readonly behind?: string
  /**
   * The handlers that are known to have failed. Set only if you filtered by handler name, and the event failed in a
   * worker (a consumer that polls the outbox table).
   */
  readonly handlers?: readonly string[]
  /**
   * If a destination has rejected the event: its destinations that have not accepted it.
   * @hidden
   */
  readonly notAcceptedBy?: readonly string[]
  /**
   * Set if the handler has not run, because other names have begun the event. Read it with `stopOf`.
   * @hidden
   */
  readonly stop?: Stop
}

export function rowItem(row: RowSummary): DeadItem {
  const { id, failure = 'no reason stored', created = 0, type, group, stop } = row
  const handler = row.origin === undefined ? 'relay' : 'worker'
  return {
    where: 'row',
    id,
    handler,
    reason: failure,
    since: created,
    ...omitUndefined({ type, group, stop }),
    ...rowNames(row),
  }
}

/** Numbers of events by handler, and then by state: `{ 'shop/mail': { dead: 1, parked: 49 } }`. */
export type HandlerCounts = Readonly<Record<string, Readonly<Partial<Record<ItemState, number>>>>>

/** Counts items without keeping them. `read` returns undefined if there were none. */
export function createCounts(): {
  readonly add: (item: DeadItem) => void
  readonly read: () => HandlerCounts | undefined
} {
  const counts = new Map<string, Partial<Record<ItemState, number>>>()
  return {
    add: (item) => {
      const states = counts.get(item.handler) ?? {}
      const state = stateNameInListing(item)
      counts.set(item.handler, { ...states, [state]: (states[state] ?? 0) + 1 })
    },
    read: () => (counts.size === 0 ? undefined : Object.fromEntries(counts)),
  }
}
