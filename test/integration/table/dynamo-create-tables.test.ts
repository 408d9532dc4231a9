import {
  CreateTableCommand,
  DescribeTableCommand,
  DescribeTimeToLiveCommand,
  PutItemCommand,
  ScanCommand,
  UpdateTableCommand,
  UpdateTimeToLiveCommand,
} from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createTableInput, OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { testClock } from '../../support/clock.ts'
import { addFaults, awsError } from '../../support/faults/faults.ts'
import { proves } from '../../support/project/cases.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'

let dynamo: TestDynamo
beforeAll(async () => {
  dynamo = await startDynamo()
})
afterAll(() => dynamo.stop())

const describeTable = async (TableName: string) =>
  (await dynamo.client.send(new DescribeTableCommand({ TableName }))).Table
const expiryOf = async (TableName: string) =>
  (await dynamo.client.send(new DescribeTimeToLiveCommand({ TableName }))).TimeToLiveDescription?.AttributeName

const enableExpiry = (TableName: string) =>
  dynamo.client.send(
    new UpdateTimeToLiveCommand({ TableName, TimeToLiveSpecification: { Enabled: true, AttributeName: 'expires' } }),
  )

/** Returns `createTables` options for a new table, and a fault injector for their client. */
function given() {
  const client = dynamo.newClient()
  return { faults: addFaults(client), options: { client, outboxTable: dynamo.tableName('outbox'), clock: testClock() } }
}
it(
  'createTables creates the outbox and ledger tables, even when called concurrently or repeatedly',
  proves('ttl-unit'),
  async () => {
    const [outboxTable, ledgerTable] = [dynamo.tableName('outbox'), dynamo.tableName('ledger')]
    const run = () => createTables({ client: dynamo.newClient(), outboxTable, ledgerTable })
    await Promise.all([run(), run(), run()])
    await run()
    expect(await describeTable(outboxTable)).toMatchObject({
      KeySchema: [
        { AttributeName: 'pk', KeyType: 'HASH' },
        { AttributeName: 'sk', KeyType: 'RANGE' },
      ],
      StreamSpecification: { StreamEnabled: true, StreamViewType: 'NEW_IMAGE' },
      GlobalSecondaryIndexes: [
        {
          IndexName: 'pending',
          Projection: { ProjectionType: 'INCLUDE', NonKeyAttributes: ['id', 'created', 'type'] },
        },
      ],
    })
    expect((await describeTable(ledgerTable))?.GlobalSecondaryIndexes).toMatchObject([{ IndexName: 'open' }])
    expect([await expiryOf(outboxTable), await expiryOf(ledgerTable)]).toEqual(['expires', 'expires'])
  },
)

it('createTables succeeds if another process enables TTL at the same time', async () => {
  const { faults, options } = given()
  // DynamoDB rejects enabling TTL twice, but the emulator does not, so inject that error.
  faults.next('UpdateTimeToLiveCommand', { after: awsError('ValidationException') })
  faults.next('DescribeTimeToLiveCommand', 'none', { meanwhile: () => enableExpiry(options.outboxTable) })
  await createTables(options)
  expect(faults.inputs('UpdateTimeToLiveCommand')).toHaveLength(1)
})

/** Like `given`, but the table exists without TTL. */
async function givenTable() {
  const { faults, options } = given()
  const TableName = options.outboxTable
  await dynamo.client.send(new CreateTableCommand(createTableInput(TableName, OUTBOX_TABLE)))
  const Item = { pk: { S: 'coupon' }, sk: { S: '1' }, expires: { N: '4000000000' } }
  return { faults, options, TableName, addItem: () => dynamo.client.send(new PutItemCommand({ TableName, Item })) }
}

it('createTables does not turn on TTL for a table with items, and accepts it once you have', async () => {
  const { options, TableName, addItem } = await givenTable()
  await addItem()
  await expect(createTables(options)).rejects.toMatchObject({
    code: 'INVALID_SETTING',
    message: expect.stringMatching(`TTL deletes each item .* update-time-to-live --table-name ${TableName} `),
  })
  expect(await expiryOf(TableName)).toBeUndefined()

  await enableExpiry(TableName)
  await createTables(options)
})

it('createTables turns on TTL for the empty table that an interrupted call has left', async () => {
  const { options, TableName } = await givenTable()
  await createTables(options)
  expect(await expiryOf(TableName)).toBe('expires')
})

it('createTables accepts a table that another process finishes and uses at the same time', async () => {
  const { faults, options, TableName, addItem } = await givenTable()
  faults.next('ScanCommand', { meanwhile: () => enableExpiry(TableName).then(addItem) })
  await createTables(options)
  expect(faults.inputs('UpdateTimeToLiveCommand')).toEqual([])
})

it('createTables rejects an existing outbox table that has no stream', async () => {
  const outboxTable = dynamo.tableName('outbox')
  const { stream: _, ...withoutStream } = OUTBOX_TABLE
  await dynamo.client.send(new CreateTableCommand(createTableInput(outboxTable, withoutStream)))
  const refusal = { code: 'INVALID_SETTING', message: expect.stringContaining('a stream of NEW_IMAGE') }
  await expect(createTables({ client: dynamo.client, outboxTable })).rejects.toMatchObject(refusal)
  expect(await expiryOf(outboxTable)).toBeUndefined()
})

it('createTables accepts a table with its rows once you add the stream that its error asks for', async () => {
  const { options } = given()
  const TableName = options.outboxTable
  const Item = { pk: { S: 'event' }, sk: { S: '1' } }
  const { StreamSpecification, ...withoutStream } = createTableInput(TableName, OUTBOX_TABLE)
  await dynamo.client.send(new CreateTableCommand(withoutStream))
  await expect(createTables(options)).rejects.toThrow('If it only lacks a stream or an index, add that')
  await enableExpiry(TableName)
  await dynamo.client.send(new PutItemCommand({ TableName, Item }))

  await dynamo.client.send(new UpdateTableCommand({ TableName, StreamSpecification }))
  await createTables(options)
  await createTables(options)

  expect((await dynamo.client.send(new ScanCommand({ TableName }))).Items).toEqual([Item])
})

it('createTables accepts a table with its rows once you add the index that its error asks for', async () => {
  const { options } = given()
  const TableName = options.outboxTable
  const { GlobalSecondaryIndexes = [], AttributeDefinitions = [], ...rest } = createTableInput(TableName, OUTBOX_TABLE)
  const Item = { pk: { S: 'event' }, sk: { S: '1' } }
  const keys = AttributeDefinitions.filter(({ AttributeName = '' }) => AttributeName in Item)
  await dynamo.client.send(new CreateTableCommand({ ...rest, AttributeDefinitions: keys }))
  await expect(createTables(options)).rejects.toThrow(/does not have the index .* add that/)
  await enableExpiry(TableName)
  await dynamo.client.send(new PutItemCommand({ TableName, Item }))

  const GlobalSecondaryIndexUpdates = GlobalSecondaryIndexes.map((Create) => ({ Create }))
  await dynamo.client.send(new UpdateTableCommand({ TableName, AttributeDefinitions, GlobalSecondaryIndexUpdates }))
  await createTables(options)
  await createTables(options)

  expect((await dynamo.client.send(new ScanCommand({ TableName }))).Items).toEqual([Item])
})
