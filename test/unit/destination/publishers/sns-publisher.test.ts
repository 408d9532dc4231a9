import { randomBytes } from 'node:crypto'
import { PublishBatchCommand, SNSClient } from '@aws-sdk/client-sns'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createSnsPublisher, type SnsPublisherOptions } from '../../../../src/destination/publishers/sns-publisher.ts'
import { planRequests } from '../../../../src/destination/sender.ts'
import { clientSettings } from '../../../../src/testing/fake-client.ts'
import { createFakeTopic, snsError } from '../../../support/services/fake-topic.ts'
import { eventMessage } from './event-message.ts'

function open(options: Partial<SnsPublisherOptions> = {}, topic = createFakeTopic('news')) {
  return { topic, ...createSnsPublisher({ client: topic.client, topicArn: topic.topicArn, body: 'data', ...options }) }
}

/** A topic whose rules the test breaks on purpose. */
const refusingTopic = (maximumMessageSize?: number) =>
  Object.assign(createFakeTopic('news', maximumMessageSize), { mayRefuse: true })

const ACCEPTED = { status: 'accepted' }
const refused = (reason: RegExp) => ({ status: 'refused', reason: expect.stringMatching(reason) })
const messagesOf = (...data: readonly unknown[]) => data.map((one, n) => eventMessage(one, {}, n))

it('a standard topic gets only the body and the mapped attributes, even for a replay', async () => {
  const { publish, topic } = open({ attributes: { event: 'type' } })
  await publish([{ ...eventMessage({ n: 1 }, { tenant: 'blue' }), rerun: '{"round":1}' }])
  const MessageAttributes = { event: { DataType: 'String', StringValue: 'order.placed' } }
  expect(topic.published).toEqual([{ Message: '{"n":1}', MessageAttributes }])
  expect(topic.hidden).toEqual([])
})

it('the fake topic hides a malformed attribute from filters, and rejects an emoji', async () => {
  const { client, topicArn: TopicArn, hidden } = refusingTopic()
  const send = (DataType: string, StringValue: string) => {
    const entry = { Id: '0', Message: 'm', MessageAttributes: { a: { DataType, StringValue } } }
    return client.send(new PublishBatchCommand({ TopicArn, PublishBatchRequestEntries: [entry] }))
  }
  await Promise.all([send('String', '{"round":1}'), send('Number', '.5'), send('String.Array', '[a]')])
  expect(hidden).toHaveLength(3)
  await expect(send('String', '😀')).rejects.toThrow('Invalid attribute value')
})

it('a FIFO topic gets the group id and the deduplication id', async () => {
  const { publish, topic } = open({}, createFakeTopic('news.fifo'))
  await publish([eventMessage('<xml/>')])
  expect(topic.published).toEqual([{ Message: '<xml/>', MessageGroupId: 'shop/g1', MessageDeduplicationId: 'e1' }])
})

it.each([
  [262_144, refused(/MaximumMessageSize/)],
  [1_048_576, ACCEPTED],
])('an event above 256 KiB with its attributes goes alone to a topic with a limit of %i', async (limit, outcome) => {
  const publisher = open({ attributes: { event: 'type' } }, refusingTopic(limit))
  const messages = messagesOf('a', 'b', randomBytes(131_070).toString('hex'), 'c')
  const entries = messages.map((message) => ({ ...message, bytes: publisher.sizeOf(message) }))
  const outcomes = await Promise.all(planRequests(entries, publisher).requests.map((some) => publisher.publish(some)))
  expect(outcomes).toEqual([[ACCEPTED, ACCEPTED], [outcome], [ACCEPTED]])
})

it('a batch is resent one by one to a topic with a lower limit', async () => {
  const { publish, topic } = open({}, refusingTopic(1024))
  expect(await publish(messagesOf('a'.repeat(600), 'b'.repeat(600)))).toEqual([ACCEPTED, ACCEPTED])
  expect(topic.requests).toEqual([2, 1, 1])
})

it.each([
  ['InvalidParameter', 'Invalid parameter: Message too long'],
  ['InvalidParameter', 'Invalid parameter: Subject'],
  ['InvalidParameter', 'Invalid parameter: Empty message'],
  ['InvalidParameter', 'Invalid parameter: Invalid attribute value was passed in for message attribute a'],
  ['InvalidParameterValue', 'The number is out of range'],
])('%s with "%s" refuses only the event that caused it, and is not quoted', async (code, message) => {
  const { publish, topic } = open()
  topic.rejects = ({ Message }) => (Message === 'bad' ? snsError(code, `${message} secret`) : undefined)
  expect(await publish(messagesOf('a', 'bad', 'b'))).toEqual([ACCEPTED, refused(/^(?!.*secret)/), ACCEPTED])
  expect(topic.published).toEqual([{ Message: 'a' }, { Message: 'b' }])
})

it.each(['AuthorizationError', 'KMSDisabled', 'InternalError', 'Throttled'])('%s is an outage', async (reason) => {
  const { publish, topic } = open()
  topic.rejects = () => snsError(reason)
  expect(await publish(messagesOf('a', 'b'))).toEqual(Array(2).fill({ status: 'failed', reason }))
  expect(topic.requests).toEqual([2])
})

it.each([
  ['arn:aws:sns:us-east-1:111111111111:news', 'InvalidParameter'],
  ['arn:aws:sns:eu-west-1:111111111111:gone', 'NotFound'],
])('the wrong topic %s is an outage', async (topicArn, reason) => {
  expect(await open({ topicArn }, refusingTopic()).publish(messagesOf('a', 'b'))).toEqual(
    Array(2).fill({ status: 'failed', reason }),
  )
})

/** A client of the SDK that gets this XML for each request. */
const answering = (statusCode: number, xml: string) =>
  new SNSClient(clientSettings('sns', async () => ({ response: { statusCode, headers: {}, body: Buffer.from(xml) } })))

it('each entry of a response with status 200 gets its own outcome', async () => {
  const client = answering(
    200,
    `<PublishBatchResponse><PublishBatchResult><Successful><member><Id>2</Id></member></Successful><Failed>
      <member><Id>1</Id><Code>InternalError</Code></member>
      <member><Id>0</Id><Code>ParameterValueInvalid</Code></member>
    </Failed></PublishBatchResult></PublishBatchResponse>`,
  )
  const outcomes = await open({ client }).publish(messagesOf('a', 'b', 'c', 'not mentioned'))
  expect(outcomes.map(({ status }) => status)).toEqual(['refused', 'failed', 'accepted', 'failed'])
})

it.each(['ParameterValueInvalid', 'BatchRequestTooLong'])("%s is recognized under the SDK's name", async (code) => {
  const client = answering(400, `<ErrorResponse><Error><Code>${code}</Code></Error></ErrorResponse>`)
  expect(await open({ client }).publish(messagesOf('a'))).toMatchObject([{ status: 'refused' }])
})

it('a missing subject is left out, and an invalid one makes a dead letter', async () => {
  const { publish, topic } = open({ subject: 'data.title' })
  const titled = (...titles: readonly unknown[]) => messagesOf(...titles.map((title) => ({ title })))
  await publish(titled('😀'.repeat(50), undefined, null, ''))
  expect(topic.published.map(({ Subject }) => Subject)).toEqual(['😀'.repeat(50), undefined, undefined, undefined])
  const outcomes = await publish(titled(`${'😀'.repeat(50)}!`, 'secret\n', 'secret\uD800', { secret: 1 }))
  expect(outcomes).toEqual(Array(4).fill(refused(/^subject: data.title (?!.*secret)/)))
  expect(topic.requests).toEqual([4])
})

it('data that cannot be an SNS message is refused without a request', async () => {
  const { publish, topic } = open()
  const body = '{"specversion":"1.0","id":"1","source":"s","type":"t","data_base64":"/w=="}'
  const outcomes = await publish([...messagesOf('', '\uD800'), { ...eventMessage({}), body }])
  expect(outcomes).toEqual([refused(/empty/), refused(/surrogate/), refused(/binary/)])
  expect(topic.requests).toEqual([])
})

it("the default client is in the topic's Region, and gets the abort signal", async () => {
  const send = vi.spyOn(SNSClient.prototype, 'send').mockImplementation(async () => ({}))
  onTestFinished(() => send.mockRestore())
  const { signal } = new AbortController()
  await createSnsPublisher({ topicArn: 'arn:aws:sns:ap-south-1:111111111111:news' }).publish(messagesOf('a'), signal)
  expect(send).toHaveBeenCalledWith(expect.any(PublishBatchCommand), { abortSignal: signal })
  expect(await (send.mock.contexts[0] as SNSClient).config.region()).toBe('ap-south-1')
})

it('invalid options are rejected', () => {
  expect(() => open({ topicArn: 'news' })).toThrow('topicArn must be the ARN')
  expect(() => open({ subject: 'New order' })).toThrow('subject must name a field')
  expect(() => open({ body: 'raw' as never })).toThrow('body must be')
  expect(() => open({}, createFakeTopic('n'.repeat(65)))).toThrow('set `name`')
})
