import { omitUndefined } from '../../base/members.ts'
import { addOne, createTally } from '../tally.ts'
import type { WithUnchecked } from '../unchecked.ts'

export type DiscardRelatedSummary = WithUnchecked & {
  /** The id of the event. */
  readonly id: string
  /**
   * True if none of the selected handlers will start the event or its follow-up events from now on. In a dry run, true
   * if a real run is expected to achieve that. This covers only known handlers: those listed in the deployment's
   * configuration, and those that have already run an event of the same type.
   */
  readonly stopped: boolean
  /** Why `stopped` is false, and what to do about it. */
  readonly problems?: readonly string[]
  /** Set if `handler` is `<consumer>/-`, and that consumer's handlers can still run an event. Says how to stop them. */
  readonly warnings?: readonly string[]
  /** The number of direct and indirect follow-up events found so far. */
  readonly effects: number
  /** The number of ledger rows discarded, or to be discarded in a dry run. There is one row per event and handler. */
  readonly rows: number
  /** The discarded rows, counted by handler and previous state: `{ 'mail/send': { 'not started': 80 } }`. */
  readonly counts: Readonly<Record<string, Readonly<Record<string, number>>>>
  /**
   * How many of the rows in `counts` were closed only as a precaution. Their handlers were not known to be waiting for
   * the event, but could get it after a deployment or a redelivery. Absent if there are none.
   */
  readonly precautions?: number
  /** The discarded rows, counted by event type. */
  readonly types: Readonly<Record<string, number>>
  /**
   * How many of the discarded rows had a running handler. Such a handler can no longer commit, but may still call an
   * external service.
   */
  readonly running: number
  /**
   * How many unfinished events could not be discarded, because no handler is known for their type. A handler is unknown
   * if it has never run and the deployment's configuration does not list it. Such a handler would still receive these
   * events, even if `stopped` is true.
   */
  readonly withoutHandler?: number
  /**
   * The unfinished events that were left alone because the `handler` option did not select their handler. Has the same
   * format as `counts`.
   */
  readonly spared?: Readonly<Record<string, Readonly<Record<string, number>>>>
  /** The number of groups that were blocked by a dead letter, and that this call has resumed. */
  readonly woken?: number
  /** The number of messages that remain in the dead-letter queues. Messages of discarded events will not run again. */
  readonly leftover?: number
  /** Set if `signal` aborted the call before it finished. */
  readonly aborted?: true
}

export type StopFanOutResult = {
  /** Only the summary of one event has an `id`. Only that of a list has `handled` and `missing`. */
  readonly summary: Omit<DiscardRelatedSummary, 'id'> & {
    readonly id?: string
    readonly handled?: readonly string[]
    readonly missing?: readonly string[]
  }
  /** The discarded work without the precautions. `counts` counts its rows, and `types` its events. */
  readonly work: Pick<DiscardRelatedSummary, 'counts' | 'types'>
  /** The number of named events. */
  readonly events: number
  /** The ids of the named events that at least one selected handler has run to the end. */
  readonly handled: readonly string[]
  /** The follow-up events whose work was discarded, counted by type. */
  readonly followUps: Readonly<Record<string, number>>
}

type DiscardedRow = {
  readonly id: string
  readonly handler: string
  /** The state before the discard. */
  readonly state: string
  readonly type: string | undefined
  readonly isPrecaution?: boolean
}

/** Counts the discarded rows. It does not keep them, because a fan-out can have very many. */
export type StopCounter = {
  readonly add: (row: DiscardedRow) => void
  readonly read: () => Pick<StopFanOutResult, 'work' | 'followUps'> & {
    readonly totals: Pick<DiscardRelatedSummary, 'rows' | 'counts' | 'precautions' | 'types' | 'running'>
  }
}

/** `roots` has the ids of the named events. All others count as follow-up events. */
export function createStopCounter(roots: ReadonlySet<string>): StopCounter {
  const all = { tally: createTally(), types: new Map<string, number>() }
  const work = { tally: createTally(), rows: 0, typeById: new Map<string, string>() }

  const add: StopCounter['add'] = ({ id, handler, state, type = 'unknown', isPrecaution }) => {
    all.tally.add(handler, state)
    addOne(all.types, type)
    if (isPrecaution) return

    work.tally.add(handler, state)
    work.rows += 1
    work.typeById.set(id, type)
  }

  const read: StopCounter['read'] = () => {
    const counts = all.tally.counts()
    const rows = sum(all.types.values())
    const types = new Map<string, number>()
    const followUpTypes = new Map<string, number>()
    for (const [id, type] of work.typeById) {
      addOne(types, type)
      if (!roots.has(id)) addOne(followUpTypes, type)
    }

    return {
      totals: {
        rows,
        counts,
        ...omitUndefined({ precautions: rows - work.rows || undefined }),
        types: Object.fromEntries(all.types),
        running: sum(Object.values(counts).map((states) => states['running'] ?? 0)),
      },
      work: { counts: work.tally.counts(), types: Object.fromEntries(types) },
      followUps: Object.fromEntries(followUpTypes),
    }
  }

  return { add, read }
}

const sum = (amounts: Iterable<number>): number => [...amounts].reduce((total, amount) => total + amount, 0)
