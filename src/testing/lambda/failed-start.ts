/** How often to start a user's code that fails while it loads, before the failure counts as lasting. */
export const MAX_STARTS = 3

const FAILED_START = Symbol.for('dynamodb-outbox.failed-start')

/** Marks an error of a function whose module did not load. The mark is invisible to a test that compares errors. */
export const asFailedStart = (error: Error): Error => Object.defineProperty(error, FAILED_START, { value: true })

export const isFailedStart = (error: unknown): boolean => FAILED_START in Object(error)
