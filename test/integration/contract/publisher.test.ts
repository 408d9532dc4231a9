import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { ReceiveMessageCommand } from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import type { OutgoingMessage, Publisher } from '../../../src/destination/destinations.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createSnsPublisher } from '../../../src/destination/publishers/sns-publisher.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createFakeEventBridge } from '../../../src/testing/fake-event-bridge.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { proves } from '../../support/project/cases.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { createFakeTopic } from '../../support/services/fake-topic.ts'
import { CONTRACT_SQS_URL, connectGivenSqs } from '../../support/services/given-sqs.ts'

/**
 * A publisher under test. The same contract is checked against the fake queue of the relay tests, fake and emulated
 * SQS, and fake EventBridge and SNS.
 */

type Subject = {
  readonly publisher: Publisher
  /** Returns the bodies that reached the destination, in order. The tests send at most one per group. */
  readonly arrived: () => Promise<string[]>
  /** A message body that this destination always rejects. */
  readonly bad: string
  readonly deduplicates: boolean
}

const BAD = '{"bad":"\uFFFF"}'
const RULES_OF_SQS = { bad: BAD, deduplicates: true }

let aws: LocalAws
let queues = 0
beforeAll(async () => {
  aws = await startLocalAws()
})
afterAll(() => aws.stop())

const subjects: [string, () => Promise<Subject>][] = [
  [
    'the fake queue of the unit tests',
    async () => {
      const queue = createFakeQueue('q', systemClock)
      queue.refuses = ({ body }) => (body === BAD || body.length > 1_048_576 ? 'refused' : undefined)
      return { ...RULES_OF_SQS, publisher: queue, arrived: async () => queue.delivered.map(({ body }) => body) }
    },
  ],
  [
    'SQS (in-memory fake)',
    async () => {
      const { client, queueUrl } = createFakeSqs()
      return sqs(client, queueUrl)
    },
  ],
  [
    'SQS (emulator)',
    async () => {
      queues += 1
      return sqs(aws.sqs, (await aws.createQueue(`publisher-${queues}`)).url)
    },
  ],
  ...(CONTRACT_SQS_URL === undefined ? [] : [given(CONTRACT_SQS_URL)]),
  [
    'EventBridge (in-memory fake)',
    async () => {
      const { config, delivered } = createFakeEventBridge({ buses: ['bus'] })
      const client = new EventBridgeClient(config)
      const publisher = createEventBridgePublisher({ client, busName: 'bus' })
      const arrived = async () => delivered.map(({ detail }) => JSON.stringify(detail))
      return { publisher, arrived, bad: '{"bad":9223372036854775808}', deduplicates: false }
    },
  ],
  ['a standard SNS topic (in-memory fake)', async () => sns('news')],
  ['a FIFO SNS topic (in-memory fake)', async () => sns('news.fifo')],
]

function sns(name: string): Subject {
  const { client, topicArn, published } = createFakeTopic(name)
  const arrived = async () => published.map(({ Message }) => Message ?? '')
  return { publisher: createSnsPublisher({ client, topicArn }), arrived, bad: '', deduplicates: name.endsWith('.fifo') }
}

function given(endpoint: string): [string, () => Promise<Subject>] {
  const { client, createQueue } = connectGivenSqs(endpoint)
  return ['the server at CONTRACT_SQS_URL', async () => sqs(client, await createQueue())]
}

function sqs(client: LocalAws['sqs'], queueUrl: string): Subject {
  const command = new ReceiveMessageCommand({ QueueUrl: queueUrl, MaxNumberOfMessages: 10 })
  const arrived = async () => ((await client.send(command)).Messages ?? []).map(({ Body }) => Body ?? '')
  return { ...RULES_OF_SQS, publisher: createSqsPublisher({ client, queueUrl }), arrived }
}

const message = (n: number, more: Partial<OutgoingMessage> = {}): OutgoingMessage => ({
  deduplicationId: `d${n}`,
  groupId: `shop/g${n}`,
  body: `{"n":${n}}`,
  source: 'shop',
  type: 'note',
  ...more,
})

describe.each(subjects)("the relay's publisher for %s", (_, create) => {
  it('accepts ten messages in one request, and returns an outcome for each in order', async () => {
    const { publisher, arrived } = await create()
    const messages = Array.from({ length: 10 }, (_, n) => message(n))
    expect(await publisher.publish(messages)).toEqual(Array(10).fill({ status: 'accepted' }))
    expect((await arrived()).sort()).toEqual(messages.map(({ body }) => body).sort())
  })

  it('reports a message with a repeated deduplication id as accepted', async () => {
    const { publisher, arrived, deduplicates } = await create()
    expect(await publisher.publish([message(1)])).toEqual([{ status: 'accepted' }])
    expect(await publisher.publish([message(1)])).toEqual([{ status: 'accepted' }])
    expect(await publisher.publish([message(1, { deduplicationId: 'd1-r1', groupId: 'other' })])).toEqual([
      { status: 'accepted' },
    ])
    expect(await arrived()).toHaveLength(deduplicates ? 2 : 3)
  })

  it(
    'rejects a message with invalid content, and accepts the rest of the batch',
    proves('refused-for-content'),
    async () => {
      const { publisher, arrived, bad } = await create()
      const outcomes = await publisher.publish([message(1), message(2, { body: bad }), message(3)])
      expect(outcomes.map(({ status }) => status)).toEqual(['accepted', 'refused', 'accepted'])
      expect(await arrived()).toHaveLength(2)
    },
  )

  it('rejects a message larger than 1 MiB', proves('request-limits'), async () => {
    const { publisher } = await create()
    expect(await publisher.publish([message(1, { body: 'x'.repeat(1_048_577) })])).toMatchObject([
      { status: 'refused' },
    ])
  })

  it('accepts a batch of exactly `maxBytes`, including multibyte characters', proves('request-limits'), async () => {
    const { publisher } = await create()
    const half = message(1, { body: `{"t":"${'é'.repeat(publisher.maxBytes / 4 - 144)}"}` })
    const room = publisher.maxBytes - 2 * publisher.sizeOf(half)
    const messages = [half, message(2, { body: half.body.replace('"}', `${'x'.repeat(room)}"}`) })]
    expect(messages.reduce((sum, one) => sum + publisher.sizeOf(one), 0)).toBe(publisher.maxBytes)
    expect(await publisher.publish(messages)).toEqual([{ status: 'accepted' }, { status: 'accepted' }])
  })

  it('accepts a message with long ids and special characters', proves('entry-ids', 'odd-characters'), async () => {
    const { publisher, arrived } = await create()
    const body = JSON.stringify({ text: 'tab\t emoji 😀 é € \u2028 nul \u0000' })
    const odd = message(1, { deduplicationId: `${'f'.repeat(64)}-r12`, groupId: `shop/${'#:/!'.repeat(30)}`, body })
    expect(await publisher.publish([odd])).toEqual([{ status: 'accepted' }])
    expect(await arrived()).toEqual([body])
  })
})

describe('the SQS publisher against an SQS emulator', () => {
  it(
    'reports a missing queue as a temporary failure, not as a rejection of the message',
    proves('outage-of-permission'),
    async () => {
      const { url } = await aws.createQueue('there')
      const publisher = createSqsPublisher({ client: aws.sqs, queueUrl: url.replace('there', 'gone') })
      expect(await publisher.publish([message(1), message(2)])).toEqual(
        Array(2).fill({ status: 'failed', reason: 'QueueDoesNotExist' }),
      )
    },
  )

  it(
    "rejects a body above the queue's MaximumMessageSize, and sends the rest of the batch",
    proves('refused-for-content'),
    async () => {
      const { url } = await aws.createQueue('small', { attributes: { MaximumMessageSize: '1024' } })
      const publisher = createSqsPublisher({ client: aws.sqs, queueUrl: url })
      const outcomes = await publisher.publish([message(1), message(2, { body: 'x'.repeat(1025) }), message(3)])
      expect(outcomes.map(({ status }) => status)).toEqual(['accepted', 'refused', 'accepted'])
    },
  )

  it('returns `failed` if its AbortSignal is already aborted', async () => {
    const { url } = await aws.createQueue('aborted')
    const publisher = createSqsPublisher({ client: aws.sqs, queueUrl: url })
    expect(await publisher.publish([message(1)], AbortSignal.abort())).toMatchObject([{ status: 'failed' }])
  })
})
