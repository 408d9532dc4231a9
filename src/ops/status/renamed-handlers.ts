import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import type { RowKey } from '../../table/row.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import { type NameHistory, namesOfConsumer, namesOfWorker, newNamesOf } from '../dead-letters/name-history.ts'
import { readSummaries } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { typesIn } from '../wiring/handler-names.ts'
import { historyOf } from '../wiring/version-history.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { WiredWorker } from '../wiring/workers.ts'
import type { StatusFacts } from './status-facts.ts'

/*
 * What is the next step for the events that are still listed under a handler's old name? That name is deployed for none
 * of its types, and has new names. The first rule that applies decides.
 *
 *   1. It has dead letters or parked events.                            move
 *   2. A new name has dead letters.                                     redrive
 *   3. One of its retries is not late yet, or a new name has some.      wait
 *   4. Otherwise.                                                       discard
 */

/** The unfinished events of a handler that seems to have been renamed, split or merged. */
export type RenamedHandler = {
  readonly name: string
  readonly newNames: readonly string[]
  /** Its dead letters and parked events. Of a worker's dead rows, only the first 100 count. */
  readonly stored: number
  /** Its retrying and waiting events, which it will never try again. `late` of them are past their time. */
  readonly open: number
  readonly late: number
  readonly next:
    | { readonly step: 'move' | 'wait' | 'discard' }
    | { readonly step: 'redrive'; readonly handlers: readonly string[] }
}

type Receivers = { readonly consumers: readonly WiredConsumer[]; readonly workers: readonly WiredWorker[] }
type Counts = Pick<RenamedHandler, 'stored' | 'open' | 'late'> & { readonly dead: number }

/** It sends a request only if there are dead rows, and a handler of a worker has new names. */
export async function readRenamedHandlers(
  system: CheckedSystem,
  facts: StatusFacts,
  { consumers, workers }: Receivers,
  deadRows: readonly RowKey[],
): Promise<readonly RenamedHandler[]> {
  const ofWorkers = workers.map(namesOfWorker).flatMap(replacedIn)
  const keys = ofWorkers.length === 0 ? [] : deadRows.slice(0, KEYS_PER_READ).map(({ pk, sk }) => ({ pk, sk }))
  // `status` reports a denied read of the dead rows elsewhere.
  const rows = keys.length === 0 ? [] : await ifAllowed(readSummaries(system, keys), '', new Set())
  const deadIn = (rows ?? []).flatMap(({ state, failure }) => (state === 'dead' && handlerInFailure(failure)) || [])

  const countsOf = (name: string): Counts => {
    const { dead = 0, parked = 0, retrying = 0, waiting = 0, late = 0 } = facts.handlers.find(named(name)) ?? {}
    const planned = facts.planned?.filter(named(name)) ?? []
    const allDead = dead + deadIn.filter((one) => one === name).length
    return {
      dead: allDead,
      stored: allDead + parked,
      open: planned.reduce((sum, { count }) => sum + count, retrying + waiting),
      late: planned.reduce((sum, one) => sum + one.late, late),
    }
  }

  const replaced = new Map([...consumers.map(namesOfConsumer).flatMap(replacedIn), ...ofWorkers])
  return [...replaced].flatMap(([name, newNames]) => {
    const { stored, open, late } = countsOf(name)
    return stored + open === 0 ? [] : { name, newNames, stored, open, late, next: nextStep(name, newNames, countsOf) }
  })
}

const named =
  (name: string) =>
  (one: { readonly name: string }): boolean =>
    one.name === name

/** Pairs each name that is no longer deployed with its new names, if it has any. */
function replacedIn(history: NameHistory): readonly (readonly [string, readonly string[]])[] {
  const { handlers } = historyOf(history).ofType()
  return handlers.flatMap(({ name }) => {
    const types = [...new Set(history.manifests.flatMap((manifest) => typesIn(manifest, name) ?? []))]
    if (types.some((type) => history.takersOf(type).includes(name))) return []

    const newNames = [...new Set(types.flatMap((type) => newNamesOf(history, name, type)))].sort()
    return newNames.length === 0 ? [] : [[name, newNames] as const]
  })
}

function nextStep(
  name: string,
  newNames: readonly string[],
  countsOf: (name: string) => Counts,
): RenamedHandler['next'] {
  const { stored, open, late } = countsOf(name)
  if (stored > 0) return { step: 'move' }

  const handlers = newNames.filter((one) => countsOf(one).dead > 0)
  if (handlers.length > 0) return { step: 'redrive', handlers }

  const isUnderWay = late < open || newNames.some((one) => countsOf(one).open + countsOf(one).stored > 0)
  return { step: isUnderWay ? 'wait' : 'discard' }
}
