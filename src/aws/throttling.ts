/** How AWS says that it throttles: as the name of an error, or as the code of one statement of a batch. */
export const THROTTLING: readonly string[] = [
  'ThrottlingException',
  'ThrottlingError',
  'ThrottledException',
  'ProvisionedThroughputExceededException',
  'ProvisionedThroughputExceeded',
  'RequestLimitExceeded',
  'TooManyRequestsException',
]

/** The other codes after which the same statement may succeed. */
export const BUSY: readonly string[] = ['TransactionConflict', 'InternalServerError']
