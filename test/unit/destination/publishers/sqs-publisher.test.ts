import type { SendMessageBatchCommandOutput, SendMessageBatchRequestEntry } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import type { OutgoingMessage } from '../../../../src/destination/destinations.ts'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import { messageGroupId } from '../../../../src/table/row.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { proves } from '../../../support/project/cases.ts'

const FIFO = 'https://sqs.us-east-1.amazonaws.com/123/orders.fifo'
const message = (n: number, body = `{"n":${n}}`): OutgoingMessage => ({
  deduplicationId: `d${n}`,
  groupId: `g/${n}#:`,
  body,
})

type Answer = Partial<SendMessageBatchCommandOutput> | Error
type Input = { QueueUrl: string; Entries: SendMessageBatchRequestEntry[] }

/** Creates a publisher on a stubbed SQS client, to test responses that emulators do not produce. */
function publisherWith(answer: (entries: SendMessageBatchRequestEntry[]) => Answer, queueUrl = FIFO) {
  const inputs: Input[] = []
  const client = {
    send: async ({ input }: { input: Input }) => {
      inputs.push(input)
      const given = answer(input.Entries)
      if (given instanceof Error) throw given
      return given
    },
  }
  return { inputs, publisher: createSqsPublisher({ client: client as never, queueUrl }) }
}

const sent = (entries: readonly SendMessageBatchRequestEntry[]) =>
  entries.map(({ Id }) => ({ Id, MessageId: 'm', MD5OfMessageBody: '' }))
const failed = (Id: string | undefined, Code: string, Message?: string, SenderFault = true) => ({
  Id,
  Code,
  Message,
  SenderFault,
})

describe('createSqsPublisher', () => {
  it(
    'passes the body, group id and deduplication id to SQS unchanged',
    proves('entry-ids', 'ids-on-every-path', 'few-attributes', 'no-message-delay'),
    async () => {
      const { publisher, inputs } = publisherWith((entries) => ({ Successful: sent(entries) as never }))
      const messages = [message(0), { ...message(1), deduplicationId: 'd'.repeat(100) }]
      expect(await publisher.publish(messages)).toEqual([{ status: 'accepted' }, { status: 'accepted' }])
      expect(inputs).toEqual([
        {
          QueueUrl: FIFO,
          Entries: [
            { Id: '0', MessageBody: '{"n":0}', MessageGroupId: 'g/0#:', MessageDeduplicationId: 'd0' },
            { Id: '1', MessageBody: '{"n":1}', MessageGroupId: 'g/1#:', MessageDeduplicationId: 'd'.repeat(100) },
          ],
        },
      ])
    },
  )

  it.each([
    ['InvalidMessageContents error as permanent', 'InvalidMessageContents', 'Invalid binary character', 'refused'],
    [
      'AWS.SimpleQueueService.InvalidMessageContents error as permanent',
      'AWS.SimpleQueueService.InvalidMessageContents',
      'x',
      'refused',
    ],
    [
      'InvalidParameterValue error about the message size as permanent',
      'InvalidParameterValue',
      'One or more parameters are invalid. Reason: Message must be shorter than 262144 bytes.',
      'refused',
    ],
    [
      'InvalidParameterValueException about the message size as permanent',
      'InvalidParameterValueException',
      'Message must be shorter than 262144 bytes.',
      'refused',
    ],
    [
      "InvalidParameterValue error about the queue's settings as retryable",
      'InvalidParameterValue',
      'The queue should either have ContentBasedDeduplication enabled',
      'failed',
    ],
    ['KmsAccessDenied error as retryable', 'KmsAccessDenied', 'no', 'failed'],
    ['KmsDisabled error as retryable', 'KmsDisabled', 'no', 'failed'],
    ['KMS.DisabledException as retryable', 'KMS.DisabledException', 'no', 'failed'],
    ['AccessDenied error as retryable', 'AccessDenied', 'no', 'failed'],
    ['MissingParameter error as retryable', 'MissingParameter', 'no', 'failed'],
    ['RequestThrottled error as retryable', 'RequestThrottled', 'slow', 'failed'],
    ['unknown error code as retryable', 'SomethingNew', '', 'failed'],
  ])("treats an entry's %s", proves('outage-of-permission'), async (_, code, text, status) => {
    const { publisher } = publisherWith(() => ({ Failed: [failed('0', code, text)] }))
    expect(await publisher.publish([message(0)])).toMatchObject([{ status }])
  })

  it.each([
    'QueueDoesNotExist',
    'AccessDenied',
    'KmsAccessDenied',
    'RequestThrottled',
    'OverLimit',
    'InvalidAddress',
    'ServiceUnavailable',
  ])(
    'reports a retryable failure for all entries if the request fails with %s',
    proves('outage-of-permission'),
    async (name) => {
      const { publisher, inputs } = publisherWith(() => awsError(name))
      expect(await publisher.publish([message(0), message(1)])).toEqual([
        { status: 'failed', reason: name },
        { status: 'failed', reason: name },
      ])
      expect(inputs).toHaveLength(1)
    },
  )

  it.each(['BatchRequestTooLong', 'InvalidParameterValueException', 'InvalidMessageContents'])(
    'rejects only the invalid entry if the whole batch fails with %s',
    proves('refused-for-content'),
    async (name) => {
      const { publisher, inputs } = publisherWith((entries) => {
        const bad = entries.some(({ MessageBody }) => MessageBody === 'bad')
        if (!bad) return { Successful: sent(entries) as never }
        return Object.assign(awsError(name), { message: 'Message must be shorter than 262144 bytes.' })
      })
      const outcomes = await publisher.publish([message(0), message(1, 'bad'), message(2)])
      expect(outcomes.map(({ status }) => status)).toEqual(['accepted', 'refused', 'accepted'])
      expect(inputs.map(({ Entries }) => Entries.length)).toEqual([3, 1, 1, 1])
    },
  )

  it('gives only an event with a group a MessageGroupId on a standard queue', async () => {
    const { publisher, inputs } = publisherWith(
      (entries) => ({ Successful: sent(entries) as never }),
      'https://sqs/1/orders',
    )
    const groupIds = ['shop/c-1', messageGroupId('shop/customer 1')]
    const grouped = groupIds.map((groupId, n) => ({ ...message(n), groupId }))
    const alone = [
      { groupId: 'd1', deduplicationId: 'd1' },
      { groupId: 'd1', deduplicationId: 'd1-r2' },
      { groupId: 'd1', deduplicationId: 'the-hash-of-a-replay' },
      { groupId: 'erp/17', deduplicationId: 'erp/17' },
    ].map((ids, n) => ({ ...message(n), ...ids, source: 'shop' }))

    await publisher.publish([...grouped, ...alone])

    const groups = inputs[0]?.Entries.map(({ MessageGroupId }) => MessageGroupId)
    expect(groups).toEqual([...groupIds, ...alone.map(() => undefined)])
    expect(JSON.stringify(inputs)).not.toContain('MessageDeduplicationId')
  })

  it('sends replay metadata in a single message attribute', proves('few-attributes'), async () => {
    const { publisher, inputs } = publisherWith((entries) => ({ Successful: sent(entries) as never }))
    const rerun = '{"round":2,"handlers":["stats/count"]}'
    const replayed = { ...message(0), rerun }
    await publisher.publish([replayed, message(1)])
    const MessageAttributes = { outbox: { DataType: 'String', StringValue: rerun } }
    expect(inputs[0]?.Entries[0]).toMatchObject({ MessageBody: '{"n":0}', MessageAttributes })
    expect(inputs[0]?.Entries[1]).not.toHaveProperty('MessageAttributes')
    expect(publisher.sizeOf(replayed) - publisher.sizeOf(message(0))).toBe('outboxString'.length + rerun.length)
  })

  it('measures a message without attributes in bytes, not characters', () => {
    const { publisher } = publisherWith(() => ({}))
    expect(publisher.sizeOf(message(0, '"€"'))).toBe(5)
  })

  it('rejects unknown options, and a name that is too long', () => {
    const client = { send: async () => ({}) } as never
    expect(() => createSqsPublisher({ client, queueUrl: FIFO, delay: 5 } as never)).toThrow('"delay"')
    expect(() => createSqsPublisher({ client, queueUrl: FIFO, name: 'n'.repeat(65) })).toThrow('1 to 64')
    expect(createSqsPublisher({ client, queueUrl: FIFO, name: 'orders' }).name).toBe('orders')
  })
})
