import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { promisify } from 'node:util'
import { DynamoDBClient, PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { type LocalAws, type LocalAwsOptions, startLocalAws } from '../../../src/testing/index.ts'

const shell = { ...process.env }
const sqsEndpoint = (): string | undefined => process.env['AWS_ENDPOINT_URL_SQS']
let requestsToAccount = 0

/** A server on loopback stands for the account that the shell is logged in to. */
beforeEach(async () => {
  requestsToAccount = 0
  const account = createServer((request, response) => {
    requestsToAccount += 1
    request.resume().on('end', () => response.end('{}'))
  })
  await once(account.listen(0, '127.0.0.1'), 'listening')
  process.env['AWS_ENDPOINT_URL'] = `http://127.0.0.1:${(account.address() as AddressInfo).port}`
  return () => void account.close()
})

afterEach(() => {
  for (const name of Object.keys(process.env)) if (!(name in shell)) delete process.env[name]
  Object.assign(process.env, shell)
})

async function start(options: LocalAwsOptions = {}): Promise<LocalAws> {
  const aws = await startLocalAws({ tables: { shop: ['pk'] }, ...options })
  onTestFinished(() => aws.stop())
  return aws
}

async function write(client: DynamoDBClient): Promise<void> {
  await client
    .send(new PutItemCommand({ TableName: 'shop', Item: { pk: { S: 'ana' } } }))
    .finally(() => client.destroy())
}

it.each([
  ['in the kit by default', {}, { inKit: 1, inAccount: 0 }],
  ["to the shell's account with `setEnv: false`", { setEnv: false }, { inKit: 0, inAccount: 1 }],
])("a handler's own client writes %s", async (_, options, expected) => {
  const client = new DynamoDBClient()
  const aws = await start(options)
  await aws.runHandler(
    on('user.joined', 'greet', () => write(client)),
    { data: {} },
  )

  const { Count } = await aws.dynamo.send(new ScanCommand({ TableName: 'shop' }))
  expect({ inKit: Count, inAccount: requestsToAccount }).toEqual(expected)
})

it("a child process gets the endpoints and Turborepo's loose mode, but not the names of the tables", async () => {
  process.env['TURBO_ENV_MODE'] = 'strict'
  const { env } = await start()
  const { stdout } = await promisify(execFile)(process.execPath, ['-p', 'JSON.stringify(process.env)'])

  const inChild = JSON.parse(stdout)
  expect(inChild).toMatchObject({
    TURBO_ENV_MODE: 'loose',
    AWS_ENDPOINT_URL_DYNAMODB: env['AWS_ENDPOINT_URL_DYNAMODB'],
  })
  expect(inChild).not.toHaveProperty('OUTBOX_TABLE')
  expect(env['TURBO_ENV_MODE']).toBe('loose')
})

it('a kit leaves the variables of a running kit alone, and replaces those of a stopped one', async () => {
  const first = await start()
  Object.assign(process.env, first.env)
  await start()
  expect(sqsEndpoint()).toBe(first.address.sqsEndpoint)

  await first.stop()
  const third = await start()
  expect(sqsEndpoint()).toBe(third.address.sqsEndpoint)
})

it("a kit leaves the variables of a parent process's kit alone", async () => {
  const inParent = 'http://127.0.0.1:9'
  Object.assign(process.env, { AWS_ENDPOINT_URL_SQS: inParent, LOCAL_AWS: JSON.stringify({ sqsEndpoint: inParent }) })
  await start()
  expect(sqsEndpoint()).toBe(inParent)
})

it("a write after `stop` does not reach the shell's account", async () => {
  await (await start()).stop()
  await expect(write(new DynamoDBClient({ maxAttempts: 1 }))).rejects.toThrow('ECONNREFUSED')
  expect(requestsToAccount).toBe(0)
})

it('`setEnv` must be a boolean', async () => {
  await expect(startLocalAws({ setEnv: 'no' as never })).rejects.toThrow(/setEnv/)
})
