import { ReceiveMessageCommand, SendMessageCommand } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import {
  discard,
  forget,
  listDeadLetters,
  pause,
  readStatus,
  redrive,
  replay,
  resume,
  showEvent,
  showMap,
  verify,
} from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { HOUR } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

const by = 'test'

async function startShop(...failing: string[]) {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  const handled: string[] = []
  const consumers = ['billing', 'mail', 'shipping'].map((name) => {
    const run = (): void => {
      if (failing.includes(name)) throw new Error('down')
      handled.push(name)
    }
    return { name, handlers: [on('order.placed', 'run', run, { maxAttempts: 2 })], logger: silent }
  })
  await aws.deliverTo(...consumers)
  const place = async (): Promise<void> => {
    const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
    await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', key: 'o-1', data: { name: 'Ada' } }] })
    await aws.advanceTime(HOUR / 6)
  }
  return { aws, system: aws.system(), handled, failing, place }
}

it('redrives and discards the dead letters of each consumer, although they share a DLQ', async () => {
  const { aws, system, handled, failing, place } = await startShop('billing', 'mail')
  await place()
  expect((await readStatus(system)).concerns).toMatchObject([{ kind: 'no-sweeper' }, { text: '2 dead letters' }])
  failing.length = 0
  await redrive(system, { select: { handler: 'mail' }, by })
  await discard(system, { select: { handler: 'billing' }, by, reason: 'paid in cash' })
  await aws.idle()
  expect(handled).toEqual(['shipping', 'mail'])
  expect((await listDeadLetters(system)).groups).toEqual([])
  expect(aws.queue('dead-letters.fifo').depth()).toEqual({ visible: 0, invisible: 0, delayed: 0 })
})

it('pauses a handler before its first event, and resumes it', async () => {
  const { aws, system, handled, place } = await startShop()
  await pause(system, { name: 'mail/run', by })
  await place()
  expect(handled.toSorted()).toEqual(['billing', 'shipping'])
  await resume(system, { name: 'mail/run' })
  await aws.advanceTime(HOUR)
  expect(handled.slice(2)).toEqual(['mail'])
})

it('pauses a consumer that has already run within 10 seconds', async () => {
  const { aws, system, handled } = await startShop()
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const events = [{ source: 'shop', type: 'order.placed', data: {} }]
  await outbox.transact({ events })
  await aws.idle()
  await pause(system, { name: 'mail/run', by })
  await aws.advanceTime(10_000)
  await outbox.transact({ events })
  await aws.advanceTime(0)
  expect(handled.slice(3).sort()).toEqual(['billing', 'shipping'])
})

it('serves the other operations', async () => {
  const { aws, system, handled, place } = await startShop()
  await place()
  const ref = { source: 'shop', key: 'o-1' }
  expect((await showMap(system)).types[0]?.receivers).toHaveLength(3)
  expect((await showEvent(system, ref))?.handlers).toHaveLength(3)
  expect(await verify(system, { afterSeconds: 0, onEstimate: () => true })).toMatchObject({ ok: true, checked: 3 })
  await replay(system, { force: true, events: [ref], handlers: ['mail/run'], again: true, by })
  await aws.idle()
  expect(handled.slice(3)).toEqual(['mail'])
  expect(JSON.stringify(await showEvent(system, ref, { data: true }))).toContain('Ada')
  await forget(system, ref, { by })
  expect(JSON.stringify(await showEvent(system, ref, { data: true }))).not.toContain('Ada')
})

it('needs deliverTo, and gives namesakes and plain functions the names of their queues', async () => {
  await using aws = await startLocalAws()
  expect(aws.system).toThrow('First call and await deliverTo')
  const namesakes = ['a', 'b'].map((name) => ({ name: 'shop', handlers: [on('order.placed', name, () => {})] }))
  await aws.deliverTo(...namesakes, async () => {})
  expect(aws.system().consumers.map(({ name }) => name)).toEqual(['shop', 'consumer-2', 'consumer-3'])
})

it('reads the DLQ without long polls, but leaves those of aws.sqs alone', async () => {
  const { aws, system, place } = await startShop('mail')
  await place()
  const send = vi.spyOn(aws.sqs, 'send')
  const waits = () => new Set(send.mock.calls.flatMap(([{ input }]) => Reflect.get(input, 'WaitTimeSeconds') ?? []))
  await discard(system, { select: { all: true }, by, reason: 'test' })
  expect(waits()).toEqual(new Set([0]))
  const { url: QueueUrl } = await aws.createQueue('own', { fifo: false })
  await aws.sqs.send(new SendMessageCommand({ QueueUrl, MessageBody: 'a' }))
  await aws.sqs.send(new ReceiveMessageCommand({ QueueUrl, WaitTimeSeconds: 5 }))
  expect(waits()).toEqual(new Set([0, 5]))
})
