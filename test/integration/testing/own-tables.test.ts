import { DeleteTableCommand, ListTablesCommand, ResourceInUseException } from '@aws-sdk/client-dynamodb'
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'

/**
 * Stands in for a DynamoDB emulator that the user runs. Every test asserts that its list of tables is unchanged
 * afterwards.
 */
let database: LocalAws
let dynamoEndpoint: string
let before: unknown
const listTables = async () => (await database.dynamo.send(new ListTablesCommand())).TableNames
beforeAll(async () => {
  database = await startLocalAws({ dynamoEndpoint: '', tables: { shop: ['pk'], users: ['id'] } })
  dynamoEndpoint = database.address.dynamoEndpoint
  before = await listTables()
})
afterEach(() => vi.unstubAllEnvs())
afterAll(() => database.stop())

it('the `dev` command fails if a `--table` already exists at DYNAMODB_ENDPOINT', async () => {
  vi.stubEnv('DYNAMODB_ENDPOINT', dynamoEndpoint)
  const { code, err } = await runCommand(['dev', 'src/base/pool.ts', '--table', 'fresh=pk', 'shop=pk'])
  expect(code).toEqual(EXIT.refused)
  expect(err).toEqual(expect.stringContaining('DYNAMODB_ENDPOINT already has the table shop.'))
  expect(await listTables()).toEqual(before)
})

it.each([
  [
    'two of the requested tables already exist',
    { users: ['id'], fresh: ['pk'], shop: ['x'] },
    'dynamoEndpoint already has the tables shop, users.',
  ],
  ['a table has no key', { fresh: ['pk'], shop: [] }, 'must have one or two keys'],
  ['DynamoDB rejects a table name', { fresh: ['pk'], 'a b': ['pk'] }, /tableName/i],
])(
  'startLocalAws leaves no new tables in an external database after failing because %s',
  async (_, tables, message) => {
    await expect(startLocalAws({ dynamoEndpoint, tables })).rejects.toThrow(message)
    expect(await listTables()).toEqual(before)
  },
)

it('startLocalAws throws ResourceInUseException if a table that it should create already exists', async () => {
  const error = await startLocalAws({ dynamoEndpoint, tables: { shop: ['pk'] } }).catch((thrown) => thrown)
  expect(error).toBeInstanceOf(ResourceInUseException)
  expect(error.stack).toMatch(/^ResourceInUseException: .* already has the table shop/)
  await (await startLocalAws({ dynamoEndpoint })).stop()
  expect(await listTables()).toEqual(before)
})

it('`aws.stop()` succeeds even if a test has already deleted a table', async () => {
  const aws = await startLocalAws({ dynamoEndpoint, tables: { fresh: ['pk'] } })
  await aws.dynamo.send(new DeleteTableCommand({ TableName: 'fresh' }))
  await aws.stop()
  expect(await listTables()).toEqual(before)
})

it("stopping the `dev` command deletes each consumer's ledger table", async () => {
  vi.stubEnv('DYNAMODB_ENDPOINT', dynamoEndpoint)
  const files = ['src/base/pool.ts', 'src/base/chunks.ts']
  const options = { port: 0, command: [], print: () => {}, page: new URL('file:///'), explain: String }
  await (await startDev({ ...options, files, tables: { fresh: ['pk'] } })).stop()
  expect(await listTables()).toEqual(before)
})
