import { pluralize, shellQuote } from '../../base/words.ts'
import { formatTime } from '../format.ts'
import type { InternalConcern, Notice } from '../notice.ts'
import { DEFAULT_PERIODS, earliestExpiry, type RetentionPeriod, readRetentionPeriods } from '../store/row-retention.ts'
import type { CheckedSystem } from '../system.ts'
import { readVerifierState, type VerifierState } from '../verify/dynamo-verifier-state.ts'
import { LOST_AFTER_MS } from '../wiring/classify-unfinished.ts'
import { type HandlerHistory, handlerHistories, type Versions } from '../wiring/rollbacks.ts'
import type { WiredWorker } from '../wiring/workers.ts'

/*
 * What does `status` say about a handler that was rolled back? It scans no table, so only the verifier can tell it what
 * the handler has missed. The first rule that applies decides.
 *
 *   1. The verifier has found missed events.                 a concern, with the date on which the first expires
 *   2. The handler is back.                                  nothing
 *   3. A scan that began well after its last run has ended.  a note
 *   4. Otherwise.                                            a concern, with the earliest date on which one can expire
 *
 * It never prints the `discard` that confirms a removal, because people paste what it prints.
 */

type Findings = { readonly concerns: readonly InternalConcern[]; readonly notes: readonly Notice[] }

/** A handler that was rolled back, with all its types. */
type RolledBack = { readonly name: string; readonly own: readonly HandlerHistory[] }

const REPAIR = 'Follow "Roll back" in docs/guides/changes.md'
const IF_REMOVED =
  'If it is gone for good, follow "Remove a handler" there, or "Rename a handler" if another name does its work'

/** Sends no request unless a handler was rolled back. */
export async function readRollbacks(
  system: CheckedSystem,
  consumers: readonly Versions[],
  workers: readonly WiredWorker[],
): Promise<Findings> {
  const handlers = [...consumers, ...workers].flatMap(rolledBackIn)
  if (handlers.length === 0) return { concerns: [], notes: [] }

  // `status` reports a failure of these reads elsewhere.
  const stored = await readVerifierState(system).catch(() => undefined)
  const periods = await readRetentionPeriods(system).catch(() => DEFAULT_PERIODS)
  const all = handlers.map((handler) => describe(handler, stored?.state, periods, system.clock.now()))
  return { concerns: all.flatMap(({ concerns }) => concerns), notes: all.flatMap(({ notes }) => notes) }
}

function rolledBackIn(versions: Versions): readonly RolledBack[] {
  const all = handlerHistories(versions).filter(({ wasRolledBack }) => wasRolledBack)
  return Array.from(
    Map.groupBy(all, ({ name }) => name),
    ([name, own]) => ({ name, own }),
  )
}

function describe(
  { name, own }: RolledBack,
  state: VerifierState | undefined,
  periods: readonly RetentionPeriod[],
  now: number,
): Findings {
  const absent = own.filter(({ isAbsent }) => isAbsent)
  const types = absent.map(({ type }) => shellQuote(type)).join(', ')
  const since = Math.min(...own.map(({ lastSeen }) => lastSeen))
  const awaited = `${name} is awaited: an earlier version is back, and does not run it for ${types}`
  const concern = (text: string): Findings => ({
    concerns: [{ kind: 'rolled-back', text, command: 'verify', ...(absent.length > 0 && { since }) }],
    notes: [],
  })

  const missed = missedBy(name, state)
  if (missed !== undefined) {
    const { events, expires } = missed
    const date =
      expires === undefined ? '' : `, and the first ${expires > now ? 'expires' : 'expired'} on ${formatTime(expires)}`
    const lost = `has missed ${missed.isPartial ? 'at least ' : ''}${pluralize(events, 'event')}${date}. ${REPAIR}`
    return concern(absent.length > 0 ? `${awaited}. It ${lost}. ${IF_REMOVED}` : `${name} is back, but ${lost}`)
  }
  if (absent.length === 0) return { concerns: [], notes: [] }

  const checkedUntil = (state?.last?.began ?? 0) - LOST_AFTER_MS
  if (checkedUntil > since && earliestExpiry(periods, checkedUntil) > now) {
    const text = `${awaited}. The verifier has found no missed event. ${REPAIR}. ${IF_REMOVED}.`
    return { concerns: [], notes: [{ kind: 'rolled-back', text }] }
  }

  const earliest = formatTime(earliestExpiry(periods, since))
  return concern(`${awaited}. If it has missed events, they expire from ${earliest} on. ${REPAIR}. ${IF_REMOVED}`)
}

type Missed = { readonly events: number; readonly expires: number | undefined; readonly isPartial: boolean }

/** The stored state lists only the first losses of consumers, and counts the others. It only counts those of workers. */
function missedBy(name: string, state: VerifierState | undefined): Missed | undefined {
  const { listed = [], counted = [] } = state?.losses ?? {}
  const named = listed.filter(({ handlers }) => handlers.includes(name))
  const ofWorker = counted.filter(({ handlers }) => handlers?.includes(name))
  const unlisted = counted.filter(({ consumer }) => named.some((loss) => loss.consumer === consumer))
  const events = ofWorker.reduce((sum, { count }) => sum + count, named.length)
  if (events === 0) return undefined

  const dates = [...named, ...ofWorker, ...unlisted].flatMap(({ expires }) => expires ?? [])
  return { events, expires: dates.length === 0 ? undefined : Math.min(...dates), isPartial: unlisted.length > 0 }
}
