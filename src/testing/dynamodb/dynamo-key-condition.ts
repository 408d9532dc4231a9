import type { AttributeValue, QueryInput } from '@aws-sdk/client-dynamodb'
import { validationError } from './dynamo-errors.ts'
import type { Expressions } from './dynamo-expressions.ts'
import type { Comparison, Condition } from './dynamo-parser.ts'
import type { StoredTable, TableOrIndex } from './dynamo-table.ts'
import { type DynamoItem, isEqual, typeOf, type Value } from './dynamo-values.ts'

export type KeyCondition = {
  readonly partition: AttributeValue
  /** The condition on the sort key. */
  readonly range: Comparison | undefined
  readonly matches: Condition
  /** Whether no later key can match. In an index, keys can repeat, so this is never true there. */
  readonly endsAt: (item: DynamoItem) => boolean
}

const KEY_OPERATORS = ['=', '<', '<=', '>', '>=', 'BETWEEN', 'begins_with']

/** Parses a Query's key condition. Throws if DynamoDB would reject it, or the start key that comes with it. */
export function readKeyCondition(
  input: QueryInput,
  table: StoredTable,
  source: TableOrIndex,
  expressions: Expressions,
): KeyCondition {
  const { KeyConditionExpression: text, ScanIndexForward = true, ExclusiveStartKey: start } = input
  if (text === undefined) throw validationError('This fake supports no Query without a KeyConditionExpression')

  const parser = expressions.parse(text)
  const matches = parser.condition()
  parser.end()

  const { comparisons, operators } = parser
  if (comparisons.length < operators.length || operators.some((operator) => !KEY_OPERATORS.includes(operator)))
    throw validationError(`Invalid KeyConditionExpression: ${text}`)

  const equalityOf = (key: string): Comparison => {
    const found = comparisons.find(({ name, operator }) => name === key && operator === '=')
    if (found === undefined) throw validationError(`Query condition missed key: ${key}`)
    return found
  }
  const partition = equalityOf(source.partition)
  // In a key of several attributes, only the last named attribute of the sort key can have a range.
  const last = source.keyNames.findLastIndex((name) => parser.names.has(name))
  for (const name of source.keyNames.slice(1, Math.max(last, source.partitionNames.length))) equalityOf(name)

  if (
    comparisons.some(({ name, operator, high }) => !source.keyNames.includes(name) || (operator === 'BETWEEN' && !high))
  )
    throw validationError('Query key condition not supported')
  if (parser.names.size < comparisons.length)
    throw validationError('KeyConditionExpressions must only contain one condition per key')
  if (comparisons.some(({ name, value }) => typeOf(value) !== table.keyType(name)))
    throw validationError('Condition parameter type does not match schema type')
  const empty = comparisons.find(({ value }) => (value.S ?? value.B)?.length === 0)
  if (empty !== undefined) throw validationError(`The key ${empty.name} cannot be compared with an empty value`)

  const range = comparisons.find(({ name }) => name === source.sort)
  const endsAt = (item: DynamoItem): boolean =>
    source === table.base && range !== undefined && isEqual(item[range.name], lastValue(range, ScanIndexForward))
  if (start !== undefined && (!matches(start) || endsAt(start)))
    throw validationError('The provided starting key is outside query boundaries based on provided conditions')

  return { partition: partition.value, range, matches, endsAt }
}

/** Returns the bound that a Query reaches last, if the range includes it. */
function lastValue({ operator, value, high }: Comparison, isForward: boolean): Value {
  if (operator === 'BETWEEN') return isForward ? high : value
  return (isForward ? ['=', '<='] : ['=', '>=', 'begins_with']).includes(operator) ? value : undefined
}
