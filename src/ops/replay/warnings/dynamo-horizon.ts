import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { formatDuration, formatTime } from '../../format.ts'
import { type KeptRows, readKeptRows } from '../../store/row-retention.ts'
import type { CheckedSystem } from '../../system.ts'
import { knownSince } from '../../wiring/version-history.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import type { ReplayOptions } from '../selection/replay-options.ts'

/** `hidesEvents` is true if the replay could miss events because their rows have expired. */
export type TtlHorizon = KeptRows & { readonly hidesEvents: boolean }

/** The CLI has computed `--from 21d` a moment ago, and that should not count as longer than 21 days. */
export const HORIZON_SLACK_MS = 60_000

export function expiredEventsText({ at, keepMs }: KeptRows): string {
  return `events that were sent before ${formatTime(at)}: the outbox table keeps them for only ${formatDuration(keepMs)} (keepRelayed). Look in your own tables or logs`
}

/** Says how far back `verify` sees, unless `keepRelayed` cannot be read. */
export async function readHorizonText(system: CheckedSystem): Promise<string | undefined> {
  const kept = await readKeptRows(system).catch(() => undefined)
  return kept && `The outbox goes back ${formatDuration(system.clock.now() - kept.at)}.`
}

/**
 * Finds the time before which TTL may have deleted outbox rows. `hidesEvents` is true if the replay starts before that
 * time, and the system already existed then.
 */
export async function readHorizon(
  system: CheckedSystem,
  consumer: WiredConsumer | undefined,
  { source, from = 0 }: Pick<ReplayOptions, 'source' | 'from'>,
): Promise<TtlHorizon> {
  const { dynamo, outboxTable: TableName } = system
  const { at, keepMs } = await readKeptRows(system, source)

  if (from >= at) return { at, keepMs, hidesEvents: false }
  if (consumer !== undefined && knownSince(consumer) < at) return { at, keepMs, hidesEvents: true }

  // The consumer's first recorded run is recent, which suggests that there are no expired events for it. But it may
  // have been deployed earlier and failed to start. So also check when the outbox table was created.
  const described = await dynamo.send(new DescribeTableCommand({ TableName }))
  return { at, keepMs, hidesEvents: Number(described.Table?.CreationDateTime) < at }
}

/**
 * Returns the horizon if the caller has asked for a period that begins before it. A replay without `from` and `to` asks
 * only for what the outbox table has.
 */
export async function readPassedHorizon(
  system: CheckedSystem,
  consumer: WiredConsumer | undefined,
  options: Pick<ReplayOptions, 'source' | 'from' | 'to'>,
): Promise<TtlHorizon | undefined> {
  const earliest = options.from ?? options.to
  if (earliest === undefined) return undefined

  const horizon = await readHorizon(system, consumer, { ...options, from: earliest + HORIZON_SLACK_MS })
  return horizon.hidesEvents ? horizon : undefined
}
