import { omitUndefined } from '../../base/options.ts'
import type { EventNames } from '../../ledger/ledger-row.ts'
import type { OpenState } from '../../ledger/state.ts'
import { rowNames } from '../../table/row.ts'
import type { RowSummary } from '../row-summary.ts'

/** How people know an event. A message that is not an event has no names. */
export type Names = Partial<Pick<EventNames, 'type' | 'source' | 'key' | 'group' | 'sequence'>>

export function namesOf({ type, source, key, group, sequence }: Names = {}): Names {
  return omitUndefined({ type, source, key, group, sequence })
}

/** A dead row in the outbox, or a message that a consumer has given up or parked. */
export type DeadItem = Names & {
  readonly where: 'row' | 'message'
  readonly id: string
  /** `consumer/handler`. For a row: `relay` or `worker`. For a message that SQS moved after 1,000 receives: `sqs`. */
  readonly handler: string
  readonly reason: string
  /** When it became a dead letter, in ms. For a row, which does not store that: when it was created. */
  readonly since: number
  readonly attempts?: number
  /** The dead-letter queue of a message. */
  readonly queueUrl?: string
  /**
   * Only if the ledger stores the message. `parked`: it waits behind a dead letter of its group. `retrying`, `waiting`,
   * `running`: it was sent again, and is not handled yet. `unknown`: its ledger row is gone, so it may have been handled.
   */
  readonly state?: OpenState | 'unknown'
  /** It was sent again, and no consumer has claimed it since. */
  readonly redriven?: true
  /** In a held group: the id of the first event, which this one waits for. */
  readonly behind?: string
  /** For a worker's row that was selected by handler: the handlers that are known to have given it up. */
  readonly handlers?: readonly string[]
}

export function rowItem(row: RowSummary): DeadItem {
  const { id, failure = 'no reason stored', created = 0, type } = row
  const handler = row.origin === undefined ? 'relay' : 'worker'
  return { where: 'row', id, handler, reason: failure, since: created, ...omitUndefined({ type }), ...rowNames(row) }
}

/** The `state` of a `DeadItem`, with `redriven` apart from `dead`. An item without a `state` counts as dead. */
export type ItemState = NonNullable<DeadItem['state']> | 'redriven'

export function itemState({ state = 'dead', redriven }: Pick<DeadItem, 'state' | 'redriven'>): ItemState {
  return redriven ? 'redriven' : state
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
      const [states = {}, state] = [counts.get(item.handler), itemState(item)]
      counts.set(item.handler, { ...states, [state]: (states[state] ?? 0) + 1 })
    },
    read: () => (counts.size === 0 ? undefined : Object.fromEntries(counts)),
  }
}
