import { LONGEST_LEASE_MS } from '../base/retry-options.ts'
import { CRASHED, LEASE_ENDED, OUT_OF_TIME } from '../base/stored-texts.ts'
import { shellQuote } from '../base/words.ts'
import type { LedgerRow } from '../ledger/format/ledger-row.ts'
import { isClaimed, isGivenUp, turnOf } from '../ledger/format/state.ts'
import { asFlags } from './command-line.ts'

/** The period in which a process ended without storing a result, in epoch milliseconds. */
export type Crash = { readonly from: number; readonly to: number }

/** Whether a stored reason says that the process ended, by a crash or at the function's timeout. */
export function isCrashReason(reason: string | undefined): boolean {
  return [CRASHED, OUT_OF_TIME, LEASE_ENDED].some((text) => reason?.endsWith(text))
}

/**
 * Returns when the row's last run crashed, or undefined if it has stored a result or may still be running. A process
 * cannot record its own crash, so all that is known is that it came between the claim and the end of the lease.
 */
export function lastCrash(row: LedgerRow, now: number): Crash | undefined {
  const { lease, changed, since = 0, failure } = row
  if (isClaimed(row)) return lease <= now && turnOf(row) === undefined ? { from: changed, to: lease } : undefined
  if (!isGivenUp(row) || !isCrashReason(failure) || since >= lease) return undefined
  // A dead letter no longer has the time of its last claim. That claim came after the first failure.
  return { from: Math.max(since, lease - LONGEST_LEASE_MS), to: lease }
}

/** Says where the AWS CLI finds a consumer's Lambda function. */
export type FunctionAddress = {
  /** Undefined if it is unknown. The command then has a placeholder. */
  readonly name?: string | undefined
  readonly region?: string
  readonly profile?: string | undefined
}

/** Builds the AWS CLI command that prints a function's logs of that period. The log group may have any name. */
export function logsCommand({ from, to }: Crash, { name = '<function>', region, profile }: FunctionAddress): string {
  const where = asFlags({ region, profile })
  const group = `aws lambda get-function-configuration --function-name ${shellQuote(name)} --query LoggingConfig.LogGroup --output text${where}`
  return `aws logs filter-log-events --log-group-name "$(${group})" --start-time ${from} --end-time ${to} --query 'events[].[message]' --output text${where}`
}
