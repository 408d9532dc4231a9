import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { expect, it, vi } from 'vitest'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createOutbox } from '../../../src/index.ts'
import { readContent } from '../../../src/message/formats.ts'
import { createFakeEventBridge } from '../../../src/testing/index.ts'
import { createAppTables } from '../../support/services/app-tables.ts'
import { openPage } from './open-page.ts'

const PAGE = 'docs/guides/other-sources.md'

it('the sample consumer deduplicates messages that another program sent', async () => {
  const { aws, open } = await openPage(PAGE)
  const printed = vi.spyOn(console, 'info').mockReturnValue()
  const queue = await aws.createQueue('old', { fifo: false, deadLetter: true })
  vi.stubEnv('DEAD_LETTER_QUEUE_URL', queue.deadLetterUrl)
  aws.startConsumer({ queue, consumer: (await open('old-orders.ts')).handler })
  for (const _ of ['first', 'again']) aws.queue(queue.url).accept({ MessageBody: '{"orderId":"o-2"}' })
  await aws.idle()
  expect(printed.mock.calls).toEqual([[{ orderId: 'o-2' }]])
})

it.each([
  ['keeps its digits without datacontenttype', '', '', '1234567890123456800'],
  ['keeps its digits if datacontenttype is first', '"datacontenttype":"application/json",', '', '1234567890123456800'],
  [
    'is rounded if datacontenttype follows time',
    '',
    '"datacontenttype":"application/json",',
    Number('1234567890123456800'),
  ],
])("another producer's 64-bit integer %s", (_, first, afterTime, data) => {
  const names = '"specversion":"1.0","id":"1","source":"old-shop","type":"order.placed"'
  const body = `{${first}${names},"time":"2027-01-15T08:00:00.000Z",${afterTime}"data":1234567890123456800}`
  expect(readContent(body)).toMatchObject({ event: { data } })
})

it('the sample function for an EventBridge rule handles an event once, even if Lambda retries the invocation', async () => {
  const { aws, open, put, read } = await openPage(PAGE)
  // Lambda retries an asynchronous invocation after a minute. Fake `Date` to skip that wait.
  vi.useFakeTimers({ toFake: ['Date'] })
  const { handler } = await open('index-photo.ts')
  const event = { id: 'e-1', source: 'aws.s3', detail: { object: { key: 'cat.jpg' } } }
  const invoke = () => handler(event, { getRemainingTimeInMillis: () => 30_000 })
  await expect(invoke()).rejects.toThrow('ResourceNotFoundException')
  await createAppTables(aws.dynamo, { photos: ['pk'] })
  vi.setSystemTime(Date.now() + 60_000)
  await invoke()
  await put('photos', { pk: 'cat.jpg', changed: true })
  await invoke()
  // A second run would have replaced the item.
  expect(await read('photos')).toEqual([{ pk: 'cat.jpg', changed: true }])
})

const LAMBDA = { getRemainingTimeInMillis: () => 30_000 }
const photo = (key: string) => ({ id: 'not an event id', object: { key } })

it.each(['event', 'data'] as const)(
  "the sample function handles an event once if the relay loses the bus's response, with detail: '%s'",
  async (detail) => {
    const { aws, open, put, read } = await openPage(PAGE, { photos: ['pk'] })
    const { handler } = await open('index-photo.ts')
    const bus = createFakeEventBridge({
      target: () => {
        if (bus.delivered.length === 1) throw Object.assign(new Error('socket hang up'), { code: 'ECONNRESET' })
      },
    })
    const to = createEventBridgePublisher({ client: new EventBridgeClient(bus.config), busName: 'default', detail })
    await aws.startRelay({ routes: [{ to }] })
    for (const key of ['cat.jpg', 'dog.jpg']) {
      await createOutbox().transact({ events: [{ source: 'album', type: 'uploaded', data: photo(key) }] })
      await aws.idle()
    }
    expect(new Set(bus.delivered.map(({ id }) => id)).size).toBe(3)

    const [first, ...later] = bus.delivered
    await handler(first, LAMBDA)
    expect(await read('photos')).toEqual([{ pk: 'cat.jpg' }])
    await put('photos', { pk: 'cat.jpg', changed: true })
    for (const event of later) await handler(event, LAMBDA)
    expect(new Set(await read('photos'))).toEqual(new Set([{ pk: 'cat.jpg', changed: true }, { pk: 'dog.jpg' }]))
  },
)

it('the sample function tells apart events of other senders that share an ARN or an inner id', async () => {
  const { open, read } = await openPage(PAGE, { photos: ['pk'] })
  const { handler } = await open('index-photo.ts')
  const cloudEvents = ['c', 'd'].map((source) => ({ specversion: '1.0', source, id: '1', data: photo(source) }))
  for (const [n, detail] of [photo('a'), photo('b'), ...cloudEvents].entries())
    await handler({ id: `e-${n}`, resources: ['arn:aws:s3:::album'], detail }, LAMBDA)
  expect(await read('photos')).toHaveLength(4)
})
