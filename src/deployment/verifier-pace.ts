import { VERIFIER } from './deployed-settings.ts'

/* Calculates the verifier's read rate. Both the verifier function and the `doctor` command use it. */

/**
 * A table's size and capacity, from `DescribeTable`. `readCapacity` is in read units per second, and is undefined for
 * an on-demand table without a limit.
 */
export type TableLoad = {
  readonly rows: number
  readonly bytes: number
  readonly readCapacity: number | undefined
}

type Described = {
  readonly ItemCount?: number | undefined
  readonly TableSizeBytes?: number | undefined
  readonly BillingModeSummary?: { readonly BillingMode?: string | undefined } | undefined
  readonly ProvisionedThroughput?: { readonly ReadCapacityUnits?: number | undefined } | undefined
  readonly OnDemandThroughput?: { readonly MaxReadRequestUnits?: number | undefined } | undefined
}

export function loadOf(table: Described): TableLoad {
  const units =
    table.BillingModeSummary?.BillingMode === 'PAY_PER_REQUEST'
      ? table.OnDemandThroughput?.MaxReadRequestUnits
      : table.ProvisionedThroughput?.ReadCapacityUnits
  // DynamoDB writes "no limit" as 0 or -1.
  const readCapacity = units !== undefined && units > 0 ? units : undefined
  return { rows: table.ItemCount ?? 0, bytes: table.TableSizeBytes ?? 0, readCapacity }
}

/** The time reserved at the end of each verifier invocation to finish the current step and store the result. */
export const RESERVE_SECONDS = 60
const WORKING_SECONDS_A_DAY = (86_400 * (VERIFIER.timeoutSeconds - RESERVE_SECONDS)) / (VERIFIER.everyMinutes * 60)

/**
 * The fraction of a table's read capacity that the verifier uses. It uses more if a full scan would otherwise take over
 * a day.
 */
export const CAPACITY_SHARE = 0.25

/**
 * The verifier's estimated throughput. A row costs 0.12 ms of CPU, and the default memory size provides 0.29 vCPU. The
 * remaining time is spent waiting for DynamoDB.
 */
const ROWS_A_SECOND = 2000
/** The maximum number of rows that the verifier can scan within `lateDays` at its default memory size. */
export const mostRows = (): number => ROWS_A_SECOND * WORKING_SECONDS_A_DAY * VERIFIER.lateDays

/**
 * Returns how many read units per second the verifier may consume on a table, or undefined for no limit. A full run
 * scans the outbox table, and reads at most every ledger row.
 */
export function paceOf(kind: 'outbox' | 'ledger', { rows, bytes, readCapacity }: TableLoad): number | undefined {
  if (readCapacity === undefined) return undefined
  const unitsOfPass = kind === 'outbox' ? bytes / 8192 : rows / 2
  return Math.max(readCapacity * CAPACITY_SHARE, unitsOfPass / WORKING_SECONDS_A_DAY)
}
