import { expect, it } from 'vitest'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import { createQueueRegistry } from '../../../../src/testing/sqs/local-queue.ts'
import { createQueueState, type StoredMessage } from '../../../../src/testing/sqs/queue-state.ts'

/**
 * Creates a fake queue with three messages, to test the behavior that `queue-source.test.ts` and the SQS contract tests
 * do not cover.
 */
function start(name = 'queue.fifo') {
  const clock = createManualClock()
  const queue = createQueueRegistry(clock).create(name, { VisibilityTimeout: '30' })
  for (const MessageBody of ['a1', 'b1', 'a2'])
    queue.accept({ MessageBody, MessageGroupId: MessageBody.slice(0, 1), MessageDeduplicationId: MessageBody })
  return { clock, queue, bodies: () => queue.receive(10).map(({ body }) => body) }
}

it('in the fake SQS queue, an in-flight message blocks only the later messages of its FIFO group', async () => {
  const { clock, queue, bodies } = start()
  const [a1, a2] = queue.receive(3)
  queue.accept({ MessageBody: 'a3', MessageGroupId: 'a' })
  expect(queue.changeVisibility(a1?.handle ?? '', 0)).toBe('ok')
  expect(bodies()).toEqual(['a1'])
  expect(queue.changeVisibility(a1?.handle ?? '', 10_000)).toBe('ok')
  expect(queue.changeVisibility(a2?.handle ?? '', 0)).toBe('ok')
  await clock.advance(9999)
  expect(bodies()).toEqual([])
  await clock.advance(1)
  expect(bodies()).toEqual(['a1', 'a2', 'a3'])
})

it('a fake FIFO queue delivers new message groups ahead of redeliveries', async () => {
  const { clock, queue, bodies } = start()
  queue.receive(1)
  await clock.advance(30_000)
  expect(bodies()).toEqual(['b1', 'a1', 'a2'])
})

it('purging the fake SQS queue clears its deduplication ids', () => {
  const { queue, bodies } = start()
  queue.purge()
  queue.accept({ MessageBody: 'again', MessageGroupId: 'a', MessageDeduplicationId: 'a1' })
  expect(bodies()).toEqual(['again'])
})

it('a fake standard queue accepts ChangeMessageVisibility after the visibility timeout has expired', async () => {
  const { clock, queue, bodies } = start('queue')
  const [a1] = queue.receive(1)
  await clock.advance(30_000)
  expect(queue.changeVisibility(a1?.handle ?? '', 1000)).toBe('ok')
  expect(bodies()).toEqual(['b1', 'a2'])
})

it('a fake FIFO queue rejects a receipt handle once its visibility timeout has expired', async () => {
  const { clock, queue } = start()
  const firstReceivedAt = clock.now()
  const handle = queue.receive(1)[0]?.handle ?? ''
  await clock.advance(30_000)
  const isExpired = () => {
    expect(queue.delete(handle)).toEqual('expired')
    expect(queue.changeVisibility(handle, 0)).toEqual('expired')
  }
  isExpired()
  expect(queue.receive(2)).toMatchObject([{ body: 'b1' }, { body: 'a1', receiveCount: 2, firstReceivedAt }])
  isExpired()
})

it("the fake SQS queue limits a message's total visibility timeout to twelve hours", async () => {
  const { clock, queue } = start()
  const handle = queue.receive(1)[0]?.handle ?? ''
  await clock.advance(1)
  expect(queue.changeVisibility(handle, 12 * 3_600_000)).toBe('too-long')
  expect(queue.changeVisibility(handle, 12 * 3_600_000 - 1)).toBe('ok')
})

it('in the fake SQS queue, a delayed message does not block the messages before it', () => {
  const { queue, bodies } = start()
  queue.accept({ MessageBody: 'a3', MessageGroupId: 'a', DelaySeconds: 5 })
  expect(bodies()).toEqual(['a1', 'a2', 'b1'])
  expect(queue.depth()).toEqual({ visible: 0, invisible: 3, delayed: 1 })
  queue.purge()
  expect(queue.depth()).toEqual({ visible: 0, invisible: 0, delayed: 0 })
})

it('a fake standard queue does not enforce FIFO rules for groups and receipt handles', async () => {
  const { clock, queue, bodies } = start('queue')
  const [a1] = queue.receive(1)
  expect(bodies()).toEqual(['b1', 'a2'])
  await clock.advance(30_005)
  expect(queue.delete(a1?.handle ?? '')).toBe('ok')
  expect(queue.depth()).toEqual({ visible: 2, invisible: 0, delayed: 0 })
})

it('the fake queue deletes even in-flight messages after MessageRetentionPeriod', async () => {
  const { clock, queue, bodies } = start()
  queue.setAttributes({ MessageRetentionPeriod: '60' })
  const [a1] = queue.receive(1, 3_600_000)
  await clock.advance(59_999)
  queue.accept({ MessageBody: 'a3', MessageGroupId: 'a' })
  expect(queue.depth()).toEqual({ visible: 3, invisible: 1, delayed: 0 })
  await clock.advance(1)
  expect(queue.depth()).toEqual({ visible: 1, invisible: 0, delayed: 0 })
  expect(queue.delete(a1?.handle ?? '')).toBe('expired')
  expect(bodies()).toEqual(['a3'])
})

it('messages in the fake SQS queue do not expire unless MessageRetentionPeriod is set explicitly', async () => {
  const { clock, bodies } = start()
  await clock.advance(40 * 86_400_000)
  expect(bodies()).toEqual(['a1', 'a2', 'b1'])
})

it("counting the fake SQS queue's messages does not hide a newly visible message from pollers", async () => {
  const { clock, queue } = start()
  queue.receive(3)
  const since = clock.now()
  await clock.advance(30_001)
  expect(queue.depth().visible).toBe(3)
  expect([queue.nextVisibleAt(since), queue.nextVisibleAt(clock.now())]).toEqual([since + 30_000, undefined])
})

it.each([
  ['visible messages', 0, 1000],
  ['invisible messages', 5000, 1000],
  ['messages in the same group', 0, 1],
])('the fake SQS queue returns one message without scanning a backlog of %s', (_, visibleAt, groups) => {
  const state = createQueueState({ fifo: true })
  const seen = new Set<object>()
  const watched: ProxyHandler<StoredMessage> = {
    get: (message, name) => seen.add(message) && Reflect.get(message, name),
  }
  const content = { body: '', md5OfBody: '', attributes: {}, sentAt: 0, receiveCount: 0 }
  for (let n = 0; n < 1000; n++) {
    const ids = { messageId: `m${n}`, groupId: `g${n % groups}` }
    state.add(new Proxy({ ...content, ...ids, visibleAt: n === 0 ? 0 : visibleAt }, watched))
  }
  state.depth(0)
  seen.clear()
  state.expire(-1)
  const [first] = state.receive({ max: 1, now: 1, visibilityMs: 10 })
  expect(first?.messageId).toEqual('m0')
  expect(state.nextVisibleAt(1)).toEqual(11)
  expect(state.depth(1).invisible).toEqual(1)
  expect(state.delete(first?.handle ?? '', 2)).toBe('ok')
  expect(seen.size).toBeLessThan(5)
})
