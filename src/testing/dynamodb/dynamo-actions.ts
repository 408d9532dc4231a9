import type { BatchStatementRequest, TransactWriteItem } from '@aws-sdk/client-dynamodb'
import { unsupported, validationError } from './dynamo-errors.ts'
import { createExpressions } from './dynamo-expressions.ts'
import type { Condition, Update } from './dynamo-parser.ts'
import type { Slot, StoredTable } from './dynamo-table.ts'
import { type DynamoItem, isEqual } from './dynamo-values.ts'

type TableOf = (name: string | undefined) => StoredTable

/**
 * A parsed Put, Update, Delete or ConditionCheck. `holds` evaluates its condition. `showsItem` is true if a failed
 * condition returns the stored item (`ALL_OLD`).
 */
export type Action = {
  readonly table: StoredTable
  readonly slot: Slot
  readonly holds: Condition
  /** Returns the item as it will be after this action. Undefined means that there is no item, as after a Delete. */
  readonly change: (item: DynamoItem | undefined) => DynamoItem | undefined
  readonly showsItem: boolean
  /** The attributes that an Update names. */
  readonly updates?: readonly string[] | undefined
}

/** Parses a write. Throws for everything that DynamoDB rejects without reading the stored item. */
export function actionOf(given: TransactWriteItem, tableOf: TableOf): Action {
  const { Put, Update, Delete, ConditionCheck } = given
  const one = Put ?? Update ?? Delete ?? ConditionCheck
  if (one === undefined || Object.keys(given).length > 1)
    throw validationError('An item of a transaction must be one action')
  if (ConditionCheck && one.ConditionExpression === undefined)
    throw validationError('A ConditionCheck needs a ConditionExpression')

  const table = tableOf(one.TableName)
  const key = Update?.Key ?? Delete?.Key ?? ConditionCheck?.Key
  const replacement = Put && table.checked(Put.Item ?? {})
  const slot = replacement === undefined ? table.slotAt(key) : table.slotOf(replacement)

  const expressions = createExpressions(one)
  const update = Update?.UpdateExpression === undefined ? undefined : expressions.update(Update.UpdateExpression)
  const holds = expressions.condition(one.ConditionExpression)
  expressions.end()
  refuseKeyUpdate(table, update)

  return {
    table,
    slot,
    holds,
    change: (item) => {
      if (ConditionCheck !== undefined) return item
      return Update === undefined ? replacement : updated(table, update, item ?? key ?? {})
    },
    showsItem: one.ReturnValuesOnConditionCheckFailure === 'ALL_OLD',
    updates: update?.names,
  }
}

export type StatementAction = Action & { readonly refused: 'DuplicateItem' | 'ConditionalCheckFailed' }

/** Parses a PartiQL statement that writes one item. */
export function statementOf(request: BatchStatementRequest, tableOf: TableOf): StatementAction {
  const { Statement = '', Parameters, ReturnValuesOnConditionCheckFailure: returns } = request
  const expressions = createExpressions({ Parameters })
  const parser = expressions.parse(Statement)

  if (parser.takeIf('INSERT')) {
    parser.take('INTO')
    const table = tableOf(parser.name())
    parser.take('VALUE')
    parser.take('{')
    const fields = parser.list(() => {
      const name = parser.take().replace(/^['"]|['"]$/g, '')
      parser.take(':')
      return [name, parser.operand().value ?? unsupported(`${name} needs a ? in: ${Statement}`)] as const
    })
    parser.take('}')
    parser.end()
    expressions.end()

    const item = Object.fromEntries(fields)
    const change = (): DynamoItem => table.checked(item)
    // As on AWS, `DuplicateItem` never includes the stored item, even with `ALL_OLD`.
    return { table, slot: table.slotOf(item), holds: (old) => !old, change, showsItem: false, refused: 'DuplicateItem' }
  }

  const isDelete = parser.takeIf('DELETE')
  parser.take(isDelete ? 'FROM' : 'UPDATE')
  const table = tableOf(parser.name())
  const update = isDelete ? undefined : parser.update()
  parser.take('WHERE')
  const condition = parser.condition()
  parser.end()
  expressions.end()
  refuseKeyUpdate(table, update)

  const keys = parser.comparisons.filter(({ name, operator }) => operator === '=' && table.keyNames.includes(name))
  const key = Object.fromEntries(keys.map(({ name, value }) => [name, value]))
  if (parser.operators.includes('OR') && keys.some(({ name, value }) => !isEqual(value, key[name])))
    throw validationError('The WHERE clause must name the key of only one item')

  return {
    table,
    slot: table.slotOf(key),
    // Unlike `UpdateItem`, a PartiQL UPDATE never creates an item. A DELETE of a missing item succeeds.
    holds: (item) => (item === undefined ? isDelete : condition(item)),
    change: (item = {}) => (isDelete ? undefined : updated(table, update, item)),
    showsItem: returns === 'ALL_OLD',
    refused: 'ConditionalCheckFailed',
  }
}

function refuseKeyUpdate(table: StoredTable, update: Update | undefined): void {
  const key = update?.names.find((name) => table.keyNames.includes(name))
  if (key !== undefined) throw validationError(`Cannot update attribute ${key}. This attribute is part of the key`)
}

function updated(table: StoredTable, update: Update | undefined, item: DynamoItem): DynamoItem {
  return table.checked(update === undefined ? item : update.apply(item))
}
