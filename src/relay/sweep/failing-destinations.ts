import { isMisconfigured } from '../../destination/failure-reasons.ts'
import type { Sender } from '../../destination/sender.ts'
import { type Heartbeat, nameInHeartbeat } from '../../table/heartbeat.ts'

type FailingDestinations = NonNullable<Heartbeat['failing']>

/** Returns the destinations that a sweep could not send to. `before` is the result of the previous sweep. */
export function failingDestinations(senders: readonly Sender[], before: FailingDestinations = []): FailingDestinations {
  return senders.flatMap(({ name, failures, answered, paused }): FailingDestinations => {
    // A breaker that is still open from the previous sweep lets no request through.
    if (failures.size === 0) return paused() ? before.filter((one) => one.destination === nameInHeartbeat(name)) : []

    const hasRecovered = answered() && !paused()
    const reason = [...failures].find(isMisconfigured) ?? (hasRecovered ? undefined : [...failures].at(-1))
    return reason === undefined ? [] : [{ destination: name, code: codeOf(reason) }]
  })
}

/** Some codes of SQS have a prefix, as in `KMS.DisabledException`. */
const ONE_WORD = /^(?=.{2,40}$)(KMS\.|AWS\.\w+\.)?[A-Z][A-Za-z]+$/
const ERROR_WORD =
  /Error$|Exception$|Failure$|Unavailable$|Timeout$|Exceeded$|Limit$|Throttl|^Invalid|^ECONN|^ETIMEDOUT$/
const HTTP_STATUS = /^(HTTP )?[45]\d\d$/

/**
 * Extracts the error code from a failure's reason. A custom publisher's reason can have customer data, and a single word
 * can be a name. So the word must also look like an error.
 */
function codeOf(reason: string): string {
  if (HTTP_STATUS.test(reason)) return reason
  const word = reason.split(': ').at(-1) ?? ''
  return ONE_WORD.test(word) && (isMisconfigured(word) || ERROR_WORD.test(word)) ? word : 'Error'
}
