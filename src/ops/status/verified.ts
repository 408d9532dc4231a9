import { errorName } from '../../base/errors.ts'
import type { NotedConcern } from '../notice.ts'
import type { CheckedSystem } from '../system.ts'
import { isDenied, type Unchecked } from '../unchecked.ts'
import { readVerifierState } from '../verify/dynamo-verifier-state.ts'
import type { UnaccountedEvent } from '../verify/findings.ts'
import { eventOf, totalOf } from '../verify/kept-losses.ts'
import { isLate } from '../verify/verifier.ts'
import { count, shellWord, time } from '../words.ts'

/** What the verifier has stored. Times are in ms since 1970. */
export type Verified = {
  /** When its last whole pass ended. Absent before the first one. */
  readonly at?: number
  /** The deliveries that this pass has counted. */
  readonly checked: number
  /** Those of them that it has looked up in a ledger. Absent if the verifier has an older version. */
  readonly lookedUp?: number
  /** Those that it could not follow, including deliveries to other destinations. `verify` says why. */
  readonly unknown: number
  /** Losses of this and earlier passes that are not handled or accepted, also if their rows have expired. */
  readonly unaccounted: number
  /** The first 1,000 of these. */
  readonly events: readonly UnaccountedEvent[]
  /** What this pass could not look at. */
  readonly unchecked: readonly string[]
  /** No pass was whole for two days. */
  readonly isLate: boolean
}

/** One query. Undefined if the outbox has no verifier, or if its result cannot be read: `unchecked` then says so. */
export async function readVerified(system: CheckedSystem, unchecked: Unchecked): Promise<Verified | undefined> {
  const stored = await readVerifierState(system).catch((error: unknown) => {
    const why = isDenied(error) ? 'that needs dynamodb:Query' : errorName(error)
    unchecked.add(`the last result of the verifier: ${why}`)
    return undefined
  })
  if (stored === undefined) return undefined
  const { since, last, losses } = stored.state
  const late = isLate(stored.state, system.clock.now())
  // This is no concern, because the verifier may have been turned off. If it has not, its alarm is on.
  if (late)
    unchecked.add(
      `whether all events were handled: the verifier has not finished a check since ${time(last?.ended ?? since)}`,
    )
  return {
    ...(last && { at: last.ended }),
    checked: last?.checked ?? 0,
    ...(last?.lookedUp !== undefined && { lookedUp: last.lookedUp }),
    unknown: last?.unknown ?? 0,
    unaccounted: totalOf(losses),
    events: losses.listed.map((loss) => eventOf(loss, system.clock.now())),
    unchecked: last?.unchecked ?? [],
    isLate: late,
  }
}

export function* aboutVerified(verified: Verified | undefined): Generator<NotedConcern> {
  if (verified === undefined) return
  const { unaccounted, events, unchecked, isLate } = verified
  const [first] = events
  const example = first === undefined ? '' : `, such as ${shellWord(first.id)} in ${first.consumer}`
  const text = `the verifier has found ${count(unaccounted, 'unaccounted event')}${example}`
  if (unaccounted > 0) yield { kind: 'unaccounted', text, command: 'verify' }
  for (const what of isLate ? [] : unchecked)
    yield { kind: 'unread', text: `the verifier could not check ${what}`, about: 'verifier' }
}
