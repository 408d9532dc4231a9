import { isOrderedKey, type RowKey } from '../table/row.ts'
import { decideRetry, type Retrier, type RetryFacts, type UnsettledRow } from './decide-retry.ts'
import { retryDelays, sendRetries } from './hints/send-hints.ts'
import type { RelayRun } from './run.ts'

/** The position of a stream invocation in its chain of invocations. */
export const STREAM_HOP = 1

/**
 * Sorts rows by who retries them, and sends the wake-ups. `hop` is this invocation's position in its chain. Never
 * rejects.
 */
export async function arrangeRetries<Row extends UnsettledRow>(
  run: RelayRun,
  rows: readonly Row[],
  hop: number,
): Promise<Partial<Record<Retrier, readonly Row[]>>> {
  const destinations = run.senders.map((sender) => sender.facts())
  const decide = (wakeUps: RetryFacts['wakeUps']): Partial<Record<Retrier, Row[]>> =>
    Object.groupBy(rows, (row) =>
      decideRetry(row.pendingReason, { isFromStream: hop === STREAM_HOP, wakeUps, destinations }),
    )

  const maySend = run.hints.wakeUp !== undefined && retryDelays(hop).length > 0
  const usesWakeUps = maySend && rows.some(({ pendingReason }) => pendingReason === 'brief-fault')
  const plan = decide(usesWakeUps ? 'usable' : 'none')
  if (plan['wake-up'] === undefined) return plan

  const keys = endsOfGroups(plan['wake-up'].map(({ key }) => key))
  return (await sendRetries(run, keys, hop)) ? plan : decide('failed')
}

/**
 * Keeps only the oldest and the newest key of each group. Sending the newest row sends all earlier ones first, and the
 * oldest saves the search through a burst.
 */
function endsOfGroups(keys: readonly RowKey[]): readonly RowKey[] {
  const groups = Map.groupBy(keys, (key) => (isOrderedKey(key) ? key.pk : key))
  return [...groups.values()].flatMap((group) =>
    group.sort((a, b) => Number(a.sk) - Number(b.sk)).filter((_, n) => n === 0 || n === group.length - 1),
  )
}
