import { errorName } from '../../base/errors.ts'
import { pluralize, shellQuote } from '../../base/words.ts'
import { formatTime } from '../format.ts'
import type { InternalConcern } from '../notice.ts'
import { TTL_ROUNDING_MS } from '../store/dynamo-verifier-items.ts'
import type { CheckedSystem } from '../system.ts'
import { isDenied, type Unchecked } from '../unchecked.ts'
import { readVerifierState } from '../verify/dynamo-verifier-state.ts'
import type { UnaccountedEvent } from '../verify/findings.ts'
import { eventOf, totalOf } from '../verify/recorded-losses.ts'
import { isLate } from '../verify/verifier.ts'

/**
 * The stored result of the verifier, the Lambda function that checks daily for lost events. Times are in epoch
 * milliseconds.
 */
export type Verified = {
  /** When the verifier's last complete run ended. Absent until a run has completed. */
  readonly at?: number
  /** The number of deliveries (one event sent to one destination) that the last run counted. */
  readonly checked: number
  /** How many of the counted deliveries were looked up in a ledger. Absent in some stored results. */
  readonly lookedUp?: number
  /**
   * How many deliveries could not be traced to a ledger, including those to destinations other than consumers. Run
   * `verify` to see the reasons.
   */
  readonly unknown: number
  /**
   * The number of possibly lost events, over all runs. An event counts until it is handled or an operator accepts the
   * loss, even if its outbox row has expired.
   */
  readonly unaccounted: number
  /** The first 1,000 of the possibly lost events. */
  readonly events: readonly UnaccountedEvent[]
  /** Descriptions of what the last run could not check. */
  readonly unchecked: readonly string[]
  /** True if the verifier has not completed a run for two days. */
  readonly isLate: boolean
}

/**
 * Reads the verifier's last result with one query. Returns undefined if the outbox has no verifier, or if the read
 * fails. A failure is added to `unchecked`.
 */
export async function readVerified(system: CheckedSystem, unchecked: Unchecked): Promise<Verified | undefined> {
  const stored = await readVerifierState(system).catch((error: unknown) => {
    const why = isDenied(error) ? 'that needs dynamodb:Query' : errorName(error)
    unchecked.add(`the last result of the verifier: ${why}`)
    return undefined
  })
  if (stored === undefined) return undefined

  const { since, last, losses } = stored.state
  const late = isLate(stored.state, system.clock.now())
  // If the verifier has not run lately, list that under `unchecked` and not as a problem. It may have been turned off
  // on purpose. If it is on, its own CloudWatch alarm is already firing.
  if (late)
    unchecked.add(
      `whether all events were handled: the verifier has not finished a check since ${formatTime(last?.ended ?? since)}`,
    )

  return {
    ...(last && { at: last.ended }),
    checked: last?.checked ?? 0,
    ...(last?.lookedUp !== undefined && { lookedUp: last.lookedUp }),
    unknown: last?.unknown ?? 0,
    unaccounted: totalOf(losses),
    events: losses.listed.map((loss) => eventOf(loss, system.clock.now() - TTL_ROUNDING_MS)),
    unchecked: last?.unchecked ?? [],
    isLate: late,
  }
}

export function* verifierConcerns(verified: Verified | undefined): Generator<InternalConcern> {
  if (verified === undefined) return

  const { unaccounted, events, unchecked, isLate } = verified
  const [first] = events
  const example = first === undefined ? '' : `, such as ${shellQuote(first.id)} in ${first.consumer}`
  const text = `the verifier has found ${pluralize(unaccounted, 'unaccounted event')}${example}`
  if (unaccounted > 0) yield { kind: 'unaccounted', text, command: 'verify' }

  for (const what of isLate ? [] : unchecked)
    yield { kind: 'unread', text: `the verifier could not check ${what}`, about: 'verifier' }
}
