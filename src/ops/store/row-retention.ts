import { KEEP_RELAYED_SECONDS } from '../../table/row.ts'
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
