import { type AttributeValue, type DynamoDBClient, QueryCommand } from '@aws-sdk/client-dynamodb'
import { plainItem } from '../aws/marshal.ts'
import { type LedgerRow, parseLedgerRow } from '../ledger/ledger-row.ts'
import { type HistoryEntry, readHistory } from './inspect/row-summary.ts'

/** What a handler has done with an event, and what operators have done. */
export type HandlerState = LedgerRow & {
  readonly history: readonly HistoryEntry[]
  /** @deprecated Use `round`. */
  readonly life?: number
}

type LedgerTable = { readonly dynamo: DynamoDBClient; readonly tableName: string }

/** Reads the ledger rows of an event, with a consistent read. Also returns rows that have expired and still exist. */
export async function readHandlerStates({ dynamo, tableName }: LedgerTable, eventId: string): Promise<HandlerState[]> {
  const found: HandlerState[] = []
  let from: Record<string, AttributeValue> | undefined
  do {
    const page = await dynamo.send(
      new QueryCommand({
        TableName: tableName,
        ConsistentRead: true,
        KeyConditionExpression: 'pk = :id',
        ExpressionAttributeValues: { ':id': { S: eventId } },
        ExclusiveStartKey: from,
      }),
    )
    for (const item of page.Items ?? []) {
      const row = plainItem(item)
      const entry = parseLedgerRow(row)
      if (entry !== undefined) found.push({ ...entry, history: readHistory(row['history']) })
    }
    from = page.LastEvaluatedKey
  } while (from !== undefined)
  return found
}
