import {
  type AttributeValue,
  CreateTableCommand,
  type DynamoDBClient,
  GetItemCommand,
  ScanCommand,
} from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient, type TranslateConfig } from '@aws-sdk/lib-dynamodb'
import { marshall, unmarshall } from '@aws-sdk/util-dynamodb'
import { createOutbox, type Outbox } from '../../../src/outbox/create-outbox.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import type { ClientKind, ClientWrite } from '../../../src/transaction/item-forms.ts'
import { type TestClock, testClock } from '../../support/clock.ts'
import { addFaults, type Faults } from '../../support/faults/faults.ts'
import type { TestDynamo } from '../../support/services/dynamo.ts'

type Item = Record<string, unknown>

/** A test fixture with an outbox, an orders table (partition key `id`), and a client that supports fault injection. */
export type Shop = {
  readonly outbox: Outbox
  readonly clock: TestClock
  readonly client: DynamoDBClient
  readonly faults: Faults
  readonly outboxTable: string
  /** A second outbox for the same tables, as in another process. It has its own client without faults. */
  readonly other: Outbox
  /** Builds a Put that fails if the order already exists. */
  readonly newOrder: (id: string, more?: Item) => ClientWrite
  /** Adds 1 to an order's `count`. */
  readonly increment: (id: string) => ClientWrite
  readonly order: (id: string) => Promise<Item | undefined>
  readonly rows: () => Promise<readonly Item[]>
  /** The stored rows, as DynamoDB returns them. */
  readonly rawRows: () => Promise<readonly Record<string, AttributeValue>[]>
}

type ShopOptions = {
  readonly kind: ClientKind
  readonly translate?: TranslateConfig
}

export async function openShop(dynamo: TestDynamo, { kind, translate }: ShopOptions): Promise<Shop> {
  const clock = testClock()
  const outboxTable = dynamo.tableName('outbox')
  const ordersTable = dynamo.tableName('orders')
  await createTables({ client: dynamo.client, outboxTable })
  await dynamo.client.send(
    new CreateTableCommand({
      TableName: ordersTable,
      BillingMode: 'PAY_PER_REQUEST',
      AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
      KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
    }),
  )
  const client = dynamo.newClient()
  const faults = addFaults(client)
  const choice = (of = client) =>
    kind === 'client' ? { client: of } : { documentClient: DynamoDBDocumentClient.from(of, translate) }
  const options = { tableName: outboxTable, clock }
  const values = (item: Item) => (kind === 'client' ? marshall(item) : item)
  const scan = async () => (await dynamo.client.send(new ScanCommand({ TableName: outboxTable }))).Items ?? []
  return {
    clock,
    client,
    faults,
    outboxTable,
    outbox: createOutbox({ ...choice(), ...options } as never),
    // Copy the clock. Outboxes that share a clock object serialize their writes to a group, so they would never
    // conflict.
    other: createOutbox({ ...choice(dynamo.client), ...options, clock: { ...clock } } as never),
    newOrder: (id, more = {}) =>
      ({
        Put: {
          TableName: ordersTable,
          Item: values({ id, ...more }),
          ConditionExpression: 'attribute_not_exists(id)',
          ReturnValuesOnConditionCheckFailure: 'ALL_OLD',
        },
      }) as ClientWrite,
    increment: (id) =>
      ({
        Update: {
          TableName: ordersTable,
          Key: values({ id }),
          UpdateExpression: 'ADD #count :one',
          ExpressionAttributeNames: { '#count': 'count' },
          ExpressionAttributeValues: values({ ':one': 1 }),
        },
      }) as ClientWrite,
    order: async (id) => {
      const Key = { id: { S: id } }
      const { Item } = await dynamo.client.send(
        new GetItemCommand({ TableName: ordersTable, Key, ConsistentRead: true }),
      )
      return Item === undefined ? undefined : unmarshall(Item)
    },
    rows: async () => (await scan()).map((item) => unmarshall(item)),
    rawRows: scan,
  }
}
