import { TransactGetItemsCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../aws/marshal.ts'
import { type LedgerTable, rowKey } from './items.ts'
import type { LedgerKey } from './ledger-row.ts'

/**
 * Raises the alarm for a dead letter that has no copy. A consumer has no metrics of its own, but DynamoDB counts each
 * kind of request to a table: see `ALARM_OPERATION`. Rejects with the error of the AWS SDK.
 */
export async function raiseAlarm({ client, tableName }: LedgerTable, key: LedgerKey): Promise<void> {
  const Get = { TableName: tableName, Key: marshalItem(rowKey(key)) }
  await client.send(new TransactGetItemsCommand({ TransactItems: [{ Get }] }))
}
