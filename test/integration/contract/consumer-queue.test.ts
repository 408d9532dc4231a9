import {
  type ChangeMessageVisibilityBatchCommand,
  ReceiveMessageCommand,
  SendMessageCommand,
  SQSClient,
} from '@aws-sdk/client-sqs'
import { describe, expect, it, vi } from 'vitest'
import { deadLetterCopy } from '../../../src/consumer/dead-letter.ts'
import { readMessage } from '../../../src/consumer/message.ts'
import type { ConsumerQueue } from '../../../src/consumer/queue.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import type { ExhaustedRow } from '../../../src/ledger/claim/decide-claim.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { proves } from '../../support/project/cases.ts'
import { CONTRACT_SQS_URL, connectGivenSqs } from '../../support/services/given-sqs.ts'

type Subject = {
  readonly queue: ConsumerQueue
  readonly client: SQSClient
  readonly queueUrl: string
  readonly deadLetterUrl: string
}

const ARN = 'arn:aws:sqs:us-east-1:000000000000:queue.fifo'

const subjects: [string, () => Promise<Subject>][] = [['the in-memory fake of SQS', fake]]
if (CONTRACT_SQS_URL !== undefined) {
  const { client, createQueue } = connectGivenSqs(CONTRACT_SQS_URL)
  subjects.push([
    'the server at CONTRACT_SQS_URL',
    async () => subjectOf({ client, queueUrl: await createQueue(), deadLetterUrl: await createQueue() }),
  ])
}

async function fake(): Promise<Subject> {
  return subjectOf(createFakeSqs())
}

function subjectOf({ client, queueUrl, deadLetterUrl }: Omit<Subject, 'queue'>): Subject {
  const queue = createSqsQueue({ client, deadLetterQueueUrl: deadLetterUrl, queueUrl })
  return { queue, client, queueUrl, deadLetterUrl }
}

describe.each(subjects)("the consumer's SQS adapter (tested against %s)", (_, create) => {
  let bodies = 0

  const setup = async () => {
    const tested = await create()
    const { client, queueUrl, deadLetterUrl } = tested
    const body = `{"n":${++bodies}}`
    const receive = async (QueueUrl: string) => {
      const input = {
        QueueUrl,
        MaxNumberOfMessages: 10,
        MessageAttributeNames: ['All'],
        MessageSystemAttributeNames: ['All' as const],
      }
      const { Messages = [] } = await client.send(new ReceiveMessageCommand(input))
      return Messages
    }
    const message = readMessage(
      sqsRecord({ body, groupId: `group-${bodies}`, attributes: { tenant: 'blue', outbox: 'old' } }),
    )
    const exhausted: ExhaustedRow = {
      id: `event-${bodies}`,
      name: 'shop/reserve',
      token: 't',
      status: 'failed',
      attempts: 8,
      round: 5,
      failure: 'no "stock" \u{1f600} \uffff',
    }
    return {
      ...tested,
      message,
      exhausted,
      send: (group: string) =>
        client.send(
          new SendMessageCommand({
            QueueUrl: queueUrl,
            MessageBody: body,
            MessageGroupId: group,
            MessageDeduplicationId: `${group}-${bodies}`,
          }),
        ),
      receive: () => receive(queueUrl),
      deadLetters: () => receive(deadLetterUrl),
    }
  }

  it('makes a message visible immediately when its visibility timeout is set to 0', async () => {
    const { queue, send, receive } = await setup()
    await send('one')
    const [message] = await receive()
    expect(await receive()).toEqual([])
    const entry = { receiptHandle: message?.ReceiptHandle ?? '', seconds: 0 }
    expect(await queue.setVisibility(ARN, [entry])).toEqual(['changed'])
    expect(await receive()).toMatchObject([{ MessageId: message?.MessageId }])
  })

  it('returns `lost` for a visibility change with an invalid receipt handle', async () => {
    const { queue, send, receive } = await setup()
    await send('two')
    const [message] = await receive()
    const entries = ['not-a-handle', message?.ReceiptHandle ?? ''].map((receiptHandle) => ({
      receiptHandle,
      seconds: 60,
    }))
    expect(await queue.setVisibility(ARN, entries)).toEqual(['lost', 'changed'])
  })

  it(
    'sends a dead letter to the DLQ with its body, group, attributes and failure reason',
    proves('ids-on-every-path', 'few-attributes'),
    async () => {
      const { queue, message, exhausted, deadLetters } = await setup()
      expect(await queue.deadLetter(deadLetterCopy(message, exhausted))).toEqual({ status: 'sent' })
      const [copy] = await deadLetters()
      expect(copy).toMatchObject({
        Body: message.body,
        Attributes: {
          MessageGroupId: message.groupId,
          MessageDeduplicationId: expect.stringMatching(/^[0-9a-f]{64}$/),
        },
        MessageAttributes: { tenant: { StringValue: 'blue', DataType: 'String' } },
      })
      expect(decodeRerun(copy?.MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')).toEqual({
        id: expect.stringMatching(/^event-/),
        round: 6,
        handlers: ['shop/reserve'],
        attempts: 8,
        reason: exhausted.failure,
      })
    },
  )

  it('deduplicates a dead letter that is sent to the DLQ several times within five minutes', async () => {
    const { queue, message, exhausted, deadLetters } = await setup()
    for (let n = 0; n < 3; n++) expect((await queue.deadLetter(deadLetterCopy(message, exhausted))).status).toBe('sent')
    expect(await deadLetters()).toHaveLength(1)
  })

  it(
    'uses a different DLQ deduplication id for each handler and each redrive',
    proves('two-dead-of-one-message'),
    async () => {
      const { queue, message, exhausted } = await setup()
      const copies = [exhausted, { ...exhausted, name: 'shop/notify' }, { ...exhausted, round: 6 }].map((dead) =>
        deadLetterCopy(message, dead),
      )
      expect(new Set(copies.map(({ deduplicationId }) => deduplicationId)).size).toBe(3)
      for (const copy of copies) expect(await queue.deadLetter(copy)).toEqual({ status: 'sent' })
    },
  )
})

describe("the consumer's SQS adapter without a `queueUrl` option", () => {
  it("derives the source queue's URL from its ARN on a local endpoint", async () => {
    await using aws = await startLocalAws()
    const { url: QueueUrl, arn, deadLetterUrl = '' } = await aws.createQueue('orders', { deadLetter: true })
    vi.stubEnv('AWS_ENDPOINT_URL_SQS', aws.address.sqsEndpoint)
    const client = new SQSClient({ region: 'eu-west-1', credentials: { accessKeyId: 'a', secretAccessKey: 'b' } })
    const ids = { MessageGroupId: 'g', MessageDeduplicationId: '1' }
    await aws.sqs.send(new SendMessageCommand({ QueueUrl, MessageBody: 'x', ...ids }))
    const [message] = aws.queue(QueueUrl).receive(1)
    const queue = createSqsQueue({ client, deadLetterQueueUrl: deadLetterUrl })
    expect(await queue.setVisibility(arn, [{ receiptHandle: message?.handle ?? '', seconds: 0 }])).toEqual(['changed'])
    expect(aws.queue(QueueUrl).depth().visible).toBe(1)
    vi.unstubAllEnvs()
    client.destroy()
  })

  it.each([
    ['https://sqs.cn-north-1.amazonaws.com.cn/1/dead.fifo', 'https://sqs.cn-north-1.amazonaws.com.cn/1/orders.fifo'],
    ['http://localhost:4566/queue/us-east-1/1/dead.fifo', 'http://localhost:4566/queue/us-east-1/1/orders.fifo'],
  ])("derives the source queue's URL from the DLQ URL %s", async (deadLetterQueueUrl, expected) => {
    const urls: unknown[] = []
    const send = async ({ input }: ChangeMessageVisibilityBatchCommand) => urls.push(input.QueueUrl)
    const client = Object.assign(new SQSClient({ region: 'us-east-1' }), { send })
    const queue = createSqsQueue({ client, deadLetterQueueUrl })
    await queue.setVisibility('arn:aws:sqs:us-east-1:1:orders.fifo', [{ receiptHandle: 'a', seconds: 1 }])
    expect(urls).toEqual([expected])
  })
})

describe("errors and edge cases in the consumer's SQS adapter", () => {
  it('`setVisibility` returns `failed`, not `lost`, if the whole SQS request fails', async () => {
    const entries = [
      { receiptHandle: 'a', seconds: 1 },
      { receiptHandle: 'b', seconds: 1 },
    ]
    for (const code of ['AccessDenied', 'RequestThrottled', 'QueueDoesNotExist', 'InternalError']) {
      const { queue } = subjectOf(createFakeSqs({ failRequest: () => ({ code, message: '', senderFault: true }) }))
      expect(await queue.setVisibility('', entries)).toEqual(['failed', 'failed'])
    }
  })

  it('`setVisibility` returns `failed` when the timeout exceeds the 12-hour SQS limit', async () => {
    const clock = createManualClock()
    const sqs = createFakeSqs({ clock })
    const { queue } = subjectOf(sqs)
    sqs.queue.accept({ MessageBody: 'b', MessageGroupId: 'g' })
    const [message] = sqs.queue.receive(1, 43_200_000)
    await clock.advance(1000)
    const setTo = (seconds: number) => queue.setVisibility('', [{ receiptHandle: message?.handle ?? '', seconds }])
    expect(await setTo(43_200)).toEqual(['failed'])
    expect(await setTo(43_199)).toEqual(['changed'])
  })

  it('`setVisibility` returns `lost` only for an invalid or expired receipt handle', async () => {
    const outcomeOf = async (Code: string | undefined, Message?: string) => {
      const send = async () => ({ Failed: [{ Id: '1', Code, Message }] })
      const deadLetterQueueUrl = 'https://sqs.us-east-1.amazonaws.com/1/dead.fifo'
      const queue = createSqsQueue({
        client: Object.assign(new SQSClient({ region: 'us-east-1' }), { send }),
        deadLetterQueueUrl,
      })
      const entries = ['a', 'b'].map((receiptHandle) => ({ receiptHandle, seconds: 1 }))
      return queue.setVisibility('arn:aws:sqs:us-east-1:1:q.fifo', entries)
    }
    expect(await outcomeOf('ReceiptHandleIsInvalid')).toEqual(['changed', 'lost'])
    expect(await outcomeOf('AWS.SimpleQueueService.MessageNotInflight')).toEqual(['changed', 'lost'])
    expect(await outcomeOf('InvalidParameterValue', 'Value x for parameter ReceiptHandle is invalid')).toEqual([
      'changed',
      'lost',
    ])
    expect(await outcomeOf('InvalidParameterValue', 'The receipt handle has expired')).toEqual(['changed', 'lost'])
    expect(await outcomeOf('InvalidParameterValue', 'Total VisibilityTimeout is beyond the limit')).toEqual([
      'changed',
      'failed',
    ])
    expect(await outcomeOf('InternalError', 'receipt handle')).toEqual(['changed', 'failed'])
    expect(await outcomeOf(undefined)).toEqual(['changed', 'failed'])
  })

  it('`setVisibility` sends no request for an empty list', async () => {
    const sqs = createFakeSqs()
    expect(await subjectOf(sqs).queue.setVisibility('', [])).toEqual([])
    expect(sqs.requests).toEqual([])
  })

  it('`deadLetter` preserves binary message attributes', async () => {
    const sqs = createFakeSqs()
    const { queue } = subjectOf(sqs)
    const attributes = {
      bytes: { dataType: 'Binary', binaryValue: Buffer.from([1, 2]).toString('base64') },
      text: { dataType: 'String', stringValue: 'x', binaryValue: '' },
    }
    await queue.deadLetter({ body: 'b', groupId: 'g', deduplicationId: 'd', attributes })
    const [copy] = sqs.deadLetters.receive(1)
    expect(copy?.attributes).toMatchObject({
      bytes: { DataType: 'Binary', BinaryValue: Buffer.from([1, 2]).toString('base64') },
      text: { DataType: 'String', StringValue: 'x' },
    })
  })
})
