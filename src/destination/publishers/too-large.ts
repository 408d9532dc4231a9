import { httpStatusOf } from '../../aws/http-status.ts'
import type { PublishOutcome } from '../destinations.ts'

/**
 * Whether a request got HTTP 413. The service's HTTP layer or a proxy sends that without an error code of the service,
 * also for entries that are within their limit until the request escapes them.
 */
export function isRequestTooLarge(error: unknown): boolean {
  return httpStatusOf(error) === 413
}

/** The outcome of an event that gets HTTP 413 even when it is sent alone. */
export const TOO_LARGE: PublishOutcome = {
  status: 'refused',
  reason: 'HTTP 413: the event is larger than the destination accepts',
}
