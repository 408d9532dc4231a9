import { CreateTableCommand, DescribeTableCommand, PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, expect, it } from 'vitest'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'

const { client, endpoint, tableName, stop } = await startDynamo()
afterAll(stop)
const { index, ...withoutIndex } = LEDGER_TABLE
const install = (table: string) =>
  runCommand([
    'install',
    '--endpoint',
    endpoint,
    '--region',
    'eu-central-1',
    '--no-outbox-table',
    '--ledger-table',
    table,
  ])

it.each([
  ['on-demand', {}],
  [
    'provisioned',
    { BillingMode: 'PROVISIONED', ProvisionedThroughput: { ReadCapacityUnits: 5, WriteCapacityUnits: 5 } },
  ],
] as const)('`install` adds a missing GSI to an existing %s ledger table', async (_, billing) => {
  const TableName = tableName('ledger')
  await client.send(new CreateTableCommand({ ...createTableInput(TableName, withoutIndex), ...billing }))
  const Item = { pk: { S: 'id' }, sk: { S: 'c/h' }, openShard: { S: 'd#0' }, openKey: { S: 'c/h' } }
  await client.send(new PutItemCommand({ TableName, Item }))
  const ready = { code: EXIT.ok, out: `The table ${TableName} is ready.\n` }
  expect(await Promise.all([install(TableName), install(TableName)])).toMatchObject([ready, ready])
  expect((await client.send(new ScanCommand({ TableName, IndexName: 'open' }))).Items).toEqual([Item])
  expect(await install(TableName)).toEqual({ ...ready, err: '' })
  await expect(client.send(new DescribeTableCommand({ TableName: 'outbox' }))).rejects.toThrow(/not found/)
})

it("`install` fails if the ledger table's GSI does not project all required attributes", async () => {
  const TableName = tableName('ledger')
  const definition = { ...withoutIndex, ...(index && { index: { ...index, include: ['status'] } }) }
  await client.send(new CreateTableCommand(createTableInput(TableName, definition)))
  expect(await install(TableName)).toMatchObject({
    code: EXIT.refused,
    err: expect.stringContaining('Delete that index'),
  })
})
