import { describe, expect, it } from 'vitest'
import { classifyError } from '../../../../src/transaction/failures/classify-error.ts'
import { awsError, networkError, transactionCanceled } from '../../../support/faults/faults.ts'

describe('classifyError', () => {
  const kinds = {
    'in-progress': ['TransactionInProgressException'],
    mismatch: ['IdempotentParameterMismatchException', 'IdempotentParameterMismatch'],
    busy: [
      'TransactionConflictException',
      'ThrottlingException',
      'ThrottledException',
      'TooManyRequestsException',
      'ProvisionedThroughputExceededException',
      'RequestLimitExceeded',
    ],
    invalid: ['SerializationException', 'ValidationException'],
    unanswered: ['RequestTimeout', 'RequestTimeoutException', 'InternalServerError', 'ServiceUnavailable'],
    unavailable: ['AccessDeniedException', 'ResourceNotFoundException', 'ExpiredTokenException'],
  }
  it.each(Object.entries(kinds))('returns "%s" for the error names %j', (kind, names) => {
    for (const name of names) expect(classifyError(awsError(name), 1)).toEqual({ kind, name, sentBefore: false })
  })

  it.each([
    ['"unanswered" for an unknown error with HTTP status 399', 399, 'unanswered'],
    ['"unavailable" for an unknown error with HTTP status 400', 400, 'unavailable'],
    ['"unavailable" for an unknown error with HTTP status 499', 499, 'unavailable'],
    ['"unanswered" for an unknown error with HTTP status 500', 500, 'unanswered'],
    ['"unanswered" for an unknown error whose HTTP status is not a number', '400', 'unanswered'],
  ])('returns %s', (_, httpStatusCode, kind) => {
    const error = { name: 'SomethingNew', $metadata: { httpStatusCode } }
    expect(classifyError(error, 1)).toEqual({ kind, name: 'SomethingNew', sentBefore: false })
    expect(classifyError({ ...error, $retryable: { throttling: true } }, 1).kind).toBe('busy')
    expect(classifyError({ ...error, $retryable: { throttling: false } }, 1).kind).toBe(kind)
  })

  it('returns "unanswered" for a network error or an unrecognized thrown value', () => {
    for (const error of [networkError(), networkError('AbortError'), new TypeError('x'), 'text', null])
      expect(classifyError(error, 1).kind).toBe('unanswered')
    expect(classifyError(Object.assign(new Error(), { name: 'CredentialsProviderError' }), 1).kind).toBe('unavailable')
  })

  it('reports whether the SDK has already retried the request', () => {
    const sentBefore = (attempts: unknown) =>
      classifyError(awsError('ThrottlingException', { $metadata: { httpStatusCode: 400, attempts } }), 1).sentBefore
    expect([3, 1, '3', undefined].map(sentBefore)).toEqual([true, false, false, false])
  })

  it('parses the cancellation reasons from the message if CancellationReasons is missing', () => {
    const reasonsOf = (message: unknown, count = 2) =>
      classifyError({ name: 'TransactionCanceledException', message }, count).reasons
    const message = 'Transaction cancelled, please refer … for specific reasons [None, TransactionConflict]'
    expect(reasonsOf(message)).toEqual([{ code: 'None' }, { code: 'TransactionConflict' }])
    expect([reasonsOf(message, 3), reasonsOf(7), reasonsOf('no codes', 1)]).toEqual([undefined, undefined, undefined])
  })

  it('finds a DynamoDB error within the first five levels of a `cause` chain', () => {
    const wrap = (depth: number, inner: unknown): unknown =>
      depth === 0 ? inner : Object.assign(new Error('', { cause: wrap(depth - 1, inner) }), { name: `Layer${depth}` })
    const aborted = { kind: 'aborted', reasons: [{ code: 'None' }] }
    expect(classifyError(wrap(4, transactionCanceled('None')), 1)).toMatchObject(aborted)
    expect(classifyError(wrap(5, transactionCanceled('None')), 1)).toMatchObject({ kind: 'unanswered', name: 'Layer5' })
    expect(classifyError(wrap(2, 'text'), 1)).toMatchObject({ kind: 'unanswered', name: 'Layer2' })
    const denied = { name: 'AccessDeniedException', $metadata: { httpStatusCode: 400 } }
    expect(classifyError(wrap(1, denied), 1)).toMatchObject({ kind: 'unavailable', name: 'AccessDeniedException' })
    const endless: { cause?: unknown } = {}
    endless.cause = endless
    expect(classifyError(endless, 1).kind).toBe('unanswered')
  })
})
