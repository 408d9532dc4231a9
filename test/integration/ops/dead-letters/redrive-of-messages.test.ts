import { ChangeMessageVisibilityBatchCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import type { Rerun } from '../../../../src/event/codec.ts'
import { sha256 } from '../../../../src/event/event.ts'
import { redrive } from '../../../../src/ops/dead-letters/redrive.ts'
import type { Selection } from '../../../../src/ops/selection.ts'
import { createFakeDynamo } from '../../../../src/testing/dynamodb/fake-dynamo.ts'
import { queueArn } from '../../../../src/testing/lambda-events.ts'
import { createFakeSqs, type FakeSqsOptions } from '../../../../src/testing/sqs/fake-sqs.ts'
import type { LocalQueue } from '../../../../src/testing/sqs/local-queue.ts'
import { fault } from '../../../../src/testing/sqs/sqs-rules.ts'
import { testClock } from '../../../support/clock.ts'
import { type Letter, redriveQueue, sendLetter } from '../../../support/dead-letters.ts'
import { addFaults, networkError } from '../../../support/faults/faults.ts'
import { eventId } from '../../../support/identity.ts'
import { proves } from '../../../support/project/cases.ts'
import { bodyOf, rowNames, type TestEvent } from '../../../support/setups/consumer-kit.ts'

const idOf = (event: TestEvent) => eventId(rowNames(event))
const rerunOf = (handler: string, round = 2000): Rerun => ({ round, handlers: [handler], attempts: 8, reason: 'no' })
const copyId = (event: TestEvent, rerun: Rerun) => sha256(`${idOf(event)} ${rerun.handlers[0]} ${rerun.round - 1}`)
const numbers = (messages: readonly { readonly body: string }[]) => messages.map(({ body }) => JSON.parse(body).data.n)
const upTo = (count: number) => Array.from({ length: count }, (_, n) => n + 1)

/** Creates an in-memory queue and DLQ on a fake clock, which advances whenever the code sleeps. */
function open(options: FakeSqsOptions = {}) {
  const clock = testClock()
  const refused = new Set<number>()
  const refuseEntry: FakeSqsOptions['refuseEntry'] = ({ MessageBody: body }) =>
    refused.size > 0 && refused.has(numbers([{ body }])[0]) ? fault('InternalError', 'later', false) : undefined
  const sqs = createFakeSqs({ clock, refuseEntry, ...options })
  const { queueUrl, deadLetterUrl } = sqs
  const { client: dynamo, ledgerTable } = createFakeDynamo({ clock })
  const putDeadLetter = (letter: Letter) => sendLetter(sqs.client, deadLetterUrl, letter)
  return {
    sqs,
    clock,
    queue: { dynamo, sqs: sqs.client, clock, ledgerTable, url: queueUrl, deadLetterUrl },
    faults: addFaults(sqs.client),
    /** Add an event's number `n` to this set to make SQS reject its messages. */
    refused,
    putDeadLetter,
    /** Puts a copy of the event into the dead-letter queue, as a consumer does. */
    die: (event: TestEvent, rerun = rerunOf('shop/reserve')) => {
      const ids = { group: event.group ?? idOf(event), deduplicationId: copyId(event, rerun) }
      return putDeadLetter({ body: bodyOf(event), ...ids, rerun })
    },
    visible: () => ({ queue: sqs.queue.depth().visible, dead: sqs.deadLetters.depth().visible }),
  }
}

/** Takes all visible messages out of a queue. */
function drain(queue: LocalQueue) {
  const found: ReturnType<LocalQueue['receive']> = []
  for (let page = queue.receive(10); page.length > 0; page = queue.receive(10)) {
    for (const { handle = '' } of page) queue.delete(handle)
    found.push(...page)
  }
  return found
}

type Queue = ReturnType<typeof open>['queue']

const clientsOf = ({ dynamo, sqs, clock }: Queue) => ({ dynamo, sqs, clock })

const redriveAll = (queue: Queue, select?: Selection) => redriveQueue(queue, queue, select)

const ofGroup = (group: string, messages: ReturnType<typeof drain>) =>
  numbers(messages.filter(({ groupId }) => groupId === group))

describe('redrive', () => {
  it(
    'moves only the DLQ message of the selected event and handler',
    proves('ids-on-every-path', 'redrive-within-dedup'),
    async () => {
      const { queue, sqs, die, visible } = open()
      const event = { group: 'g', n: 2 }
      const rerun = rerunOf('shop/reserve')
      await die({ group: 'g', n: 1 })
      await die(event, rerunOf('shop/mail'))
      await die(event, rerun)
      await die({ n: 4 })
      const select = { ids: [idOf(event)], handler: 'shop/reserve' }
      expect(await redriveAll(queue, select)).toMatchObject({ done: 1, kept: 0, left: 3 })
      expect(visible()).toEqual({ queue: 1, dead: 3 })
      const attributes = { tenant: { StringValue: 'blue' }, outbox: { StringValue: JSON.stringify(rerun) } }
      const moved = { body: bodyOf(event), groupId: 'g', deduplicationId: copyId(event, rerun), attributes }
      expect(drain(sqs.queue)).toMatchObject([moved])
      expect(numbers(drain(sqs.deadLetters))).toEqual([1, 2, 4])
    },
  )

  it("moves an event's dead letters for all handlers if no handler is selected", async () => {
    const { queue, die } = open()
    await die({ n: 1 }, rerunOf('shop/mail'))
    await die({ n: 1 }, rerunOf('shop/reserve'))
    await die({ n: 2 })
    expect(await redriveAll(queue, { ids: [idOf({ n: 1 })] })).toMatchObject({ done: 2, kept: 0, left: 1 })
    expect(await redriveAll(queue, { ids: ['unknown'] })).toMatchObject({ done: 0, kept: 0, left: 1 })
  })

  it('addresses the messages to the new handler name in the `as` option', async () => {
    const { queue, sqs, die } = open()
    await die({ n: 1 }, rerunOf('shop/mail'))
    await die({ n: 2 }, rerunOf('shop/reserve'))
    const consumers = [
      { name: 'shop', ledgerTable: queue.ledgerTable, queueUrl: queue.url, deadLetterQueueUrl: queue.deadLetterUrl },
    ]
    const redriveAs = (handler: string, as: string) =>
      redrive({ ...clientsOf(queue), consumers }, { select: { handler }, as, by: 'me' })
    expect(await redriveAs('shop/mail', 'post/letter')).toMatchObject({ done: 1, left: 1 })
    const outbox = { StringValue: JSON.stringify(rerunOf('post/letter')) }
    expect(drain(sqs.queue)).toMatchObject([{ body: bodyOf({ n: 1 }), attributes: { outbox, tenant: {} } }])
    for (const [handler, as] of [
      ['shop/reserve', 'letter'],
      ['sqs', 'post/letter'],
    ] as const)
      await expect(redriveAs(handler, as)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  })

  it(
    'moves more than one batch of messages, and keeps each group in order',
    proves('group-never-overtaken'),
    async () => {
      const { queue, sqs, die, visible } = open()
      for (const n of upTo(25)) await die({ group: 'long', n })
      for (const n of upTo(12)) await die({ n: 100 + n })
      expect(await redriveAll(queue)).toMatchObject({ done: 37, kept: 0, left: 0 })
      expect(visible()).toEqual({ queue: 37, dead: 0 })
      const sends = sqs.requests.filter(({ action }) => action === 'SendMessageBatch')
      expect(sends.length, 'several messages in one request').toBeLessThan(37)
      expect(ofGroup('long', drain(sqs.queue))).toEqual(upTo(25))
    },
  )

  it('splits batches to stay below the SQS request size limit', proves('request-limits'), async () => {
    const { queue, sqs, putDeadLetter } = open()
    for (const id of ['a', 'b', 'c']) await putDeadLetter({ body: 'é'.repeat(200_000), group: id, deduplicationId: id })
    expect(await redriveAll(queue)).toMatchObject({ done: 3, kept: 0, left: 0 })
    const sends = sqs.requests.filter(({ action }) => action === 'SendMessageBatch')
    expect(sends.map(({ entries }) => entries)).toEqual([2, 1])
  })

  it(
    'uses the SQS message id as deduplication id if SQS itself dead-lettered the message',
    proves('ids-on-every-path'),
    async () => {
      const policy = JSON.stringify({ deadLetterTargetArn: queueArn('queue-dead.fifo'), maxReceiveCount: 1 })
      const { queue, sqs } = open({ attributes: { RedrivePolicy: policy } })
      await sendLetter(sqs.client, sqs.queueUrl, { body: bodyOf({ n: 1 }), group: 'g', deduplicationId: 'first' })
      const [first] = sqs.queue.receive(1, 0)
      expect(sqs.queue.receive(1)).toEqual([])
      expect(await redriveAll(queue, { ids: [idOf({ n: 1 })] })).toMatchObject({ done: 1, kept: 0, left: 0 })
      const moved = {
        body: bodyOf({ n: 1 }),
        groupId: 'g',
        deduplicationId: first?.messageId,
        attributes: { tenant: {} },
      }
      expect(drain(sqs.queue)).toMatchObject([moved])
    },
  )

  it('works with standard queues, with and without a group', async () => {
    const { queue, sqs, putDeadLetter } = open({ queueName: 'plain' })
    const rerun = rerunOf('shop/reserve')
    await putDeadLetter({ body: bodyOf({ n: 1 }), rerun })
    await putDeadLetter({ body: bodyOf({ n: 2 }), rerun, group: 'tenant' })
    expect(await redriveAll(queue)).toMatchObject({ done: 2, kept: 0, left: 0 })
    const moved = drain(sqs.queue).map(({ body, groupId }) => `${numbers([{ body }])} ${groupId}`)
    expect(moved.toSorted()).toEqual(['1 undefined', '2 tenant'])
  })

  it('moves each message once when two redrives run concurrently', async () => {
    const { queue, die, sqs } = open()
    for (const n of upTo(30)) await die({ n })
    const [one, two] = await Promise.all([redriveAll(queue), redriveAll(queue)])
    expect(one.done + two.done).toEqual(30)
    expect(one.kept + two.kept).toEqual(0)
    expect(new Set(numbers(drain(sqs.queue))).size).toBe(30)
  })

  it('does not loop when a redriven event returns to the DLQ during the command', async () => {
    const { queue, die, clock, faults, visible } = open()
    await die({ n: 1 })
    let round = 2000
    const failAgain = async () => {
      clock.advance(1)
      await die({ n: 1 }, rerunOf('shop/reserve', ++round))
    }
    faults.next('DeleteMessageBatchCommand', { meanwhile: failAgain }, { meanwhile: failAgain })
    // Only a command that loops meets these.
    faults.spare('DeleteMessageBatchCommand', ...upTo(3).map(() => ({ meanwhile: failAgain })))
    expect(await redriveAll(queue)).toMatchObject({ done: 1, kept: 0, left: 1 })
    expect(visible().dead).toBe(1)
    expect(await redriveAll(queue)).toMatchObject({ done: 1 })
  })

  it('leaves new dead letters in the DLQ if they appear during the command', async () => {
    const { queue, clock, faults, die, putDeadLetter, visible } = open()
    await putDeadLetter({ body: bodyOf({ n: 1 }), group: 'x', deduplicationId: 'moved' })
    const failAgain = async () => {
      clock.advance(1)
      for (const handler of ['shop/mail', 'shop/reserve']) await die({ n: 1 }, rerunOf(handler))
    }
    faults.next('DeleteMessageBatchCommand', { meanwhile: failAgain })
    expect(await redriveAll(queue)).toMatchObject({ done: 1, kept: 0, left: 2 })
    expect(visible().dead).toBe(2)
  })

  it('counts each DLQ message once, even if the command outlasts the visibility timeout', async () => {
    const { queue, die, clock, faults, visible } = open()
    for (const n of upTo(35)) await die({ n })
    const tooSlow = { meanwhile: async () => clock.advance(121_000) }
    faults.next('ReceiveMessageCommand', 'none', 'none', tooSlow, 'none', 'none', tooSlow)
    expect(await redriveAll(queue, { ids: ['none'] })).toMatchObject({ done: 0, kept: 0, left: 35 })
    expect(visible().dead).toBe(35)
  })
})

describe('a redrive that partly fails', () => {
  it(
    'leaves a rejected message and the rest of its group in the DLQ',
    proves('entry-refused-in-200', 'group-never-overtaken'),
    async () => {
      const { queue, die, sqs, refused, visible } = open()
      for (const n of upTo(3)) await die({ group: 'g', n })
      await die({ group: 'h', n: 4 })
      refused.add(2)
      expect(await redriveAll(queue)).toMatchObject({ done: 2, kept: 2, left: 0 })
      expect(visible()).toEqual({ queue: 2, dead: 2 })
      refused.clear()
      expect(await redriveAll(queue)).toMatchObject({ done: 2, kept: 0, left: 0 })
      expect(ofGroup('g', drain(sqs.queue))).toEqual(upTo(3))
    },
  )

  it("does not send a group's later batches after SQS rejects its first message", async () => {
    const { queue, die, sqs, refused } = open()
    // The first ReceiveMessage call returns nine unrelated messages, and only the first message of group `g`.
    for (const n of upTo(9)) await die({ n: 10 + n })
    for (const n of upTo(3)) await die({ group: 'g', n })
    refused.add(1)
    expect(await redriveAll(queue)).toMatchObject({ done: 9, kept: 3, left: 0 })
    refused.clear()
    expect(await redriveAll(queue)).toMatchObject({ done: 3, kept: 0, left: 0 })
    expect(ofGroup('g', drain(sqs.queue))).toEqual(upTo(3))
  })

  it('leaves a message in the DLQ if the SendMessageBatch response does not list it', async () => {
    const { queue, die, sqs, visible } = open()
    for (const n of upTo(3)) await die({ n })
    type Output = { output: { Successful?: readonly unknown[] } }
    const forgetFirst = (next: (args: unknown) => Promise<Output>, context: { commandName?: string }) => {
      return async (args: unknown) => {
        const result = await next(args)
        const Successful = result.output.Successful?.slice(1)
        return context.commandName === 'SendMessageBatchCommand' ? { output: { Successful } } : result
      }
    }
    sqs.client.middlewareStack.add(forgetFirst as never, { step: 'initialize', name: 'forgetFirst' })
    expect(await redriveAll(queue)).toMatchObject({ done: 2, kept: 1, left: 0 })
    expect(visible()).toEqual({ queue: 3, dead: 1 })
    // SQS did accept the message in the first redrive, so it deduplicates the second send.
    expect(await redriveAll(queue)).toMatchObject({ done: 0, kept: 1 })
    expect(visible().queue).toBe(3)
  })

  it('sends no duplicates when rerun after a failed delete from the DLQ', proves('redrive-within-dedup'), async () => {
    const { queue, die, sqs, faults, visible } = open()
    await die({ group: 'g', n: 1 })
    await die({ n: 2 })
    // Somebody makes the first message visible before it is deleted, so its receipt handle is no longer valid.
    const meanwhile = () => {
      const [input] = faults.inputs('DeleteMessageBatchCommand') as { Entries: { ReceiptHandle: string }[] }[]
      const Entries = [{ Id: '0', ReceiptHandle: input?.Entries[0]?.ReceiptHandle, VisibilityTimeout: 0 }]
      return sqs.client.send(new ChangeMessageVisibilityBatchCommand({ QueueUrl: sqs.deadLetterUrl, Entries }))
    }
    faults.next('DeleteMessageBatchCommand', { meanwhile })
    expect(await redriveAll(queue)).toMatchObject({ done: 1, kept: 1, left: 0 })
    expect(visible()).toEqual({ queue: 2, dead: 1 })
    expect(await redriveAll(queue)).toMatchObject({ done: 1, kept: 0, left: 0 })
    expect(visible()).toEqual({ queue: 2, dead: 0 })
  })

  it.each(['ReceiveMessageCommand', 'SendMessageBatchCommand', 'DeleteMessageBatchCommand'])(
    'makes the remaining DLQ messages visible immediately after an error from %s',
    async (command) => {
      const { queue, die, faults, visible } = open()
      for (const n of upTo(12)) await die({ n })
      faults.next(command, 'none', { before: networkError() })
      await expect(redriveAll(queue)).rejects.toThrow('socket hang up')
      expect(visible().dead).toBe(2)
      expect(await redriveAll(queue)).toMatchObject({ done: 2, kept: 0, left: 0 })
      expect(visible().queue).toBe(12)
    },
  )

  it('sends no duplicates when rerun after a lost SendMessageBatch response', async () => {
    const { queue, die, faults, visible } = open()
    for (const n of upTo(2)) await die({ n })
    faults.next('SendMessageBatchCommand', { after: networkError() })
    await expect(redriveAll(queue)).rejects.toThrow('socket hang up')
    expect(await redriveAll(queue)).toMatchObject({ done: 2, kept: 0, left: 0 })
    expect(visible()).toEqual({ queue: 2, dead: 0 })
  })
})
