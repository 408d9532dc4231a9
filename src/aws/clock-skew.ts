import { errorName, thrownMessage } from '../base/errors.ts'

/**
 * Whether AWS rejected a request for the time of its signature. Most services use the same error name for a wrong
 * secret key, so only the message tells the two apart.
 */
export function isClockSkew(error: unknown): boolean {
  return (
    ['RequestTimeTooSkewed', 'RequestExpired', 'RequestInTheFuture'].includes(errorName(error)) ||
    /Signature (expired|not yet current)/.test(thrownMessage(error))
  )
}
