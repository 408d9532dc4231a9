import { expect, it } from 'vitest'
import { permanentError, thrownReason } from '../../../src/base/errors.ts'

const NAME = 'TransactionCanceledException'
const canceled = (...CancellationReasons: readonly object[]) =>
  Object.assign(new Error('Transaction cancelled'), { name: NAME, CancellationReasons })
const CONDITION = { Code: 'ConditionalCheckFailed', Message: 'The conditional request failed' }
const invalid = (Message?: string) => ({ Code: 'ValidationError', Message })

it('the reason of a canceled transaction names its first invalid action', () => {
  const error = canceled({ Code: 'None' }, CONDITION, invalid('first'), invalid('second'))
  expect(thrownReason(error)).toBe(`${NAME}: TransactItems[2]: first`)
})

it("that reason keeps the start of what a handler has put before the exception's message", () => {
  const withContext = (context: string) =>
    thrownReason(Object.assign(canceled(invalid('why')), { message: `${context}Transaction cancelled` }))
  expect(withContext('Order 17: ')).toBe(`${NAME}: Order 17: TransactItems[0]: why`)
  expect(withContext('long '.repeat(90))).toBe(`${NAME}: ${'long '.repeat(20)}TransactItems[0]: why`)
})

it.each([
  ['no action is invalid', CONDITION],
  ['DynamoDB does not say why', invalid()],
])("the reason of a canceled transaction is the exception's message if %s", (_, reason) => {
  expect(thrownReason(canceled(reason))).toBe(`${NAME}: Transaction cancelled`)
})

it('the reason of a permanent error omits a cause that is no invalid action', () => {
  for (const cause of [new Error('down'), canceled(CONDITION)])
    expect(thrownReason(permanentError('declined', cause))).toBe('declined')
})
