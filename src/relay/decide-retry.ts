import { isDeniedByBus, isMisconfigured } from '../destination/failure-reasons.ts'
import type { DestinationFacts } from '../destination/sender.ts'
import type { RowKey } from '../table/row.ts'

/** Why a row is still pending. */
export type PendingReason =
  /** The table could not be read. */
  | 'unread'
  /** A destination with a brief fault has not accepted it, and the row is not yet due. */
  | 'brief-fault'
  /** A destination has not accepted it, in any other case. */
  | 'unsent'
  /** For example, it has no route, or the time is up. */
  | 'other'

/** A row that an invocation has left pending. */
export type UnsettledRow = { readonly key: RowKey; readonly pendingReason: PendingReason }

export type RetryFacts = {
  /** Lambda retries only stream records. A failed hint would come back after minutes. */
  readonly isFromStream: boolean
  /** `none`: this invocation may not send wake-ups, or has no row that one would help. */
  readonly wakeUps: 'usable' | 'failed' | 'none'
  readonly destinations: readonly DestinationFacts[]
}

export type Retrier = 'lambda' | 'wake-up' | 'sweeper'

/**
 * Decides who retries a row that the relay has left pending.
 *
 * | who     | when                         | drawback                                |
 * |---------|------------------------------|-----------------------------------------|
 * | Lambda  | at once, up to ten times     | holds up all later records of the shard |
 * | wake-up | after 2, 7, 18, 41 and 88 s  | needs SQS, and costs invocations        |
 * | sweeper | after two to three minutes   | is late                                 |
 */
export function decideRetry(
  pendingReason: PendingReason,
  { isFromStream, wakeUps, destinations }: RetryFacts,
): Retrier {
  const lambdaIfPossible = isFromStream ? 'lambda' : 'sweeper'
  if (pendingReason === 'other') return 'sweeper'
  if (pendingReason === 'unread') return lambdaIfPossible

  // With one destination, there are no healthy events to hold up.
  const prefersLambda = destinations.length === 1 || wakeUps === 'none'
  if (isFromStream && prefersLambda && isWorthRetrying(destinations)) return 'lambda'
  if (wakeUps === 'usable' && pendingReason === 'brief-fault') return 'wake-up'

  // If SQS is down and all destinations are queues, later records could not be sent either.
  const isAllDown = wakeUps === 'failed' && destinations.every(({ isQueue, hasAnswered }) => isQueue && !hasAnswered)
  return isAllDown ? lambdaIfPossible : 'sweeper'
}

/**
 * Whether a failure is worth holding up the shard: no destination has answered, and the failure may pass. A destination
 * that is known to be down does not count while another one may be healthy.
 */
function isWorthRetrying(destinations: readonly DestinationFacts[]): boolean {
  if (destinations.some(({ hasAnswered }) => hasAnswered)) return false
  const mayBeHealthy = destinations.filter(({ isTripped, fault }) => !isTripped && fault !== 'lasting')
  const counted = mayBeHealthy.length > 0 ? mayBeHealthy : destinations
  const wouldDelayOthers = destinations.length > 1 ? isMisconfigured : isDeniedByBus
  return counted.some(({ failures }) => !failures.every(wouldDelayOthers))
}
