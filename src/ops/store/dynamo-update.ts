import {
  type AttributeValue,
  type DynamoDBClient,
  UpdateItemCommand,
  type UpdateItemCommandInput,
} from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../aws/marshal.ts'
import { asUpdate, type UpdateSpec } from '../../aws/update.ts'
import { errorName } from '../../base/errors.ts'
import { itemKey, type RowKey } from '../../table/row.ts'
import type { HistoryEntry } from '../row-summary.ts'

export type Attributes = Readonly<Record<string, AttributeValue>>

export type ItemUpdate = UpdateSpec & { readonly tableName: string | undefined; readonly key: RowKey }

/**
 * Returns undefined if the item was written. If the condition fails, returns the stored item, or `{}` if there is none.
 */
export function updateItem(
  dynamo: DynamoDBClient,
  { tableName = '', key, ...change }: ItemUpdate,
): Promise<Attributes | undefined> {
  return sendUpdate(dynamo, asUpdate(tableName, itemKey(key), change))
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
