import { errorName, propertyOf } from '../base/errors.ts'

/*
 * DynamoDB reports a table's disabled or deleted KMS key like an invalid request. Only the first words of the message
 * tell the two apart. They are safe to log, so they replace the error's name as the reason.
 */

const FIRST_WORDS = /^KMS (?:key disabled|validation) error/

export const UNUSABLE_KEY =
  "A table's KMS key is disabled or unusable. Enable the key. If it is pending deletion, cancel the deletion first."

/** Whether the reason of a failure is an unusable KMS key. */
export function isKeyReason(reason: string): boolean {
  return FIRST_WORDS.test(reason)
}

/** Returns the reason if an unusable KMS key has failed this statement of a batch, or this action of a transaction. */
export function keyReasonOf(part: unknown): string | undefined {
  return propertyOf(part, 'Code') === 'ValidationError' ? firstWords(propertyOf(part, 'Message')) : undefined
}

/** Returns the name of a DynamoDB error, or a reason such as `KMS key disabled error`. Never throws. */
export function dynamoReason(error: unknown): string {
  const name = errorName(error)
  if (name === 'ValidationException') return firstWords(propertyOf(error, 'message')) ?? name
  const parts = propertyOf(error, 'CancellationReasons')
  return (Array.isArray(parts) ? parts.map(keyReasonOf).find(Boolean) : undefined) ?? name
}

function firstWords(message: unknown): string | undefined {
  return typeof message === 'string' ? FIRST_WORDS.exec(message)?.[0] : undefined
}
