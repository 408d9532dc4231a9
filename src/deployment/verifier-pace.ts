import { VERIFIER } from './deployed-settings.ts'

/* Calculates how fast the verifier may read DynamoDB. The `doctor` command uses the same calculation. */

/**
 * A table's size and capacity, from `DescribeTable`. `readCapacity` is in read units per second, and is undefined for
 * an on-demand table without a limit.
 */
export type TableLoad = {
  readonly rows: number
  readonly bytes: number
  readonly readCapacity: number | undefined
}

type DescribedTable = {
  readonly ItemCount?: number | undefined
  readonly TableSizeBytes?: number | undefined
  readonly BillingModeSummary?: { readonly BillingMode?: string | undefined } | undefined
  readonly ProvisionedThroughput?: { readonly ReadCapacityUnits?: number | undefined } | undefined
  readonly OnDemandThroughput?: { readonly MaxReadRequestUnits?: number | undefined } | undefined
}

export function loadOf(table: DescribedTable): TableLoad {
  const units =
    table.BillingModeSummary?.BillingMode === 'PAY_PER_REQUEST'
      ? table.OnDemandThroughput?.MaxReadRequestUnits
      : table.ProvisionedThroughput?.ReadCapacityUnits
  // `DescribeTable` reports "no limit" as 0 or -1.
  const readCapacity = units !== undefined && units > 0 ? units : undefined
  return { rows: table.ItemCount ?? 0, bytes: table.TableSizeBytes ?? 0, readCapacity }
}

/** The time reserved at the end of each invocation of the verifier, to finish its current step and store the result. */
export const RESERVE_SECONDS = 60
export const WORKING_SECONDS_A_DAY =
  (86_400 * (VERIFIER.timeoutSeconds - RESERVE_SECONDS)) / (VERIFIER.everyMinutes * 60)

/** The verifier's share of a table's read capacity. It uses more if a full scan would otherwise take over a day. */
export const CAPACITY_SHARE = 0.25

/**
 * The verifier's time at its default memory size, in milliseconds: for each row that it scans, each event that it looks
 * up, and each handler of that event. The benchmark `tools` fails if these promise more than it measures.
 */
const MS = { scanned: 0.0137, lookedUp: 0.3, handler: 0.1865 }
/** A scan that takes two days looks up the events of about this many days in the ledgers. */
const LOOKED_UP_DAYS = 3.75

/**
 * The largest number of outbox rows that the verifier can scan at its default memory size before the `VerifierLate`
 * alarm fires (`lateDays`). `keepSeconds` is the outbox's `keepRelayed`, and each event has so many `handlers`.
 */
export function maxVerifiableRows(keepSeconds: number, handlers: number): number {
  const lookedUp = Math.min(1, (LOOKED_UP_DAYS * 86_400) / keepSeconds)
  const rowMs = MS.scanned + lookedUp * (MS.lookedUp + handlers * MS.handler)
  return (1000 * WORKING_SECONDS_A_DAY * VERIFIER.lateDays) / rowMs
}

/**
 * Returns how many read units per second the verifier may consume on a table, or undefined for no limit.
 * One full check scans the outbox table, and reads each ledger row at most once.
 */
export function paceOf(kind: 'outbox' | 'ledger', { rows, bytes, readCapacity }: TableLoad): number | undefined {
  if (readCapacity === undefined) return undefined
  const unitsOfPass = kind === 'outbox' ? bytes / 8192 : rows / 2
  return Math.max(readCapacity * CAPACITY_SHARE, unitsOfPass / WORKING_SECONDS_A_DAY)
}
