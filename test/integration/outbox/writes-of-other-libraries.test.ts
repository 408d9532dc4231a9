import { type AttributeValue, ScanCommand, type TransactWriteItem } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { unmarshall } from '@aws-sdk/util-dynamodb'
import { Table as OneTable } from 'dynamodb-onetable'
import { Dynamo } from 'dynamodb-onetable/Dynamo'
import { Entity as ToolboxEntity } from 'dynamodb-toolbox/entity'
import { PutTransaction } from 'dynamodb-toolbox/entity/actions/transactPut'
import { UpdateTransaction } from 'dynamodb-toolbox/entity/actions/transactUpdate'
import { item } from 'dynamodb-toolbox/schema/item'
import { number } from 'dynamodb-toolbox/schema/number'
import { string } from 'dynamodb-toolbox/schema/string'
import { Table as ToolboxTable } from 'dynamodb-toolbox/table'
import { Entity as ElectroEntity } from 'electrodb'
import { afterAll, beforeAll, beforeEach, describe, expect, expectTypeOf, it, vi } from 'vitest'
import type { Commit } from '../../../src/handler/define/handler.ts'
import { createOutbox, type Outbox } from '../../../src/outbox/create-outbox.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import type { ClientWrite, DocumentWrite } from '../../../src/transaction/item-forms.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'

let dynamo: TestDynamo
beforeAll(async () => {
  dynamo = await startDynamo()
})
afterAll(() => dynamo.stop())

let orders: string
let outboxTable: string
beforeEach(async () => {
  orders = dynamo.tableName('orders')
  outboxTable = dynamo.tableName('outbox')
  // Create the orders table with the ledger's schema, because these libraries also use `pk` and `sk` as keys.
  await createTables({ client: dynamo.client, outboxTable, ledgerTable: orders })
})

const native = () =>
  createOutbox({ documentClient: DynamoDBDocumentClient.from(dynamo.client), tableName: outboxTable })
const placed = (orderId: string) => ({ source: 'shop', type: 'order.placed', key: orderId, data: { orderId } })

async function scan(TableName: string): Promise<Record<string, unknown>[]> {
  const { Items = [] } = await dynamo.client.send(new ScanCommand({ TableName, ConsistentRead: true }))
  return Items.map((one: Record<string, AttributeValue>) => unmarshall(one))
}

/**
 * Asserts that `place` writes the order and the event atomically. The second call fails the library's own condition,
 * and must write neither.
 */
async function provesOneTransaction(place: (orderId: string, total: number, key?: string) => Promise<unknown>) {
  await place('o-1', 42)
  expect(await scan(orders)).toEqual([expect.objectContaining({ total: 42 })])
  expect(await scan(outboxTable)).toEqual([expect.objectContaining({ type: 'order.placed' })])
  await expect(place('o-1', 43, 'another-event')).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  expect(await scan(orders)).toEqual([expect.objectContaining({ total: 42 })])
  expect(await scan(outboxTable)).toHaveLength(1)
}

const electroOrder = () =>
  new ElectroEntity(
    {
      model: { service: 'shop', entity: 'order', version: '1' },
      attributes: {
        orderId: { type: 'string', required: true },
        total: { type: 'number', required: true },
        tags: { type: 'set', items: 'string' },
        box: { type: 'map', properties: { sizes: { type: 'set', items: 'number' } } },
      },
      indexes: {
        order: { pk: { field: 'pk', composite: ['orderId'] }, sk: { field: 'sk', composite: [] } },
      },
    },
    { table: orders },
  )

it.each([
  ['the default marshalling options', {}],
  ['the `convertClassInstanceToMap` option', { convertClassInstanceToMap: true }],
])('`transact` stores an ElectroDB set as a DynamoDB set if the client uses %s', async (_, marshallOptions) => {
  const Order = electroOrder()
  const documentClient = DynamoDBDocumentClient.from(dynamo.client, { marshallOptions })
  const outbox = createOutbox({ documentClient, tableName: outboxTable })
  const order = { orderId: 'o-1', total: 1, tags: ['a', 'b'], box: { sizes: [1, 2] } }
  await outbox.transact({ writes: [{ Put: Order.create(order).params() }] })
  await outbox.collect((tx) =>
    tx.write({
      Update: Order.patch({ orderId: 'o-1' })
        .add({ tags: ['c'] })
        .params(),
    }),
  )
  expect(await scan(orders)).toMatchObject([{ tags: new Set(['a', 'b', 'c']), box: { sizes: new Set([1, 2]) } }])
})

it("`createFakeDynamo` evaluates ElectroDB's `subtract`", async () => {
  const fake = createFakeDynamo()
  await createTables({ client: fake.client, ledgerTable: orders })
  const outbox = createOutbox({ documentClient: DynamoDBDocumentClient.from(fake.client), tableName: fake.outboxTable })
  const Order = electroOrder()
  await outbox.transact({ writes: [{ Put: Order.create({ orderId: 'o-1', total: 5 }).params() }] })
  await outbox.transact({ writes: [{ Update: Order.patch({ orderId: 'o-1' }).subtract({ total: 2 }).params() }] })
  expect(fake.table(orders).items()).toMatchObject([{ total: { N: '3' } }])
})

it('`transact` does not mistake a class instance with a `values` property for an ElectroDB set', async () => {
  const documentClient = DynamoDBDocumentClient.from(dynamo.client, {
    marshallOptions: { convertClassInstanceToMap: true },
  })
  const series = new (class Series {
    readonly values = [1, 1]
  })()
  const writes = [{ Put: { TableName: orders, Item: { pk: 'a', sk: 'b', series } } }]
  await createOutbox({ documentClient, tableName: outboxTable }).transact({ writes })
  expect(await scan(orders)).toMatchObject([{ series: { values: [1, 1] } }])
})

it('ElectroDB params type-check as writes for `transact`, `collect` and `commit`', async () => {
  const Order = electroOrder()
  const ids = [{ orderId: 'o-1' }, { orderId: 'o-2' }]
  const puts = ids.map((id) => ({ Put: Order.create({ ...id, total: 1 }).params() }))
  const updates = ids.map((id) => ({ Update: Order.patch(id).add({ total: 1 }).params() }))
  await native().transact({ writes: puts })
  await native().transact({ writes: [...updates, { Delete: { TableName: orders, Key: { pk: 'x', sk: 'x' } } }] })
  await native().collect((tx) => tx.write(...updates))
  expect(await scan(orders)).toMatchObject([{ total: 3 }, { total: 3 }])

  const seen: DocumentWrite[] = []
  const note = (items: readonly ClientWrite[]) => seen.push(...items) as never
  const commits: Commit[] = [note, vi.fn<Commit>(note), (items) => note(items)]
  for (const commit of commits) {
    await commit(ids.map((id) => ({ Update: Order.patch(id).set({ total: 1 }).params() })))
    await commit(updates)
    await commit([...puts, { Delete: Order.delete({ orderId: 'o-3' }).params() }])
  }
  const transact: Outbox<DocumentWrite>['transact'] = ({ writes = [] }) => note(writes)
  // @ts-expect-error an action that has a type is still checked
  await transact({ writes: [{ Put: { TableName: orders, Item: {}, Condition: 'x' } }] })
  // @ts-expect-error the table is missing
  await commits[0]?.([{ Put: { Item: {} } }])
  expect(seen).toHaveLength(23)
})

it('accepts an item whose type is an interface, as the document client does', async () => {
  // biome-ignore lint/style/useConsistentTypeDefinitions: a type alias would pass anyway
  interface Order {
    readonly pk: string
    readonly sk: string
  }
  const order: Order = { pk: 'o-1', sk: 'order' }
  await native().transact({ writes: [{ Put: { TableName: orders, Item: order } }] })
  expect(await scan(orders)).toEqual([order])
  expectTypeOf<{ Delete: { TableName: string; Key: Order } }>().toExtend<ClientWrite>()
  expectTypeOf<DocumentWrite>().not.toExtend<TransactWriteItem>()
})

describe('`transact` with other DynamoDB libraries', () => {
  it('commits an event atomically with ElectroDB writes', async () => {
    const Order = electroOrder()
    await provesOneTransaction((orderId, total, key = orderId) =>
      native().transact({ writes: [{ Put: Order.create({ orderId, total }).params() }], events: [placed(key)] }),
    )
    await native().transact({
      writes: [{ Update: Order.patch({ orderId: 'o-1' }).add({ total: 8 }).params() }],
      events: [placed('changed')],
    })
    expect(await scan(orders)).toEqual([expect.objectContaining({ total: 50 })])
  })

  it('commits an event atomically with dynamodb-toolbox writes', async () => {
    const table = new ToolboxTable({
      name: orders,
      partitionKey: { name: 'pk', type: 'string' },
      sortKey: { name: 'sk', type: 'string' },
    })
    const Order = new ToolboxEntity({
      name: 'order',
      table,
      schema: item({ pk: string().key(), sk: string().key(), total: number() }),
    })
    await provesOneTransaction((orderId, total, key = orderId) => {
      const put = Order.build(PutTransaction)
        .item({ pk: `order#${orderId}`, sk: '-', total })
        .options({ condition: { attr: 'pk', exists: false } })
      return native().transact({ writes: [put.params()], events: [placed(key)] })
    })
    const update = Order.build(UpdateTransaction).item({ pk: 'order#o-1', sk: '-', total: 50 })
    await native().transact({ writes: [update.params()], events: [placed('changed')] })
    expect(await scan(orders)).toEqual([expect.objectContaining({ total: 50 })])
  })

  it('commits an event atomically with OneTable writes', async () => {
    const table = new OneTable({
      name: orders,
      client: new Dynamo({ client: dynamo.client }),
      partial: false,
      schema: {
        version: '0.0.1',
        format: 'onetable:1.1.0',
        indexes: { primary: { hash: 'pk', sort: 'sk' } },
        models: {
          Order: {
            // biome-ignore lint/suspicious/noTemplateCurlyInString: a template of OneTable's own
            pk: { type: String, value: 'order#${orderId}' },
            sk: { type: String, value: '-' },
            orderId: { type: String, required: true },
            total: { type: Number, required: true },
          },
        },
      },
    })
    const Order = table.getModel('Order')
    const outbox = createOutbox({ client: dynamo.client, tableName: outboxTable })
    await provesOneTransaction(async (orderId, total, key = orderId) => {
      const transaction: { TransactItems?: TransactWriteItem[] } = {}
      await Order.create({ orderId, total }, { transaction })
      return outbox.transact({ writes: transaction.TransactItems ?? [], events: [placed(key)] })
    })
  })
})
