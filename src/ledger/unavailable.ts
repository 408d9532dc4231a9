import { errorName } from '../base/errors.ts'

/**
 * The ledger did not answer, or its answer was unclear. The write may have been applied. The next read of the row shows
 * it.
 */
export type Unavailable = {
  readonly status: 'unavailable'
  /** Name of the AWS error. */
  readonly reason: string
  /** Why DynamoDB refused the statement, in its own words. Values are hidden, so it can be logged. */
  readonly detail?: string
}

export function unavailable(error: unknown): Unavailable {
  return { status: 'unavailable', reason: errorName(error) }
}

/** Whether the role lacks a permission. Then waiting does not help. */
export function wasDenied({ reason }: Unavailable): boolean {
  return reason.startsWith('AccessDenied')
}
