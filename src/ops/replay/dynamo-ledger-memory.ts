import { type DynamoDBClient, ScanCommand } from '@aws-sdk/client-dynamodb'
import { type AttributeItem, plainItem } from '../../aws/marshal.ts'
import { parseLedgerRow } from '../../ledger/ledger-row.ts'

const SAMPLE = 25

/**
 * How long the ledger keeps a row after its last claim, in ms: the shortest time in a sample. Undefined if it has no
 * rows.
 */
export async function readMemory(dynamo: DynamoDBClient, TableName: string): Promise<number | undefined> {
  let from: AttributeItem | undefined
  do {
    const page = await dynamo.send(new ScanCommand({ TableName, Limit: SAMPLE, ExclusiveStartKey: from }))
    const rows = (page.Items ?? []).flatMap((item) => parseLedgerRow(plainItem(item)) ?? [])
    // A row with a letter never expires. It has `keep` instead.
    const times = rows.map(({ keep, expires, changed }) =>
      keep === undefined ? expires * 1000 - changed : keep * 1000,
    )
    if (times.length > 0) return Math.min(...times)
    from = page.LastEvaluatedKey
  } while (from !== undefined)
  return undefined
}
