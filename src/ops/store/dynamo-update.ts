import {
  type AttributeValue,
  type DynamoDBClient,
  UpdateItemCommand,
  type UpdateItemCommandInput,
} from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../aws/marshal.ts'
import { errorName } from '../../base/errors.ts'
import { itemKey, type RowKey } from '../../table/row.ts'
import type { HistoryEntry } from '../row-summary.ts'

export type Attributes = Readonly<Record<string, AttributeValue>>

export type ItemUpdate = {
  readonly tableName: string | undefined
  readonly key: RowKey
  readonly set?: Attributes
  readonly remove?: readonly string[]
  /** Every attribute is written as `#name`, because some names are reserved words. */
  readonly condition: string
  /** The values in the condition, as `:name`. */
  readonly values?: Attributes
}

/**
 * Returns undefined if the item was written. If the condition fails, returns the stored item, or `{}` if there is none.
 */
export async function updateItem(
  dynamo: DynamoDBClient,
  { tableName, key, set = {}, remove = [], condition, values = {} }: ItemUpdate,
): Promise<Attributes | undefined> {
  const setNames = Object.keys(set)
  const names = [...setNames, ...remove, ...Array.from(condition.matchAll(/#(\w+)/g), ([, name = '']) => name)]
  const clauses = [
    ...(setNames.length === 0 ? [] : [`SET ${setNames.map((name) => `#${name} = :${name}`).join(', ')}`]),
    ...(remove.length === 0 ? [] : [`REMOVE ${remove.map((name) => `#${name}`).join(', ')}`]),
  ]
  const assigned = Object.fromEntries(Object.entries(set).map(([name, value]) => [`:${name}`, value]))
  return sendUpdate(dynamo, {
    TableName: tableName,
    Key: itemKey(key),
    UpdateExpression: clauses.join(' '),
    ConditionExpression: condition,
    ExpressionAttributeNames: Object.fromEntries(names.map((name) => [`#${name}`, name])),
    ExpressionAttributeValues: { ...assigned, ...values },
  })
}

/** Sends a conditional update. Returns the same as {@link updateItem}. */
export async function sendUpdate(
  dynamo: DynamoDBClient,
  input: UpdateItemCommandInput,
): Promise<Attributes | undefined> {
  try {
    await dynamo.send(new UpdateItemCommand({ ...input, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' }))
    return undefined
  } catch (error) {
    if (errorName(error) !== 'ConditionalCheckFailedException') throw error
    return (error as { readonly Item?: Attributes }).Item ?? {}
  }
}

export function numberValue(value: number): AttributeValue {
  return { N: String(value) }
}

export function historyValue(entries: readonly HistoryEntry[]): AttributeValue {
  return { L: entries.map((entry) => ({ M: marshalItem(entry) })) }
}
