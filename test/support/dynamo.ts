import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { systemClock } from '../../src/base/clock.ts'
import { startDynamoEngine } from '../../src/testing/dynamodb/dynamo-engine.ts'
import { createFakeDynamo } from '../../src/testing/dynamodb/fake-dynamo.ts'
import { TRIES_ALL } from '../model/runs.ts'
import { fastClient } from './fast-client.ts'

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
 * Starts DynamoDB for a test file. It uses `DYNAMODB_ENDPOINT` if that is set. Otherwise it starts the embedded engine
 * in memory, on a free port of 127.0.0.1. Table names are unique, so that test files can share an engine.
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

export type AnyDynamo = Pick<TestDynamo, 'client' | 'tableName' | 'stop'>

const inMemory = new WeakSet<DynamoDBClient>()
export const isInMemory = (client: DynamoDBClient): boolean => inMemory.has(client)

/**
 * DynamoDB for tests whose subject is not a condition expression. It is the one in memory, and its client skips the SDK's
 * middleware, which would take most of the time. With `onEngine` or `MODEL_RUNS=1`, it is an engine.
 */
export async function openDynamo({ onEngine = false } = {}): Promise<AnyDynamo> {
  if (onEngine || TRIES_ALL) return startDynamo()
  const fake = createFakeDynamo({ clock: systemClock })
  // Paginators accept only a real client.
  const client = Object.assign(fake.client, { send: fastClient(fake).send })
  inMemory.add(client)
  let tables = 0
  return { client, tableName: (hint) => `${hint}-${++tables}`, stop: async () => {} }
}

function createClient(endpoint: string): DynamoDBClient {
  return new DynamoDBClient({
    endpoint,
    region: 'eu-central-1',
    credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
  })
}
