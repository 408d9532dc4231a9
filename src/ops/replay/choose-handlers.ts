import { cursorOf, type State, stateOf, wasHandled } from '../../ledger/state.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { type CheckedSystem, type ConsumerResources, ledgerNamed } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { type HandlerRow, readHandlers, staysDiscarded } from './read-handlers.ts'
import type { ReplayOptions } from './replay-options.ts'

/** What a replay does with one event. */
export type HandlerChoice = {
  /** The handlers that get it, each with the state of its ledger row. `unknown`: the ledger cannot be read. */
  readonly subscribers: readonly {
    readonly name: string
    readonly state: State | 'unknown'
    readonly hasFinished?: boolean
    /** It goes on from its cursor, so it writes no page again. */
    readonly hasCursor?: boolean
  }[]
  /** The handlers for which it stays discarded. */
  readonly discarded: readonly string[]
  /** Why no handler gets it. Absent if none needs it. */
  readonly because?: 'dead' | 'discarded' | 'too-old' | 'other-type'
}

export type Choose = (row: PendingRow) => Promise<HandlerChoice>

export const subscriberOf = ({ name, row }: HandlerRow): HandlerChoice['subscribers'][number] => ({
  name,
  state: stateOf(row),
  hasFinished: wasHandled(row),
  hasCursor: cursorOf(row) !== undefined,
})

/** Chooses all handlers but those for which an event was discarded. Errors of the AWS SDK stop the replay. */
export function chooseUndiscarded(
  system: CheckedSystem,
  { ledgerTable }: ConsumerResources,
  { handlers = [], withDiscarded }: ReplayOptions,
  unchecked: Unchecked,
): Choose {
  const ledger = ledgerNamed(system, ledgerTable)
  const names = [...new Set(handlers)]
  // The role of an older version may replay without reading the ledger.
  const denied = `which events were discarded, so none is left out: that needs dynamodb:BatchGetItem on table ${ledgerTable}`
  let isDenied = false
  return async (row) => {
    const rows = isDenied ? undefined : await ifAllowed(readHandlers(ledger, names, row), denied, unchecked)
    isDenied ||= rows === undefined
    if (rows === undefined) return { subscribers: names.map((name) => ({ name, state: 'unknown' })), discarded: [] }
    const discarded = withDiscarded ? [] : rows.filter(staysDiscarded)
    const subscribers = rows.filter((one) => !discarded.includes(one)).map(subscriberOf)
    return {
      subscribers,
      discarded: discarded.map(({ name }) => name),
      ...(subscribers.length === 0 && { because: 'discarded' }),
    }
  }
}
