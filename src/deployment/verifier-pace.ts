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
const WORKING_SECONDS_A_DAY = (86_400 * (VERIFIER.timeoutSeconds - RESERVE_SECONDS)) / (VERIFIER.everyMinutes * 60)

/** The verifier's share of a table's read capacity. It uses more if a full scan would otherwise take over a day. */
export const CAPACITY_SHARE = 0.25

/**
 * An estimate of how many outbox rows the verifier checks per second. A row costs 0.12 ms of CPU, and the default
 * memory size provides 0.29 vCPU. That would allow 2,400 rows, but some time goes to waiting for DynamoDB.
 */
const ROWS_A_SECOND = 2000
/** A scan that takes two days looks up the events of about this many days in the ledgers. It only reads older rows. */
const LOOKED_UP_DAYS = 7
/** The time for such an older row, as a share of that for a checked one. It needs a fifth of the CPU, plus the wait. */
const OLD_ROW_SHARE = 1 / 3

/**
 * The largest number of outbox rows that the verifier can scan at its default memory size before the `VerifierLate`
 * alarm fires (`lateDays`). `keepSeconds` is the outbox's `keepRelayed`.
 */
export function maxVerifiableRows(keepSeconds: number): number {
  const lookedUp = Math.min(1, (LOOKED_UP_DAYS * 86_400) / keepSeconds)
  return (ROWS_A_SECOND * WORKING_SECONDS_A_DAY * VERIFIER.lateDays) / (lookedUp + (1 - lookedUp) * OLD_ROW_SHARE)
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
