import {
  ChangeMessageVisibilityCommand,
  CreateQueueCommand,
  DeleteMessageCommand,
  DeleteQueueCommand,
  GetQueueAttributesCommand,
  GetQueueUrlCommand,
  ListQueuesCommand,
  ListQueueTagsCommand,
  ReceiveMessageCommand,
  SendMessageCommand,
  SetQueueAttributesCommand,
  SQSClient,
} from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { type SqsServer, startSqsServer } from '../../../src/testing/sqs/sqs-server.ts'

let server: SqsServer
let client: SQSClient
beforeAll(async () => {
  server = await startSqsServer(systemClock)
  client = connect(server)
})
afterAll(async () => {
  client.destroy()
  await server.stop()
})

function connect({ endpoint }: SqsServer): SQSClient {
  const credentials = { accessKeyId: 'test', secretAccessKey: 'test' }
  return new SQSClient({ endpoint, region: 'us-east-1', credentials, maxAttempts: 1 })
}

const create = async (QueueName: string, Attributes: Record<string, string> = {}): Promise<string> =>
  (await client.send(new CreateQueueCommand({ QueueName, Attributes }))).QueueUrl ?? ''

describe("the test kit's SQS emulator", () => {
  it("returns a queue's attributes, with SQS defaults for those not set", async () => {
    const QueueUrl = await create('made.fifo', { FifoQueue: 'true', VisibilityTimeout: '60' })
    await client.send(new SetQueueAttributesCommand({ QueueUrl, Attributes: { DelaySeconds: '5' } }))
    const read = async (...AttributeNames: ('All' | 'DelaySeconds')[]) =>
      (await client.send(new GetQueueAttributesCommand({ QueueUrl, AttributeNames }))).Attributes
    expect(await read('All')).toEqual({
      QueueArn: 'arn:aws:sqs:us-east-1:000000000000:made.fifo',
      FifoQueue: 'true',
      VisibilityTimeout: '60',
      DelaySeconds: '5',
      MaximumMessageSize: '1048576',
      MessageRetentionPeriod: '345600',
      ReceiveMessageWaitTimeSeconds: '0',
      ContentBasedDeduplication: 'false',
      DeduplicationScope: 'queue',
      FifoThroughputLimit: 'perQueue',
      ApproximateNumberOfMessages: '0',
      ApproximateNumberOfMessagesDelayed: '0',
      ApproximateNumberOfMessagesNotVisible: '0',
    })
    expect(await read('DelaySeconds')).toEqual({ DelaySeconds: '5' })
    expect(await read()).toBeUndefined()
  })

  it('finds a queue by its name until it is deleted', async () => {
    const QueueUrl = await create('found')
    const find = () => client.send(new GetQueueUrlCommand({ QueueName: 'found' }))
    expect((await find()).QueueUrl).toBe(QueueUrl)
    await client.send(new DeleteQueueCommand({ QueueUrl }))
    const Code = 'AWS.SimpleQueueService.NonExistentQueue'
    await expect(find()).rejects.toMatchObject({ name: 'QueueDoesNotExist', Code })
  })

  it('accepts a repeated CreateQueue only if the attributes are identical', async () => {
    const url = await create('twice', { DelaySeconds: '1' })
    expect(await create('twice', { DelaySeconds: '1' })).toBe(url)
    await expect(create('twice', { DelaySeconds: '2' })).rejects.toMatchObject({ name: 'QueueNameExists' })
  })

  it.each([
    ['a dot in its name', 'a.b', {}, 'InvalidParameterValue'],
    ['a name of 81 characters', 'x'.repeat(81), {}, 'InvalidParameterValue'],
    ['a `.fifo` name but no FifoQueue attribute', 'a.fifo', {}, 'InvalidParameterValue'],
    ['the FifoQueue attribute but no `.fifo` name', 'a', { FifoQueue: 'true' }, 'InvalidParameterValue'],
    ['an attribute that SQS does not have', 'a', { Visibility: '1' }, 'InvalidAttributeName'],
    ['a visibility timeout of more than 12 hours', 'a', { VisibilityTimeout: '43201' }, 'InvalidAttributeValue'],
    ['a delay that is not a number', 'a', { DelaySeconds: 'soon' }, 'InvalidAttributeValue'],
  ])('refuses to create a queue with %s', async (_, name, attributes, error) => {
    await expect(create(name, attributes)).rejects.toMatchObject({ name: error })
  })

  it('does not pass a message to a long poll whose client has disconnected', async () => {
    const QueueUrl = await create('given-up', { ReceiveMessageWaitTimeSeconds: '20' })
    const poll = new AbortController()
    const polled = client.send(new ReceiveMessageCommand({ QueueUrl }), { abortSignal: poll.signal })
    // Acts as a barrier: once this request returns, everything sent before it has reached the server.
    const roundTrip = () => client.send(new GetQueueUrlCommand({ QueueName: 'given-up' }))
    await roundTrip()
    poll.abort()
    await expect(polled).rejects.toMatchObject({ name: 'AbortError' })
    await roundTrip()
    await client.send(new SendMessageCommand({ QueueUrl, MessageBody: 'x' }))
    const { Messages } = await client.send(
      new ReceiveMessageCommand({ QueueUrl, MessageSystemAttributeNames: ['ApproximateReceiveCount'] }),
    )
    expect(Messages).toMatchObject([{ Body: 'x', Attributes: { ApproximateReceiveCount: '1' } }])
  })

  it('changes the visibility timeout of a single message', async () => {
    const QueueUrl = await create('single')
    await client.send(new SendMessageCommand({ QueueUrl, MessageBody: 'x' }))
    const receive = async () => (await client.send(new ReceiveMessageCommand({ QueueUrl }))).Messages?.[0]
    const show = (ReceiptHandle?: string) =>
      client.send(new ChangeMessageVisibilityCommand({ QueueUrl, ReceiptHandle, VisibilityTimeout: 0 }))
    await show((await receive())?.ReceiptHandle)
    const again = await receive()
    expect(again).toMatchObject({ Body: 'x' })
    await client.send(new DeleteMessageCommand({ QueueUrl, ReceiptHandle: again?.ReceiptHandle }))
    await expect(show(again?.ReceiptHandle)).rejects.toThrow('Message does not exist or is not available')
  })

  it('filters ListQueues by QueueNamePrefix', async () => {
    const { QueueUrl } = await client.send(new CreateQueueCommand({ QueueName: 'listed' }))
    await client.send(new CreateQueueCommand({ QueueName: 'unlisted' }))
    expect((await client.send(new ListQueuesCommand({ QueueNamePrefix: 'list' }))).QueueUrls).toEqual([QueueUrl])
  })

  it('rejects an unsupported API action with an error that names the action', async () => {
    await expect(client.send(new ListQueueTagsCommand({ QueueUrl: undefined }))).rejects.toThrow(
      'does not support ListQueueTags',
    )
  })

  it('stops without waiting for an open long poll', async () => {
    const stopping = await startSqsServer(systemClock)
    const other = connect(stopping)
    const { QueueUrl } = await other.send(new CreateQueueCommand({ QueueName: 'polled' }))
    const polled = other.send(new ReceiveMessageCommand({ QueueUrl, WaitTimeSeconds: 20 }))
    await other.send(new GetQueueUrlCommand({ QueueName: 'polled' }))
    await Promise.all([stopping.stop(), expect(polled).rejects.toThrow()])
    other.destroy()
  })
})
