import { expect, it } from 'vitest'
import { refusalReason } from '../../../src/aws/refused-statement.ts'

const statement = {
  Statement: 'UPDATE "outbox" SET "event" = ? WHERE "pk" = ?',
  Parameters: [{ M: { names: { L: [{ S: 'Müller' }, { N: '4111' }] } } }, { S: 'K#shop/ann@example.com' }],
}
const reasonFor = (Message: string) => refusalReason({ Code: 'ValidationError', Message }, statement)

it.each([
  [
    'an IAM denial',
    'User: arn:aws:sts::1:assumed-role/Relay is not authorized to perform: dynamodb:PartiQLUpdate on resource: table/outbox',
  ],
  ['a syntax error', `Statement wasn't well formed, can't be processed: Unexpected "event"`],
])('does not redact a DynamoDB error message about %s', (_, message) => {
  expect(reasonFor(message)).toBe(`ValidationError: ${message}`)
})

it.each([
  ['a key', 'Bad key K#shop/ann@example.com', 'Bad key …#…/…@….…'],
  ['a truncated key', 'Bad key ann@examp', 'Bad key …@…'],
  ['values inside a map and a list', 'Bad: Müller, 4111', 'Bad: …, …'],
  ['a value inside a longer word', 'Bad: u0022Müller', 'Bad: …'],
  ['any quoted data', `Bad: 'my secret' or "yours" in {S: hers}`, 'Bad: … or … in …'],
])('redacts %s from a DynamoDB error message', (_, message, shown) => {
  expect(reasonFor(message)).toBe(`ValidationError: ${shown}`)
})

it('formats a DynamoDB statement error as one line of at most 512 characters', () => {
  expect(refusalReason({ Code: 'AccessDenied' })).toBe('AccessDenied')
  expect(refusalReason({})).toBe('Error')
  expect(reasonFor('line\n'.repeat(500))).toMatch(/^[^\n]{500,512}$/)
})
