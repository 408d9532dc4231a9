import { DynamoDBClient, QueryCommand, TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { afterEach, expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

afterEach(() => {
  vi.restoreAllMocks()
})

const order = (data: unknown, more: object = {}) => ({ source: 'shop', type: 'order.placed', data, ...more })

it.each(['client', 'documentClient'] as const)(
  'writing a grouped event through a mocked `%s` sends a Query and then a TransactWriteItems',
  async (kind) => {
    await using aws = await startLocalAws()
    // Stub `send` on the prototype, as aws-sdk-client-mock does.
    const send = vi.spyOn((kind === 'client' ? DynamoDBClient : DynamoDBDocumentClient).prototype, 'send')
    send.mockResolvedValue({} as never)
    const client = new DynamoDBClient({ region: 'eu-west-1', endpoint: aws.address.dynamoEndpoint })
    const chosen = kind === 'client' ? { client } : { documentClient: DynamoDBDocumentClient.from(client) }
    await createOutbox({ ...(chosen as object), tableName: 'outbox' }).transact({
      events: [order(1, { group: 'ann' })],
    })
    expect(send.mock.calls.map(([command]) => command.constructor)).toEqual([QueryCommand, TransactWriteItemsCommand])
  },
)
