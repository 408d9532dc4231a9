import { ReceiveMessageCommand, SendMessageBatchCommand, SendMessageCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeSqs, type FakeSqs, type FakeSqsOptions } from '../../../src/testing/sqs/fake-sqs.ts'
import { fault } from '../../../src/testing/sqs/sqs-rules.ts'

const entry = (Id: string, MessageDeduplicationId = Id, MessageGroupId = 'g') => ({
  Id,
  MessageBody: `body ${Id}`,
  MessageDeduplicationId,
  MessageGroupId,
})
const sendBatch = ({ client, queueUrl }: FakeSqs, ...Entries: ReturnType<typeof entry>[]) =>
  client.send(new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries }))

describe('the fake SQS', () => {
  it('can reject a single batch entry and accept later entries of the same group', async () => {
    const fake = createFakeSqs({
      refuseEntry: ({ Id }) => (Id === '1' ? fault('InternalError', 'try again', false) : undefined),
    })
    const { Successful = [], Failed = [] } = await sendBatch(fake, entry('0'), entry('1'), entry('2'))
    expect(Successful.map(({ Id }) => Id)).toEqual(['0', '2'])
    expect(Failed).toEqual([{ Id: '1', Code: 'InternalError', Message: 'try again', SenderFault: false }])
    expect(fake.queue.depth().visible).toBe(2)
  })

  it('records a request even if the test makes the request fail', async () => {
    const fake = createFakeSqs({ failRequest: () => fault('KmsAccessDenied', 'no key') })
    await expect(sendBatch(fake, entry('0'), entry('1'))).rejects.toMatchObject({ name: 'KmsAccessDenied' })
    expect(fake.requests).toEqual([{ action: 'SendMessageBatch', entries: 2 }])
    expect(fake.queue.depth().visible).toBe(0)
  })

  it('drops duplicates for exactly five minutes after the first message', async () => {
    const clock = createManualClock()
    const fake = createFakeSqs({ clock })
    const sent = async () => (await sendBatch(fake, entry('0'))).Successful?.[0]?.MessageId
    const first = await sent()
    await clock.advance(300_000)
    expect(await sent()).toBe(first)
    await clock.advance(1)
    expect(await sent()).not.toBe(first)
    expect(fake.queue.depth().visible).toBe(2)
  })

  it.each([
    ['drops', 'queue', 1],
    ['accepts', 'messageGroup', 2],
  ])(
    '%s a duplicate from another message group if DeduplicationScope is `%s`',
    async (_, DeduplicationScope, messages) => {
      const fake = createFakeSqs({ attributes: { DeduplicationScope } })
      await sendBatch(fake, entry('0', 'same', 'g1'), entry('1', 'same', 'g2'))
      expect(fake.queue.depth().visible).toBe(messages)
    },
  )

  it('deduplicates by body when ContentBasedDeduplication is enabled', async () => {
    const fake = createFakeSqs({ attributes: { ContentBasedDeduplication: 'true' } })
    const send = (MessageBody: string) =>
      fake.client.send(new SendMessageCommand({ QueueUrl: fake.queueUrl, MessageBody, MessageGroupId: 'g' }))
    const [first, second, third] = [await send('😀'), await send('😀'), await send('😁')]
    expect(second.MessageId).toBe(first.MessageId)
    expect(third.MessageId).not.toBe(first.MessageId)
  })

  it('wakes a long poll when a message arrives', async () => {
    const fake = createFakeSqs()
    const poll = fake.client.send(new ReceiveMessageCommand({ QueueUrl: fake.queueUrl, WaitTimeSeconds: 20 }))
    await sendBatch(fake, entry('0'))
    expect((await poll).Messages).toMatchObject([{ Body: 'body 0' }])
  })
})

/** Covers the validation rules that contract/sqs.test.ts does not. */
describe('SendMessageBatch validation in the fake SQS', () => {
  const oneMiB = 1_048_576
  const text = (StringValue: string) => ({ DataType: 'String', StringValue })
  const large = { ...entry('0'), MessageBody: 'x'.repeat(oneMiB) }

  it.each<[title: string, error: string, entries: object[]]>([
    ['no entries', 'EmptyBatchRequest', []],
    ['an entry id of 81 characters', 'InvalidBatchEntryId', [entry('x'.repeat(81))]],
    ['a body of 1 MiB plus 2 bytes', 'BatchRequestTooLong', [{ ...large, MessageBody: 'é'.repeat(oneMiB / 2 + 1) }]],
    ['a 1 MiB body plus an attribute', 'BatchRequestTooLong', [{ ...large, MessageAttributes: { a: text('x') } }]],
  ])('rejects the whole batch if it has %s', async (_, name, entries) => {
    await expect(sendBatch(createFakeSqs(), ...(entries as never[]))).rejects.toMatchObject({ name })
  })

  const eleven = Object.fromEntries(Array.from({ length: 11 }, (_, n) => [`a${n}`, text('x')]))
  it.each<[title: string, code: string, bad: object, options?: FakeSqsOptions]>([
    ['a control character in an attribute', 'InvalidMessageContents', { MessageAttributes: { a: text('\u0000') } }],
    ['an empty attribute', 'InvalidParameterValue', { MessageAttributes: { a: text('') } }],
    ['eleven attributes', 'InvalidParameterValue', { MessageAttributes: eleven }],
    ['no body', 'MissingParameter', { MessageBody: '' }],
    ['no group id', 'MissingParameter', { MessageGroupId: undefined }],
    ['a group id of 129 characters', 'InvalidParameterValue', { MessageGroupId: 'x'.repeat(129) }],
    ['a non-ASCII deduplication id', 'InvalidParameterValue', { MessageDeduplicationId: 'é' }],
    [
      'a space in its group id on a standard queue',
      'InvalidParameterValue',
      { MessageGroupId: 'a b', MessageDeduplicationId: undefined },
      { queueName: 'standard' },
    ],
    ['DelaySeconds on a FIFO queue', 'InvalidParameterValue', { DelaySeconds: 5 }],
    [
      "a body above the queue's MaximumMessageSize",
      'InvalidParameterValue',
      { MessageBody: 'x'.repeat(1025) },
      { attributes: { MaximumMessageSize: '1024' } },
    ],
    [
      'a deduplication id on a standard queue',
      'InvalidParameterValue',
      { MessageGroupId: undefined },
      { queueName: 'standard' },
    ],
  ])('rejects only the batch entry that has %s', async (_, Code, bad, options) => {
    const fake = createFakeSqs(options)
    const good = fake.queue.fifo ? entry('9') : { Id: '9', MessageBody: 'x' }
    const { Successful, Failed } = await sendBatch(fake, { ...entry('0'), ...bad }, good as never)
    expect(Failed).toMatchObject([{ Id: '0', Code, SenderFault: true }])
    expect(Successful).toMatchObject([{ Id: '9' }])
  })

  it('rejects a whole batch if one entry has no deduplication id', async () => {
    const fake = createFakeSqs()
    const sent = sendBatch(fake, entry('0'), { ...entry('1'), MessageDeduplicationId: undefined } as never)
    await expect(sent).rejects.toMatchObject({ name: 'InvalidParameterValue' })
    expect(fake.queue.depth().visible).toBe(0)
  })

  it.each([
    ['with characters at the edges of the allowed Unicode ranges', '\t\n\r \uD7FF\uE000\uFFFD\u{10000}\u{10FFFF}😀'],
    ['of exactly 1 MiB', large.MessageBody],
  ])('accepts a message body %s', async (_, MessageBody) => {
    expect((await sendBatch(createFakeSqs(), { ...entry('0'), MessageBody })).Successful).toHaveLength(1)
  })
})
