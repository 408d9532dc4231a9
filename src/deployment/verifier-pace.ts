import { VERIFIER } from './deployed-settings.ts'

/* How fast the verifier reads. The function and `doctor` both take it from here. */

/** What `DescribeTable` says. `readCapacity`: read units a second. Undefined for an on-demand table without a limit. */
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

/** The end of each run is left for its last step, and for storing the result. */
export const RESERVE_SECONDS = 60
const WORKING_SECONDS_A_DAY = (86_400 * (VERIFIER.timeoutSeconds - RESERVE_SECONDS)) / (VERIFIER.everyMinutes * 60)

/** The part of a table's read capacity that the verifier takes, if that is enough for a pass in one day. */
export const CAPACITY_SHARE = 0.25

/** A row takes 0.12 ms of CPU, and the default memory has 0.29 of a core. The rest is waiting for DynamoDB. */
const ROWS_A_SECOND = 2000
/** A pass over more rows does not end in time, with the default memory. */
export const mostRows = (): number => ROWS_A_SECOND * WORKING_SECONDS_A_DAY * VERIFIER.lateDays

/**
 * The read units a second that the verifier takes from a table. Undefined: as many as it can. It scans the outbox, and reads
 * at most each row of a ledger.
 */
export function paceOf(kind: 'outbox' | 'ledger', { rows, bytes, readCapacity }: TableLoad): number | undefined {
  if (readCapacity === undefined) return undefined
  const unitsOfPass = kind === 'outbox' ? bytes / 8192 : rows / 2
  return Math.max(readCapacity * CAPACITY_SHARE, unitsOfPass / WORKING_SECONDS_A_DAY)
}
