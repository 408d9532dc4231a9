import { isOrderedKey, type RowKey } from '../table/row.ts'
import { decideRetry, type LeftRow, type Obstacle, type Retrier, type RetryFacts } from './decide-retry.ts'
import { retryDelays, sendRetries } from './hints/send-hints.ts'
import type { RelayRun } from './run.ts'

/** The position of a stream invocation in its chain of invocations. */
export const STREAM_HOP = 1

/** Says why a row is pending, given the destinations that still need it or an earlier row of its group. */
export function obstacleOf(run: RelayRun, heldBack: ReadonlySet<string>): Obstacle {
  // Once all breakers are open, the run ends without trying its remaining rows.
  const wasSkipped = heldBack.size === 0 && run.senders.every((sender) => sender.facts().isDown)
  const faults = run.senders.filter(({ name }) => wasSkipped || heldBack.has(name)).map(({ facts }) => facts().fault)
  if (faults.includes('brief') && !faults.includes('slow')) return 'brief-fault'
  return heldBack.size > 0 ? 'unsent' : 'other'
}

/**
 * Sorts rows by who retries them, and sends the wake-ups. `hop` is this invocation's position in its chain. Never
 * rejects.
 */
export async function arrangeRetries<Row extends LeftRow>(
  run: RelayRun,
  rows: readonly Row[],
  hop: number,
): Promise<Partial<Record<Retrier, readonly Row[]>>> {
  const destinations = run.senders.map((sender) => sender.facts())
  const decide = (wakeUps: RetryFacts['wakeUps']): Partial<Record<Retrier, Row[]>> =>
    Object.groupBy(rows, (row) =>
      decideRetry(row.obstacle, { isFromStream: hop === STREAM_HOP, wakeUps, destinations }),
    )
  const maySend = run.hints.wakeUp !== undefined && retryDelays(hop).length > 0
  const plan = decide(maySend && rows.some(({ obstacle }) => obstacle === 'brief-fault') ? 'usable' : 'none')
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
