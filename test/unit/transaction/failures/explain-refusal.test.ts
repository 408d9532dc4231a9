import { afterEach, expect, it, vi } from 'vitest'
import {
  explainInvalid,
  explainNoResponse,
  explainRefusal,
} from '../../../../src/transaction/failures/explain-refusal.ts'
import { awsError, networkError } from '../../../support/faults/faults.ts'

afterEach(() => vi.unstubAllEnvs())

/** The name of the error that reading each table throws. Reads of other tables, such as the outbox, succeed. */
const READS: Readonly<Record<string, string>> = {
  gone: 'ResourceNotFoundException',
  orders: 'ValidationException',
  hidden: 'AccessDeniedException',
}
const session = {
  region: async () => 'eu-central-1',
  probe: async (table: string) => {
    if (READS[table] !== undefined) throw awsError(READS[table])
    return []
  },
}
const refused = (members: object) => Object.assign(networkError(), { code: 'ECONNREFUSED', ...members })
const noConnection = (place: string) =>
  `Cannot connect to DynamoDB at ${place}. Check that it is running there, or correct the client's endpoint.`

it.each([
  ['ResourceNotFoundException', 'cannot find the table outbox in eu-central-1. Create the table, or correct its'],
  ['CredentialsProviderError', 'No AWS credentials were found. Log in (`aws login` or `aws sso login`)'],
  ['ExpiredTokenException', 'AWS does not accept the credentials (ExpiredTokenException). Renew them'],
  ['AccessDeniedException', 'AWS denied access to the table outbox.'],
  ['SomeOtherException', 'refused a call to the table outbox (SomeOtherException). For the reason, see'],
])('the error message for %s explains the cause or where to find it', async (name, text) => {
  expect(await explainRefusal(awsError(name), { session, tables: ['outbox'] })).toContain(text)
})

it.each([
  ['Signature expired: 20260101T110000Z is now earlier than 20260101T114500Z', 'Check the clock'],
  ['The request signature we calculated does not match', 'does not accept the credentials'],
])('the error message for "%s" tells a wrong clock from a wrong key', async (message, text) => {
  const error = awsError('InvalidSignatureException', { message })
  expect(await explainRefusal(error, { session, tables: ['outbox'] })).toContain(text)
})

it.each([networkError(), networkError('Error'), awsError('RequestTimeoutException')])(
  'a request without an answer is not called refused: %s',
  async (error) => {
    const text = await explainRefusal(error, { session, tables: ['outbox'] })
    expect(text).toContain(`DynamoDB did not answer a call to the table outbox (${error.name}).`)
  },
)

it('the error message for ECONNREFUSED includes the DynamoDB endpoint', async () => {
  expect(explainNoResponse(refused({ address: '127.0.0.1', port: 8000 }))).toBe(noConnection('127.0.0.1:8000'))
  expect(explainNoResponse(refused({ hostname: 'dynamo.invalid' }))).toBe(noConnection('dynamo.invalid'))
  // `localhost` has two addresses, and Node reports both.
  const both = refused({
    errors: [
      { address: '::1', port: 8000 },
      { address: '127.0.0.1', port: 8000 },
    ],
  })
  expect(await explainRefusal(both, { session, tables: [] })).toBe(noConnection('[::1]:8000'))
  expect(explainNoResponse(networkError())).toBe('DynamoDB did not answer.')
})

it('the error message for ResourceNotFoundException names the missing table', async () => {
  const missing = (...tables: readonly string[]) =>
    explainRefusal(awsError('ResourceNotFoundException'), { session, tables })
  expect(await missing('orders', 'gone', 'outbox')).toContain('cannot find the table gone in eu-central-1. Create')
  expect(await missing('hidden', 'gone', 'outbox')).toContain('cannot find one of the tables hidden, gone in')
  expect(await missing('orders', 'outbox')).toContain('cannot find one of the tables orders, outbox in')
  vi.stubEnv('DYNAMODB_OUTBOX_DEV', 'yes')
  expect(await missing('gone', 'outbox')).toContain('Start `dynamodb-outbox dev` with --table gone=key, where')
})

it.each([
  ['One or more parameter values were invalid: ', 'Missing the key id in the item'],
  ['One or more parameter values were invalid: ', 'Type mismatch for key id expected: S actual: N'],
  ['', 'The provided key element does not match the schema'],
  ['The AttributeValue for ', 'a key attribute cannot contain an empty string value. Key: id'],
  ['Invalid UpdateExpression: Attribute name is a reserved keyword; ', 'reserved keyword: name'],
  ['', 'An expression attribute value used in expression is not defined; attribute value: :a'],
  ['', 'Transaction request cannot include multiple operations on one item'],
  ['', 'Item size has exceeded the maximum allowed size'],
  // AWS's API reference lists these for the cancellation reason `ValidationError`.
  ['', 'The update expression attempted to update the secondary index key beyond allowed size limits'],
  ['', 'The update expression attempted to update the secondary index key to unsupported type'],
  ['', 'An operand in the update expression has an incorrect data type'],
  ['', 'Item size to update has exceeded the maximum allowed size'],
  ['', 'Number overflow. Attempting to store a number with magnitude larger than supported range'],
  ['', 'Type mismatch for attribute to update'],
  ['', 'Nesting Levels have exceeded supported limits'],
  ['', 'The document path provided in the update expression is invalid for update'],
  ['The value secret: ', 'The provided expression refers to an attribute that does not exist in the item'],
])('the error quotes the reason from DynamoDB\'s message "%s%s", which contains no item data', (before, rule) => {
  expect(explainInvalid(`${before}${rule}`)).toMatch(`DynamoDB says: "${rule}". `)
  expect(explainInvalid('The parameter cannot be converted to a numeric value: secret')).toBeUndefined()
})

it.each([
  ['ExpiredTokenException', 'AWS does not accept the credentials (ExpiredTokenException). Renew them'],
  ['CredentialsProviderError', 'No AWS credentials were found.'],
  ['AccessDeniedException', 'DynamoDB refused a retry (AccessDeniedException).'],
  ['ThrottlingException', 'DynamoDB refused a retry (ThrottlingException).'],
])('a retry that fails with %s is not called unanswered', (name, text) => {
  expect(explainNoResponse(awsError(name))).toContain(text)
})
