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

const CODES = 'Transaction cancelled, please refer cancellation reasons for specific reasons [ValidationError, None]'
const withMessage = (message: string) => Object.assign(canceled(invalid('why')), { message })

it.each([
  [CODES, ''],
  [CODES.replace('None', 'None, '.repeat(99)), ''],
  [`Order 17: ${CODES}`, ' (Order 17)'],
  [`${CODES} for order 17`, ' (for order 17)'],
  ['Cannot book order 17', ' (Cannot book order 17)'],
])("that reason keeps only what a handler has added to the exception's message: %#", (message, added) => {
  expect(thrownReason(withMessage(message))).toBe(`${NAME}: TransactItems[0]: why${added}`)
})

it("a handler's long texts do not push out DynamoDB's words", () => {
  const error = new Error('long '.repeat(100), { cause: withMessage(`${'注文'.repeat(100)}: ${CODES}`) })
  expect(thrownReason(error)).toContain('TransactItems[0]: why')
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
