import { TransactGetItemsCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../aws/marshal.ts'
import { type LedgerTable, ledgerRowKey } from '../format/items.ts'
import type { LedgerKey } from '../format/ledger-row.ts'

/**
 * Triggers the dead-letter alarm when a message could not be sent to the DLQ. A consumer has no custom metrics by
 * default, so this sends a `TransactGetItems` request purely as a signal: the alarm watches DynamoDB's metric for that
 * operation (see `ALARM_OPERATION`). Rejects with the AWS SDK's error.
 */
export async function raiseAlarm({ client, tableName }: LedgerTable, key: LedgerKey): Promise<void> {
  const Get = { TableName: tableName, Key: marshalItem(ledgerRowKey(key)) }
  await client.send(new TransactGetItemsCommand({ TransactItems: [{ Get }] }))
}
