import { describe, expect, it } from 'vitest'
import { classifyError } from '../../../../src/outbox/failures/classify-error.ts'
import { awsError, networkError, transactionCanceled } from '../../../support/faults.ts'

describe('an error of DynamoDB', () => {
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
  it.each(Object.entries(kinds))('is %s by its name: %j', (kind, names) => {
    for (const name of names) expect(classifyError(awsError(name), 1)).toEqual({ kind, name, sentBefore: false })
  })

  it.each([
    [399, 'unanswered'],
    [400, 'unavailable'],
    [499, 'unavailable'],
    [500, 'unanswered'],
    ['400', 'unanswered'],
  ])('with an unknown name and the status %s is %s', (httpStatusCode, kind) => {
    const error = { name: 'SomethingNew', $metadata: { httpStatusCode } }
    expect(classifyError(error, 1)).toEqual({ kind, name: 'SomethingNew', sentBefore: false })
    expect(classifyError({ ...error, $retryable: { throttling: true } }, 1).kind).toBe('busy')
    expect(classifyError({ ...error, $retryable: { throttling: false } }, 1).kind).toBe(kind)
  })

  it('that is not an answer leaves the outcome unknown, unless the request was never sent', () => {
    for (const error of [networkError(), networkError('AbortError'), new TypeError('x'), 'text', null])
      expect(classifyError(error, 1).kind).toBe('unanswered')
    expect(classifyError(Object.assign(new Error(), { name: 'CredentialsProviderError' }), 1).kind).toBe('unavailable')
  })

  it('says whether the SDK has sent the request before', () => {
    const sentBefore = (attempts: unknown) =>
      classifyError(awsError('ThrottlingException', { $metadata: { httpStatusCode: 400, attempts } }), 1).sentBefore
    expect([3, 1, '3', undefined].map(sentBefore)).toEqual([true, false, false, false])
  })

  it('gives its reasons in the message if a framework has removed them', () => {
    const reasonsOf = (message: unknown, count = 2) =>
      classifyError({ name: 'TransactionCanceledException', message }, count).reasons
    const message = 'Transaction cancelled, please refer … for specific reasons [None, TransactionConflict]'
    expect(reasonsOf(message)).toEqual([{ code: 'None' }, { code: 'TransactionConflict' }])
    expect([reasonsOf(message, 3), reasonsOf(7), reasonsOf('no codes', 1)]).toEqual([undefined, undefined, undefined])
  })

  it('is found up to five levels deep in the causes of another error', () => {
    const wrap = (depth: number, inner: unknown): unknown =>
      depth === 0 ? inner : Object.assign(new Error('', { cause: wrap(depth - 1, inner) }), { name: `Layer${depth}` })
    const cancelled = { kind: 'cancelled', reasons: [{ code: 'None' }] }
    expect(classifyError(wrap(4, transactionCanceled('None')), 1)).toMatchObject(cancelled)
    expect(classifyError(wrap(5, transactionCanceled('None')), 1)).toMatchObject({ kind: 'unanswered', name: 'Layer5' })
    expect(classifyError(wrap(2, 'text'), 1)).toMatchObject({ kind: 'unanswered', name: 'Layer2' })
    const denied = { name: 'AccessDeniedException', $metadata: { httpStatusCode: 400 } }
    expect(classifyError(wrap(1, denied), 1)).toMatchObject({ kind: 'unavailable', name: 'AccessDeniedException' })
    const endless: { cause?: unknown } = {}
    endless.cause = endless
    expect(classifyError(endless, 1).kind).toBe('unanswered')
  })
})
