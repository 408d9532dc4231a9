import { errorName, propertyOf } from '../../base/errors.ts'
import type { PublishOutcome } from '../destinations.ts'
import { isRequestTooLarge, TOO_LARGE } from './too-large.ts'

/* SQS and SNS answer a batch request in the same form. The id of an entry is its index in the request. */

type BatchResult = Readonly<Partial<Record<'Id' | 'Code' | 'Message', string | undefined>>>
type BatchResponse = Readonly<Partial<Record<'Successful' | 'Failed', readonly BatchResult[] | undefined>>>

/** Decides whether an error is permanent (`refused`) or retryable (`failed`). `code` is a {@link plainCode}. */
type Classify = (code: string, message: string) => PublishOutcome

/** Returns one entry's outcome. An entry that is in neither `Failed` nor `Successful` counts as failed. */
export function entryOutcome(answer: BatchResponse, index: number, classify: Classify): PublishOutcome {
  const id = String(index)
  const failed = answer.Failed?.find((entry) => entry.Id === id)
  if (failed !== undefined) return classify(plainCode(failed.Code ?? 'unknown'), failed.Message ?? '')
  const sent = answer.Successful?.some((entry) => entry.Id === id) ?? false
  return sent ? { status: 'accepted' } : { status: 'failed', reason: 'the entry is missing in the answer' }
}

/** Returns the outcome of an entry whose whole request failed with this error. */
export function requestOutcome(error: unknown, classify: Classify): PublishOutcome {
  if (isRequestTooLarge(error)) return TOO_LARGE
  const message = propertyOf(error, 'message')
  return classify(plainCode(errorName(error)), typeof message === 'string' ? message : '')
}

/**
 * Shortens the names of errors: `AWS.SimpleQueueService.BatchRequestTooLong` becomes `BatchRequestTooLong`, and
 * `InvalidParameterValueException` becomes `InvalidParameterValue`.
 */
export function plainCode(code: string): string {
  return code.slice(Math.max(code.lastIndexOf('.'), code.lastIndexOf('#')) + 1).replace(/Exception$/, '')
}
