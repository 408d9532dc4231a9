import { DynamoDBClient, GetItemCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument, NumberValue } from '@aws-sdk/lib-dynamodb'
import { afterAll, describe, expect, it } from 'vitest'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

const aws = await startLocalAws({ tables: { stock: ['id'] } })
afterAll(aws.stop)
const TableName = 'stock'
let items = 0

describe.each([false, true])('with wrapNumbers, and convertClassInstanceToMap: %s', (convertClassInstanceToMap) => {
  const { dynamoEndpoint: endpoint } = aws.address
  const client = new DynamoDBClient({ endpoint, region: 'us-east-1', credentials: aws.dynamo.config.credentials })
  afterAll(() => client.destroy())
  const documentClient = DynamoDBDocument.from(client, {
    marshallOptions: { convertClassInstanceToMap },
    unmarshallOptions: { wrapNumbers: true },
  })
  const outbox = createOutbox({ documentClient, tableName: aws.outboxTable })
  const ledger = createLedger({ documentClient, tableName: aws.ledgerTable })

  /** Stores the values, and returns them as `error.details.item` has them. */
  async function fromFailedCondition(values: object) {
    const Item = { id: `i${++items}`, ...values }
    await documentClient.put({ TableName, Item })
    const ConditionExpression = 'attribute_not_exists(id)'
    const Put = { TableName, Item, ConditionExpression, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' as const }
    const error = await outbox.transact({ writes: [{ Put }] }).catch((thrown) => thrown)
    return error.details.item
  }

  const stored = async (id: string) =>
    (await client.send(new GetItemCommand({ TableName, Key: { id: { S: id } } }))).Item

  type Write = (Item: { id: string }) => Promise<unknown>
  const transact: Write = (Item) => outbox.transact({ writes: [{ Put: { TableName, Item } }] })
  const commit: Write = (Item) =>
    processOnce(ledger, { consumer: 'shop', handler: 'copy', eventId: Item.id }, (context) =>
      context.commit([{ Put: { TableName, Item } }]),
    )
  const put: Write = (Item) => documentClient.put({ TableName, Item })

  it.each(Object.entries({ transact, commit, put }))(
    '%s stores a number of `details.item` as one',
    async (_, write) => {
      const exact = '1.00000000000000000001'
      const item = await fromFailedCondition({ left: 7, in: [{ price: NumberValue.from(exact) }], map: { value: '7' } })
      const id = `copy-${item.id}`
      await write({ ...item, id })
      expect(await stored(id)).toEqual({
        id: { S: id },
        left: { N: '7' },
        in: { L: [{ M: { price: { N: exact } } }] },
        map: { M: { value: { S: '7' } } },
      })
    },
  )

  it('a set or a large number is stored unchanged, except that the document client throws', async () => {
    const large = '12345678901234567890'
    for (const value of [new Set([7]), NumberValue.from(large)]) {
      const item = await fromFailedCondition({ value })
      for (const write of [transact, commit]) {
        const id = `${write.name}-${item.id}`
        await write({ ...item, id })
        expect((await stored(id))?.value).toEqual(value instanceof Set ? { NS: ['7'] } : { N: large })
      }
      await expect(put(item)).rejects.toThrow(/Only Number Set|MAX_SAFE_INTEGER/)
    }
  })

  it('an event cannot have such a number in its data, where it would become an object', async () => {
    const { left } = await fromFailedCondition({ left: 7 })
    const publish = (data: object) => outbox.transact({ events: [{ source: 'shop', type: 'counted', data }] })
    await expect(publish({ left })).rejects.toMatchObject({
      code: 'INVALID_EVENT',
      details: { path: 'events[0].data.left' },
    })
    expect((await publish({ left: Number(left) })).events).toMatchObject([{ inserted: true }])
  })

  it('`value` can be read, cloned, serialized and assigned', async () => {
    const item = await fromFailedCondition({ left: 7 })
    expect([item.left.value, `${item.left}`, Number(item.left)]).toEqual(['7', '7', 7])
    expect(JSON.stringify(item.left)).toBe('{"value":"7"}')
    expect(structuredClone(item.left)).toEqual({ value: '7' })
    item.left.value = '6'
    await transact(item)
    expect((await stored(item.id))?.left).toEqual({ N: '6' })
  })
})
