import { BatchExecuteStatementCommand, DescribeTableCommand, QueryCommand } from '@aws-sdk/client-dynamodb'
import { GetQueueAttributesCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { createFakeDynamo, createFakeSqs, createManualClock } from '../../../../src/testing/index.ts'

describe('the approximate message counts of a fake SQS queue', () => {
  const setUp = () => {
    const clock = createManualClock()
    const { client, queue, queueUrl } = createFakeSqs({ clock })
    const counts = async () => {
      const ask = new GetQueueAttributesCommand({ QueueUrl: queueUrl, AttributeNames: ['All'] })
      const { Attributes = {} } = await client.send(ask)
      return [Attributes.ApproximateNumberOfMessages, Attributes.ApproximateNumberOfMessagesNotVisible].map(Number)
    }
    const send = (MessageBody: string) => queue.accept({ MessageBody, MessageGroupId: MessageBody })
    return { clock, queue, counts, send }
  }

  it('are exact by default', async () => {
    const { counts, send } = setUp()
    send('a')
    expect(await counts()).toEqual([1, 0])
  })

  it('reflect changes only after the configured lag', async () => {
    const { clock, queue, counts, send } = setUp()
    queue.setCountLag(60_000)
    send('a')
    await clock.advance(59_999)
    expect(await counts()).toEqual([0, 0])
    expect(queue.receive(1, 900_000)).toHaveLength(1)
    await clock.advance(1)
    expect(await counts()).toEqual([1, 0])
    await clock.advance(60_000)
    expect(await counts()).toEqual([0, 1])
  })

  it('do not reflect a purge during the configured lag', async () => {
    const { queue, counts, send } = setUp()
    send('a')
    queue.setCountLag(60_000)
    queue.purge()
    expect(await counts()).toEqual([1, 0])
    queue.setCountLag(0)
    expect(await counts()).toEqual([0, 0])
  })

  it.each([-1, Number.NaN])('cannot be given a lag of %d ms', (ms) => {
    expect(() => setUp().queue.setCountLag(ms)).toThrow('0 or more')
  })
})

it('the fake DynamoDB can fail one PartiQL statement while applying the rest of its batch', async () => {
  const { client, table } = createFakeDynamo({
    failPart: (_action, _part, statement) =>
      statement?.Statement?.includes('"ledger"') ? { code: 'AccessDenied', message: 'not authorized' } : undefined,
  })
  const Statements = ['ledger', 'outbox'].map((name) => ({
    Statement: `INSERT INTO "${name}" VALUE {'pk': ?, 'sk': ?}`,
    Parameters: [{ S: 'a' }, { S: 'b' }],
  }))
  const { Responses } = await client.send(new BatchExecuteStatementCommand({ Statements }))
  expect(Responses).toEqual([{ Error: { Code: 'AccessDenied', Message: 'not authorized' } }, {}])
  expect(table('ledger').items().length).toEqual(0)
  expect(table('outbox').items().length).toEqual(1)
})

it('the fake DynamoDB rejects queries on a GSI that is not active yet', async () => {
  const { client, table, outboxTable: TableName } = createFakeDynamo()
  const query = () =>
    client.send(
      new QueryCommand({
        TableName,
        IndexName: 'pending',
        KeyConditionExpression: '#shard = :shard',
        ExpressionAttributeNames: { '#shard': 'shard' },
        ExpressionAttributeValues: { ':shard': { S: 'p#00' } },
      }),
    )
  const status = async () =>
    (await client.send(new DescribeTableCommand({ TableName }))).Table?.GlobalSecondaryIndexes?.[0]?.IndexStatus
  table(TableName).setIndexState('pending', 'creating')
  await expect(query()).rejects.toThrow('does not have the specified index')
  table(TableName).setIndexState('pending', 'backfilling')
  await expect(query()).rejects.toMatchObject({
    name: 'ValidationException',
    message: expect.stringContaining('backfilling'),
  })
  expect(await status()).toBe('CREATING')
  table(TableName).setIndexState('pending', 'active')
  expect((await query()).Count).toEqual(0)
  expect(await status()).toEqual('ACTIVE')
  expect(() => table(TableName).setIndexState('other', 'active')).toThrow('has no index other')
})
