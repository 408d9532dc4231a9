import { type AttributeValue, BatchWriteItemCommand, type DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../../src/aws/marshal.ts'
import { sha256 } from '../../../src/event/event.ts'
import { rowKey } from '../../../src/table/row.ts'
import { type StreamImage, type StreamRecord, streamRecord } from '../../../src/testing/index.ts'
import { buildRow } from '../../../src/transaction/plan-attempt.ts'
import { eventId, type Identity } from '../../support/identity.ts'

export type Item = Readonly<Record<string, AttributeValue>>

export const REGION = 'us-east-1'
export const SOURCE = 'shop'
export const TYPE = 'order.placed'

/** 300 bytes as JSON, so that a row has a little less than 1 KB. */
export const DATA = { orderId: 'order-4711', customerId: 'customer-42', total: 42.5, note: 'x'.repeat(230) }

/** Creates the identities of events. `name` makes them unique. With `perGroup`, they are in groups of this size. */
export function identities(count: number, name: string, perGroup?: number): Identity[] {
  return Array.from({ length: count }, (_, n): Identity => {
    if (perGroup === undefined) return { source: SOURCE, key: `${name}-${n}` }
    return { source: SOURCE, group: `${name}-${Math.floor(n / perGroup)}`, sequence: (n % perGroup) + 1 }
  })
}

/** A pending row, as `createOutbox` writes it. */
export function pendingRow(identity: Identity, created = Date.now(), data: object = DATA): Item {
  const dataText = JSON.stringify(data)
  const event = { ...identity, type: TYPE, data, headers: {} } as Parameters<typeof buildRow>[1]['event']
  const hash = 'key' in identity ? { hash: sha256(dataText).slice(0, 43) } : {}
  const draft = { event, path: 'events[0]', id: eventId(identity), dataText, ...hash }
  const place = 'key' in identity ? undefined : { sequence: identity.sequence, prev: identity.sequence - 1 }
  return marshalItem({ ...buildRow({ created, region: REGION, delivery: 'relay' }, draft, place) })
}

/** A row that was delivered long ago. */
export function relayedRow(row: Item): Item {
  const { shard: _, ...rest } = row
  return { ...rest, expires: { N: '4000000000' } }
}

/** The first number of the stored groups, as `'auto'` gave it in 2023. */
export const FIRST_SEQUENCE = 19_675e9 + 1

/** Small rows that were delivered long ago. Half of them have no group. The others are in the groups `old-0`, `old-1`, … */
export function* relayedRows(count: number, groups: number): Iterable<Item> {
  const created = 1_700_000_000_000
  const row = relayedRow(pendingRow({ source: SOURCE, key: '' }, created, {}))
  for (let n = 0; n < count / 2; n += 1) {
    const sequence = FIRST_SEQUENCE + Math.floor(n / groups)
    yield { ...row, ...keyOf({ source: SOURCE, key: `old-${n}` }) }
    yield { ...row, ...keyOf({ source: SOURCE, group: `old-${n % groups}`, sequence }) }
  }
}

function keyOf(identity: Identity): Item {
  const { pk, sk } = rowKey(identity)
  return { pk: { S: pk }, sk: { S: sk } }
}

/** A batch as Lambda passes it to a relay. It is parsed again for each side, so that all have the same work. */
export function streamBatch(rows: readonly Item[]): StreamRecord[] {
  const records = rows.map((row, n) => {
    const { body } = row
    const packed = body?.B && { body: { B: Buffer.from(body.B).toString('base64') } }
    const newImage = { ...row, ...packed } as StreamImage
    return streamRecord({ newImage, sequence: n + 1, createdAt: Number(row['created']?.N) })
  })
  return JSON.parse(JSON.stringify(records)) as StreamRecord[]
}

export function chunks<Element>(elements: readonly Element[], size: number): Element[][] {
  return Array.from({ length: Math.ceil(elements.length / size) }, (_, n) => elements.slice(n * size, (n + 1) * size))
}

export async function putRows(client: DynamoDBClient, tableName: string, rows: readonly Item[]): Promise<void> {
  for (const page of chunks(rows, 25)) {
    const RequestItems = { [tableName]: page.map((Item) => ({ PutRequest: { Item } })) }
    const { UnprocessedItems = {} } = await client.send(new BatchWriteItemCommand({ RequestItems }))
    if (Object.keys(UnprocessedItems).length > 0) throw new Error('the engine left rows unwritten')
  }
}
