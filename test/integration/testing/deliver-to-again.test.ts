import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, createLedger, createSqsQueue, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { listDeadLetters } from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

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
  return { aws, runs, handler, write, warn }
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
