import { KEEP_RELAYED_SECONDS } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed, type SkippedChecks } from '../unchecked.ts'
import { readHeartbeats } from './dynamo-outbox-rows.ts'

/** Returns how long to keep an outbox row that an operation ends, in seconds. */
export type RowRetention = () => Promise<number>

const DENIED =
  "the deployment's keepRelayed, so rows are kept for 7 days: that needs dynamodb:Query on the outbox table"

/**
 * Reads `keepRelayed` from the sweepers' heartbeats, at most once. If Regions differ, the longest period counts, so
 * that no key becomes free early.
 */
export function createRowRetention(system: CheckedSystem, unchecked: SkippedChecks): RowRetention {
  const read = async (): Promise<number> => {
    const beats = (await ifAllowed(readHeartbeats(system), DENIED, unchecked)) ?? []
    const periods = beats.flatMap(({ keepSeconds }) => keepSeconds ?? [])
    return periods.length === 0 ? KEEP_RELAYED_SECONDS : Math.max(...periods)
  }

  let seconds: Promise<number> | undefined
  return () => {
    seconds ??= read()
    return seconds
  }
}
