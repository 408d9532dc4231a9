/* Classifies the `reason` of a failed send, which ends with the error code of the service. */

/** The codes with which an event bus denies an event. Its policy can deny one source or type, and allow all others. */
const DENIED_BY_BUS = /^(?:AccessDenied|NotAuthorizedFor\w+)Exception$/

/** The codes that say that a destination, its KMS key or a permission is missing. SQS reports a disabled key as `Disabled`. */
const MISSING =
  /AccessDenied|Authoriz|Unauthorized|Forbidden|NotFound|NoSuch|DoesNotExist|NonExistent|^Disabled$|^K(?:MS|ms)\.?(?:Disabled|Invalid|OptIn|Encryption)/

export function isDeniedByBus(reason: string): boolean {
  return DENIED_BY_BUS.test(reason)
}

/** Whether the failure lasts until somebody fixes the deployment, unlike a timeout, throttling or a server error. */
export function isMisconfigured(reason: string): boolean {
  // The text before the code can have the name of a bus, such as `Authorizations`.
  return MISSING.test(reason.split(': ').at(-1) ?? '')
}
