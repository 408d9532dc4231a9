import { expect, it, vi } from 'vitest'
import { createAppTables } from '../../support/app-tables.ts'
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
