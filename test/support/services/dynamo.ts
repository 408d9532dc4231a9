import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { startDynamoEngine } from '../../../src/testing/dynamodb/dynamo-engine.ts'

export type TestDynamo = {
  readonly endpoint: string
  readonly client: DynamoDBClient
  /** Another client of the same engine, for example to add faults to it. It ends with the engine. */
  readonly newClient: () => DynamoDBClient
  /** A table name that no other test uses. */
  readonly tableName: (hint: string) => string
  readonly stop: () => Promise<void>
}

/**
 * Starts DynamoDB for a test file. The engine runs in memory, on a free port of 127.0.0.1. Table names are unique, so
 * that tests can share it.
 */
export async function startDynamo(): Promise<TestDynamo> {
  const { endpoint, stop } = await startDynamoEngine()
  const clients: DynamoDBClient[] = []
  const newClient = () => {
    const client = createClient(endpoint)
    clients.push(client)
    return client
  }
  const run = `${process.pid}-${Date.now().toString(36)}`
  let tables = 0
  return {
    endpoint,
    client: newClient(),
    newClient,
    tableName: (hint) => `${hint}-${run}-${++tables}`,
    stop: async () => {
      for (const one of clients) one.destroy()
      await stop()
    },
  }
}

/** The engine needs a signature, but does not check it. A fixed one saves CPU time in each request. */
const SIGNED = {
  'x-amz-date': '20260101T000000Z',
  authorization:
    'AWS4-HMAC-SHA256 Credential=test/20260101/eu-central-1/dynamodb/aws4_request, SignedHeaders=host, Signature=0',
}

function createClient(endpoint: string): DynamoDBClient {
  return new DynamoDBClient({
    endpoint,
    region: 'eu-central-1',
    credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
    signer: { sign: async (request) => ({ ...request, headers: { ...request.headers, ...SIGNED } }) },
  })
}
