import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, createLedger, createSqsQueue, on } from '../../../src/consumer/index.ts'
import type { WrittenRoute } from '../../../src/destination/publishers/written-routes.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import type { HandlersStart } from '../../../src/testing/kit/start-parts.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'

async function start() {
  const aws = await startLocalAws()
  onTestFinished(aws.stop)
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const runs: string[] = []
  const handler = (name: string, type = 'load.weighed', act = (): unknown => undefined) =>
    on(
      type,
      name,
      async ({ key }) => {
        runs.push(`${name} ${key}`)
        await act()
      },
      { backoff: { firstSeconds: 1, capSeconds: 1 }, maxAttempts: 100 },
    )
  const write = (key: string, type = 'load.weighed') =>
    outbox.transact({ events: [{ source: 'scale', type, key, data: {} }] })
  return { aws, runs, handler, write, warn, outbox }
}

it('replaces the handlers and types of the consumer with that name, and leaves the others alone', async () => {
  const { aws, runs, handler, write, warn } = await start()
  const topic = [{ type: 'load.weighed', to: [{ kind: 'sns-topic', name: 'loads' }] }]
  await aws.deliverTo(
    topic,
    { name: 'mail', handlers: [handler('notify')] },
    { name: 'books', handlers: [handler('book')] },
  )
  const queues = aws.system().consumers.map(({ queueUrl }) => queueUrl)

  await aws.deliverTo({ name: 'books', handlers: [handler('pay', 'load.graded')] })
  await write('1')
  await write('2', 'load.graded')
  await aws.idle()

  expect(runs.sort()).toEqual(['notify 1', 'pay 2'])
  expect(aws.sent('loads')).toHaveLength(1)
  expect(aws.system().consumers.map(({ queueUrl }) => queueUrl)).toEqual(queues)
  expect(aws.system().consumers[1]?.handlers).toEqual(['books/pay'])
  expect(warn).not.toHaveBeenCalled()
  await aws.deliverTo(topic, { name: 'books', handlers: [handler('book')] })
  await expect(
    aws.deliverTo([{ ...topic[0], type: 'other' } as never], { name: 'books', handlers: [handler('book')] }),
  ).rejects.toThrow('cannot change your routes')
})

it('gives a new consumer in that call a queue of its own', async () => {
  const { aws, runs, handler, write } = await start()
  const books = { name: 'books', handlers: [handler('book')] }
  await aws.deliverTo(books)
  await aws.deliverTo({ name: 'mail', handlers: [handler('notify')] }, books)
  await write('1')
  await aws.idle()
  expect(runs.sort()).toEqual(['book 1', 'notify 1'])
})

it('lets a running handler finish, and keeps the old version if the new one is invalid', async () => {
  const { aws, runs, handler, write } = await start()
  const gate = Promise.withResolvers<void>()
  await aws.deliverTo({ name: 'books', handlers: [handler('book', undefined, () => gate.promise)] })
  await expect(aws.deliverTo({ name: 'books', handlers: [] as never, leaseSeconds: -1 })).rejects.toThrow()
  await write('1')
  await expect.poll(() => runs).toEqual(['book 1'])

  await aws.deliverTo({ name: 'books', handlers: [handler('book-load')] })
  gate.resolve()
  await write('2')
  await aws.idle()
  expect(runs).toEqual(['book 1', 'book-load 2'])
})

it('shows a rename and its rollback as on AWS, without a wait, even with a frozen date', async () => {
  vi.useFakeTimers({ toFake: ['Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const { aws, runs, handler, write } = await start()
  const version = (name: string) =>
    createConsumer({
      name: 'books',
      handlers: [handler(name)],
      ledger: createLedger({ client: aws.dynamo, tableName: aws.ledgerTable }),
      queue: createSqsQueue({ client: aws.sqs, deadLetterQueueUrl: 'http://127.0.0.1/000000000000/unused.fifo' }),
    })
  const [before, after] = [version('book'), version('book-load')]
  for (const [key, consumer] of [before, after].entries()) {
    await aws.deliverTo(consumer)
    await write(String(key))
    await aws.idle()
  }

  // The old function is still warm, and gets a duplicate of an event that the new name has handled.
  await aws.deliverTo(before)
  const [, event] = await aws.events()
  const MessageBody = JSON.stringify({ ...event, specversion: '1.0', headers: undefined })
  const QueueUrl = aws.system().consumers[0]?.queueUrl
  await aws.sqs.send(
    new SendMessageCommand({ QueueUrl, MessageBody, MessageGroupId: 'g', MessageDeduplicationId: 'd' }),
  )
  await aws.idle()

  expect(runs).toEqual(['book 0', 'book-load 1'])
  expect((await listDeadLetters(aws.system())).items).toEqual([])
})

describe('after a rollback has removed a type', () => {
  async function rollBack(options: { ignore?: string[] } = {}, ...others: (HandlersStart | WrittenRoute[])[]) {
    const kit = await start()
    const { aws, handler, outbox } = kit
    const old = { name: 'books', handlers: [handler('book')] }
    const next = { name: 'books', handlers: [handler('book'), handler('pay', 'load.graded')] }
    await aws.deliverTo(next, ...others)
    await aws.deliverTo({ ...old, ...options })

    const write = (key: string, type: string, more: Partial<NewEvent> = {}) =>
      outbox.transact({ events: [{ source: 'scale', type, key, group: 'g', data: {}, ...more }] })
    const dead = async () => (await listDeadLetters(aws.system())).items.map(({ type, reason }) => `${type}: ${reason}`)
    return { ...kit, write, dead, rollForward: () => aws.deliverTo(next) }
  }
  const DEAD = ['load.graded: no route takes this source and type']

  it('its event stops its group, and is delivered in order if the type is back within the hour', async () => {
    const { aws, runs, write, warn, dead, rollForward } = await rollBack()
    await write('1', 'load.weighed')
    await write('2', 'load.graded')
    await write('3', 'load.weighed')
    await write('4', 'load.weighed', { group: 'other' })
    await aws.idle()
    expect([runs.toSorted(), aws.unhandled().map(({ key }) => key)]).toEqual([['book 1', 'book 4'], ['2']])
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('No handler takes the type load.graded any more'))

    await aws.advanceTime(HOUR)
    await write('5', 'load.weighed')
    await rollForward()
    await aws.idle()
    expect([runs.slice(2), await dead(), aws.unhandled()]).toEqual([['pay 2', 'book 3', 'book 5'], [], []])
  })

  it('its event is a dead letter after that hour, and runs only after a redrive', async () => {
    const { aws, runs, write, dead, rollForward } = await rollBack()
    await write('1', 'load.graded')
    await write('2', 'load.weighed')
    await aws.advanceTime(HOUR + 3 * MINUTE)
    expect([runs, await dead()]).toEqual([['book 2'], DEAD])

    await rollForward()
    await aws.idle()
    expect(runs).toEqual(['book 2'])
    await redrive(aws.system(), { select: { all: true }, by: 'ann', outOfOrder: true })
    await aws.idle()
    expect([runs, await dead()]).toEqual([['book 2', 'pay 1'], []])
  })

  it.each(['g', undefined])(
    'its timer with the group %s is a dead letter an hour after it has fired',
    async (group) => {
      const { aws, runs, write, dead, rollForward } = await rollBack()
      await write('1', 'load.graded', { group, deliverAt: Date.now() + DAY })
      await aws.advanceTime(DAY + 59 * MINUTE)
      expect(await dead()).toEqual([])

      await aws.advanceTime(DAY)
      await rollForward()
      await aws.idle()
      expect([runs, await dead()]).toEqual([[], DEAD])
    },
  )

  it.each<[string, Parameters<typeof rollBack>]>([
    ['is ignored', [{ ignore: ['load.graded'] }]],
    ['has another consumer', [{}, { name: 'mail', handlers: [on('load.graded', 'notify', () => {})] }]],
    ['has a route of your own', [{}, [{ type: 'load.graded', to: [{ kind: 'sns-topic', name: 'loads' }] }]]],
  ])('nothing waits if the type %s', async (_, given) => {
    const { aws, runs, write, dead, rollForward } = await rollBack(...given)
    await write('1', 'load.graded')
    await write('2', 'load.weighed')
    await aws.idle()
    expect(runs).toEqual(['book 2'])

    await aws.advanceTime(DAY)
    await rollForward()
    await aws.idle()
    expect([runs, await dead(), aws.unhandled()]).toEqual([['book 2'], [], []])
  })
})
