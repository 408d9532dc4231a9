import {
  CreateTableCommand,
  DescribeTableCommand,
  PutItemCommand,
  ScanCommand,
  UpdateTimeToLiveCommand,
} from '@aws-sdk/client-dynamodb'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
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
  const TimeToLiveSpecification = { AttributeName: 'expires', Enabled: true }
  await client.send(new UpdateTimeToLiveCommand({ TableName, TimeToLiveSpecification }))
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

it.each([
  ['--endpoint', 'localhost:8000', 'must be a URL that begins with http://'],
  ['--endpoint', '127.0.0.1:8000', 'must be a URL that begins with http://'],
  ['--endpoint', '', 'is empty'],
  ['AWS_ENDPOINT_URL_DYNAMODB', 'localhost:8000', 'must be a URL that begins with http://'],
  ['AWS_ENDPOINT_URL_DYNAMODB', '', 'is empty'],
  ['AWS_ENDPOINT_URL', 'here', 'must be a URL that begins with http://'],
  ['AWS_ENDPOINT_URL', '', 'is empty'],
])('`install` names the cause if %s is "%s"', async (setting, value, cause) => {
  // If the command took the endpoint for unset, the SDK would use this one instead of AWS.
  vi.stubEnv('AWS_ENDPOINT_URL_DYNAMODB', endpoint)
  onTestFinished(() => void vi.unstubAllEnvs())
  const argv = ['install', '--no-outbox-table', '--ledger-table', tableName('ledger')]
  const run = (url: string, ...flags: string[]) =>
    setting === '--endpoint'
      ? runCommand([...argv, ...flags, setting, url])
      : runCommand([...argv, ...flags], { [setting]: url, AWS_REGION: '' })

  const refusal = { code: EXIT.refused, err: expect.stringContaining(`error: ${setting} ${cause}`) }
  expect(await run(value)).toMatchObject(refusal)
  expect(await run(value, '--yes')).toMatchObject(refusal)
  expect(await run(endpoint)).toMatchObject({ code: EXIT.ok })
})
