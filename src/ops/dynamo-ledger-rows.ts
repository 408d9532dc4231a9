import { type AttributeValue, type DynamoDBClient, QueryCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { plainItem } from '../aws/marshal.ts'
import { type LedgerKey, type LedgerRow, parseLedgerRow } from '../ledger/ledger-row.ts'
import { type Attributes, historyValue, type ItemUpdate, updateItem } from './dynamo-update.ts'
import { type HistoryEntry, readHistory, withEntry } from './inspect/row-summary.ts'

/** What a handler has done with an event, and what operators have done. */
export type HandlerState = LedgerRow & { readonly history: readonly HistoryEntry[] }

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

const SAMPLE = 25

/**
 * How long the ledger keeps a row after its last claim, in ms: the shortest time in a sample. Undefined for an empty
 * ledger.
 */
export async function readMemory({ dynamo, tableName }: LedgerTable): Promise<number | undefined> {
  const { Items = [] } = await dynamo.send(new ScanCommand({ TableName: tableName, Limit: SAMPLE }))
  const rows = Items.flatMap((item) => parseLedgerRow(plainItem(item)) ?? [])
  return rows.length === 0 ? undefined : Math.min(...rows.map(({ expires, changed }) => expires * 1000 - changed))
}

/** Attempts to record an act while other operators change the same row. */
const TRIES = 5

/**
 * Records an operator's act in a ledger row. Only the last few acts are kept, because each delivery reads the whole
 * row.
 */
export async function recordAct(table: LedgerTable, key: LedgerKey, act: HistoryEntry): Promise<void> {
  let stored: AttributeValue | undefined
  for (let tries = 1; tries <= TRIES; tries += 1) {
    const known = stored === undefined ? [] : readHistory(plainItem({ stored })['stored'])
    const found = await updateRow(table, key, {
      set: { history: historyValue(withEntry(known, act)) },
      condition:
        stored === undefined ? 'attribute_exists(#pk) AND attribute_not_exists(#history)' : '#history = :stored',
      ...(stored && { values: { ':stored': stored } }),
    })
    // Without a ledger row, the handler never ran.
    if (found === undefined || found['pk'] === undefined) return
    stored = found['history']
  }
}

/** Deletes every text that may contain data of the event, and keeps the status. False if there is no such row. */
export async function forgetHandlerState(table: LedgerTable, key: LedgerKey, act: HistoryEntry): Promise<boolean> {
  const change = { set: { history: historyValue([act]) }, remove: ['failure'], condition: 'attribute_exists(#pk)' }
  return (await updateRow(table, key, change)) === undefined
}

/** Does not disturb a handler that is running: this changes no attribute that its lease needs. */
function updateRow(
  { dynamo, tableName }: LedgerTable,
  { id, name }: LedgerKey,
  change: Pick<ItemUpdate, 'set' | 'remove' | 'condition' | 'values'>,
): Promise<Attributes | undefined> {
  return updateItem(dynamo, { ...change, tableName, key: { pk: id, sk: name } })
}
