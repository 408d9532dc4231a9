import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { Context, DynamoDBBatchResponse, DynamoDBStreamEvent, DynamoDBStreamHandler } from 'aws-lambda'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { createRelay, createSweeper, type RelayOptions } from '../../../src/relay/index.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'

const options: RelayOptions = {
  client: new DynamoDBClient({ region: 'eu-west-1' }),
  tableName: 'outbox',
  routes: [{ to: createFakeQueue('q', { now: () => 0 }) }],
}

describe.each([
  ['createRelay', createRelay],
  ['createSweeper', createSweeper],
])('the factory function %s', (name, create) => {
  it('throws immediately on an unknown option', () => {
    expect(() => create({ ...options, table: 'x' } as never)).toThrow(`${name}: "table" is not an option`)
    expect(typeof create(options)).toBe('function')
  })
})

describe('createRelay', () => {
  it('returns no batch item failures for an empty batch', async () => {
    expect(await createRelay(options)({ Records: [] })).toEqual({ batchItemFailures: [] })
  })

  it("is type-compatible with Lambda's DynamoDBStreamHandler", () => {
    const relay = createRelay(options)
    expectTypeOf(relay).parameter(0).toExtend<{ Records: readonly unknown[] }>()
    const handler: DynamoDBStreamHandler = async (
      event: DynamoDBStreamEvent,
      context: Context,
    ): Promise<DynamoDBBatchResponse> => relay(event, context)
    expect(handler.length).toBe(2)
  })
})
