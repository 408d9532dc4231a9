/**
 * The codes with which AWS reports throttling, either as an error name or as the error code of one statement in a
 * batch.
 */
export const THROTTLING_CODES: readonly string[] = [
  'ThrottlingException',
  'ThrottlingError',
  'ThrottledException',
  'ProvisionedThroughputExceededException',
  'ProvisionedThroughputExceeded',
  'RequestLimitExceeded',
  'TooManyRequestsException',
]

/**
 * Transient error codes other than throttling. A statement that fails with one of these codes may succeed if it is
 * retried.
 */
export const BUSY_CODES: readonly string[] = ['TransactionConflict', 'InternalServerError']
