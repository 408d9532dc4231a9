/**
 * The kind of process that sends a request. A `writer` is a producer. Faults name a role instead of a process, so that
 * they still apply after fast-check has removed other steps from the plan.
 */
export type Role = 'writer' | 'relay' | 'sweeper' | 'consumer' | 'operator'

/**
 * The faults that can be injected into one request. All of them can happen on AWS: no fault undoes an applied write, or
 * reports success for a request that failed.
 */
export type FaultKind =
  /** The request never reaches the service, and the caller gets a timeout. */
  | 'dropped'
  /** The service applies the request, but the response is lost and the caller gets a timeout. */
  | 'lost'
  /** Like `lost`, and all further requests of the process time out for the fault's `seconds`. */
  | 'cut-off'
  /** The request is applied, but its response is lost. The SDK's retry is then throttled, denied or executed. */
  | 'retried'
  | 'throttled'
  | 'denied'
  /** Some entries of a batch fail, or are missing from the response. */
  | 'partial'
  /** The request reaches the service late. */
  | 'slow'
  /** The request is applied on time, but its response is delayed. */
  | 'slow-answer'
  /** The process crashes before the request is applied, after it is applied, or just after the response arrives. */
  | 'crash-before'
  | 'crash-after'
  | 'crash-answered'
  /** The process is suspended for the fault's `seconds`, and then continues where it was. */
  | 'freeze'

export type Fault = {
  readonly role: Role
  /** The AWS operation, such as `UpdateItem`, or `any` for all operations. */
  readonly op: string
  /** The fault hits `times` consecutive requests of this role and operation, starting at number `nth` (from 0). */
  readonly nth: number
  readonly times: number
  readonly kind: FaultKind
  /** The duration of a `slow`, `slow-answer`, `cut-off` or `freeze` fault. */
  readonly seconds: number
}

/** A period in which the requests to one target fail, or are slow. It begins `from` seconds into its phase. */
export type Outage = {
  /** `dynamo`, the name of a queue, or `outside` for the external service that handlers call. */
  readonly target: string
  readonly from: number
  readonly seconds: number
  readonly kind: Extract<FaultKind, 'dropped' | 'lost' | 'throttled' | 'denied' | 'slow'>
  /** Limits the outage to one AWS operation. */
  readonly op?: string
  /** Limits the outage to requests whose JSON contains this text, such as a table's name or an item's key. */
  readonly mentions?: string
  /** How long each request takes, in milliseconds. By default, only a request without an answer is slow. */
  readonly takesMs?: number
}

/** How long the package's own client waits in vain for an answer: two HTTP requests, each until its timeout. */
export const NO_ANSWER_MS = 4500

/** Creates an error in the format of the AWS SDK. */
export function awsError(name: string, members: object = {}, attempts = 1): Error {
  const httpStatusCode = name === 'InternalServerError' || name === 'ServiceUnavailable' ? 500 : 400
  return Object.assign(new Error(name), { name, $metadata: { httpStatusCode, attempts }, ...members })
}

/** Creates the SDK's error for a request that got no response. It has no HTTP status. */
export function noAnswer(attempts = 1): Error {
  return Object.assign(new Error('socket hang up'), { name: 'TimeoutError', $metadata: { attempts } })
}

/** Creates a throttling or access-denied error, with the name that the given service uses for it. */
export function refusal(kind: 'throttled' | 'denied', service: 'dynamo' | 'sqs', attempts = 1): Error {
  const dynamo = service === 'dynamo'
  if (kind === 'denied') return awsError(dynamo ? 'AccessDeniedException' : 'AccessDenied', {}, attempts)
  return awsError(dynamo ? 'ProvisionedThroughputExceededException' : 'RequestThrottled', {}, attempts)
}

/** Returns the planned fault that applies to this request, if there is one. */
export function faultOf(
  faults: readonly Fault[],
  call: { readonly role: Role; readonly op: string; readonly nth: number; readonly nthOfAny: number },
): Fault | undefined {
  return faults.find(({ role, op, nth, times }) => {
    if (role !== call.role || (op !== 'any' && op !== call.op)) return false
    const n = op === 'any' ? call.nthOfAny : call.nth
    return n >= nth && n < nth + times
  })
}
