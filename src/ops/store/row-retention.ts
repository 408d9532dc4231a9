import { MANIFEST_EVERY_MS, readManifests } from '../../ledger/manifests/dynamo-manifests.ts'
import { type Heartbeat, keepSecondsOf } from '../../table/heartbeat.ts'
import { KEEP_RELAYED_SECONDS, WORKERS_PK } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'
import { readHeartbeats } from './dynamo-outbox-rows.ts'

/** Returns how long to keep an outbox row that an operation ends, in seconds. */
export type RowRetention = () => Promise<number>

/**
 * Reads `keepRelayed` from the sweepers' heartbeats, at most once. If Regions differ, the longest period counts, so
 * that no key becomes free early.
 */
export function createRowRetention(system: CheckedSystem): RowRetention {
  const read = async (): Promise<number> => {
    const beats = await readHeartbeats(system)
    const periods = beats.flatMap(({ keepSeconds }) => keepSeconds ?? [])
    return periods.length === 0 ? KEEP_RELAYED_SECONDS : Math.max(...periods)
  }

  let seconds: Promise<number> | undefined
  return () => {
    seconds ??= read()
    return seconds
  }
}

/** Rows that were relayed until this time, in epoch milliseconds, may stay only `keepMs`. */
export type RetentionPeriod = { readonly keepMs: number; readonly until: number }

const lasting = (keepSeconds: number, until = Number.POSITIVE_INFINITY): RetentionPeriod => ({
  keepMs: keepSeconds * 1000,
  until,
})

export const DEFAULT_PERIODS: readonly RetentionPeriod[] = [lasting(KEEP_RELAYED_SECONDS)]

/**
 * Reads the current and former retentions of outbox rows. A row keeps the TTL that it got when it was relayed, so the
 * current one alone does not say how far back the table goes. The sweepers record theirs in their heartbeats, and
 * workers in their manifests. With `source`, the workers of other sources do not count.
 */
export async function readRetentionPeriods(
  system: CheckedSystem,
  source?: string | readonly string[],
): Promise<readonly RetentionPeriod[]> {
  const { dynamo: client, outboxTable: tableName, clock } = system
  if (tableName === undefined) return DEFAULT_PERIODS

  const beats = await readHeartbeats(system)
  const manifests = await readManifests({ client, tableName, clock, partition: WORKERS_PK })
  const sources = [source ?? []].flat()
  const ofWorkers = manifests
    .filter((one) => sources.length === 0 || one.source === undefined || sources.includes(one.source))
    .map(({ keepSeconds, lastSeen }) => lasting(keepSeconds, lastSeen + MANIFEST_EVERY_MS))
  return [...(beats.length === 0 ? DEFAULT_PERIODS : beats.flatMap(periodsOf)), ...ofWorkers]
}

function periodsOf(beat: Heartbeat): readonly RetentionPeriod[] {
  const { formerKeepSeconds, formerKeepUntil } = beat
  const former = formerKeepSeconds === undefined ? [] : [lasting(formerKeepSeconds, formerKeepUntil)]
  return [lasting(keepSecondsOf(beat)), ...former]
}

/**
 * TTL may have deleted the rows that were relayed before `at`, in epoch milliseconds, because they stay only `keepMs`.
 * The table has all later ones.
 */
export type KeptRows = { readonly at: number; readonly keepMs: number }

export function keptRowsOf(periods: readonly RetentionPeriod[], now: number): KeptRows {
  return periods
    .map(({ keepMs, until }) => ({ at: Math.min(until, now - keepMs), keepMs }))
    .reduce((latest, one) => (one.at > latest.at ? one : latest))
}

export async function readKeptRows(system: CheckedSystem, source?: string | readonly string[]): Promise<KeptRows> {
  return keptRowsOf(await readRetentionPeriods(system, source), system.clock.now())
}

/** The earliest time at which a row can expire that was relayed at `time` or later. Both are in epoch milliseconds. */
export function earliestExpiry(periods: readonly RetentionPeriod[], time: number): number {
  return time + Math.min(...periods.filter(({ until }) => until >= time).map(({ keepMs }) => keepMs))
}
