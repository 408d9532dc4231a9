import { DeleteItemCommand, GetItemCommand, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { marshall, unmarshall } from '@aws-sdk/util-dynamodb'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { DEFAULT_BACKOFF, DEFAULT_MAX_ATTEMPTS, retryBackoff } from '../../../src/base/backoff.ts'
import type { Event } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { GRACE_MS, rowKey } from '../../../src/table/row.ts'
import { processFunction } from '../../../src/testing/lambda/process-function.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { proves } from '../../support/project/cases.ts'
import { type Pipeline, silent, startPipeline } from '../../support/setups/pipeline.ts'

const SOURCES = ['flow', 'lost', 'late', 'killed', 'follow', 'junk', 'down'] as const

/**
 * The length of the simulated SQS outage, in milliseconds: one minute longer than all default retry delays combined.
 */
const OUTAGE_MS = Array.from({ length: DEFAULT_MAX_ATTEMPTS - 1 }, (_, n) =>
  retryBackoff(n + 1, DEFAULT_BACKOFF),
).reduce((sum, seconds) => sum + seconds * 1000, 60_000)

/** Rows that other programs may have put into the table. */
const JUNK = [
  { pk: 'K#junk/no-body', body: new Uint8Array(100) },
  { pk: 'K#junk/number', body: 5 },
  { pk: 'K#junk/two\nlines' },
  { pk: 'nonsense', sk: '😀', body: { a: [1, new Set(['x'])] } },
  { pk: 'K#junk/accepted', accepted: new Set([1, 2]) },
  { pk: 'K#junk/redrives', redrives: -1 },
  { pk: 'K#junk/huge', body: new Uint8Array(300_000) },
].map((row) => ({ sk: '-', region: 'us-east-1', shard: 'p#07', v: 1, due: 0, body: '{}', ...row }))
/** Non-event items in a group's partition, with sort keys around the group's sequence numbers. */
const JUNK_IN_GROUP = ['9', '0', '5abc', '00', '~'].map((sk) => ({ pk: 'G#junk/g', sk, rerun: 'not ours' }))
const JUNK_BODIES = ['x', '[]', '1e999', '{"specversion":"1.0"}', '['.repeat(50_000), '{"detail":1,"detail-type":"x"}']

let pipeline: Pipeline
beforeAll(async () => {
  const also = { late: (url: string) => url.replace('late', 'not-yet') }
  pipeline = await startPipeline({ sources: SOURCES, also })
})
afterAll(() => pipeline.aws.stop())

type Handler = ReturnType<typeof on>
const consume = (source: string, ...handlers: Handler[]) =>
  pipeline.aws.startConsumer({ queue: pipeline.queue(source), name: 'shop', logger: silent, handlers })
async function read(TableName: string, { pk, sk }: { readonly pk: string; readonly sk: string }) {
  const command = new GetItemCommand({ TableName, Key: marshall({ pk, sk }), ConsistentRead: true })
  const { Item } = await pipeline.aws.dynamo.send(command)
  return Item && unmarshall(Item)
}
const order = (source: string, key: string) => ({ source, type: 'order.placed', key, data: { key } })
const step = (source: string, sequence: number) => ({ source, type: 'step', group: 'g', sequence, data: sequence })

describe('from producer to handler,', () => {
  it(
    "a repeated event is dropped as a duplicate until the original's outbox row expires",
    proves('key-again-after-expiry'),
    async () => {
      const { aws, write, row, entry, outbox } = pipeline
      const handled: Event[] = []
      const rerun = on('order.placed', 'rerun', (event) => handled.push(event))
      consume('flow', rerun)
      const event = { ...order('flow', 'order/1'), headers: { tenant: 'blue' }, time: '2026-01-31T12:00:00.000Z' }
      const [id] = await write(event)
      await waitFor(async () => (await entry(event, 'shop/rerun'))?.['status'] === 'done')
      await waitFor(async () => (await row(event))?.['shard'] === undefined)
      expect((await row(event))?.['expires']).toBeGreaterThan(aws.clock.now() / 1000)
      expect(await outbox.transact({ events: [event] })).toMatchObject({ duplicate: true })
      expect(handled).toEqual([expect.objectContaining({ ...event, id })])
      await aws.dynamo.send(new DeleteItemCommand({ TableName: aws.outboxTable, Key: marshall(rowKey(event)) }))
      await write(event)
      await waitFor(() => handled.length === 2)
    },
  )

  it("a group's events and their follow-up events arrive in order", async () => {
    const seen: unknown[] = []
    const answer = { source: 'follow', type: 'answer', group: 'a', sequence: 'auto' } as const
    const respond = on('step', 'answer', ({ data }, ctx) => ctx.commit([], { events: [{ ...answer, data }] }))
    const rerun = on('answer', 'rerun', ({ data }) => seen.push(data))
    consume('follow', respond, rerun)
    await pipeline.write(step('follow', 1), step('follow', 2), step('follow', 3))
    await pipeline.write(step('follow', 4))
    await waitFor(() => seen.length >= 4)
    expect(seen).toEqual([1, 2, 3, 4])
  })
})

describe('when a part of the pipeline fails,', () => {
  it('the sweeper delivers an event whose stream record was lost', proves('records-dropped-or-doubled'), async () => {
    const { aws, write, lost } = pipeline
    const times: number[] = []
    lost.add('lost')
    const rerun = on('order.placed', 'rerun', () => times.push(aws.clock.now()))
    consume('lost', rerun)
    const began = aws.clock.now()
    await write(order('lost', 'a'))
    await waitFor(() => times.length > 0)
    expect((times[0] ?? 0) - began).toBeGreaterThanOrEqual(GRACE_MS)
  })

  it(
    'an event for a nonexistent queue is delivered once the queue is created',
    proves('one-destination-down'),
    async () => {
      const { aws, queue, write, row } = pipeline
      const event = order('late', 'a')
      await write(event)
      await waitFor(async () => (await row(event))?.['accepted'] !== undefined)
      const pending = { accepted: new Set(['late.fifo']), shard: expect.stringMatching(/^p#/) }
      expect(await row(event)).toMatchObject(pending)
      const late = await aws.createQueue('not-yet', { deadLetter: true })
      await waitFor(() => aws.queue(late.url).depth().visible === 1)
      await waitFor(async () => (await row(event))?.['shard'] === undefined)
      expect(await row(event)).not.toHaveProperty('redrives')
      expect(aws.queue(queue('late').url).depth()).toEqual({ visible: 1, invisible: 0, delayed: 0 })
    },
  )

  it(
    "a handler's writes are committed exactly once after its process is killed mid-attempt",
    proves('timeout-mid-handler'),
    async () => {
      const { aws, queue, write, entry, deadLetters } = pipeline
      const { url, deadLetterUrl } = queue('killed')
      const code = processFunction({
        module: new URL('./fixtures/counting-consumer.ts', import.meta.url),
        env: { QUEUE_URL: url, DEAD_LETTER_URL: deadLetterUrl },
      })
      const counts = () => read(aws.ledgerTable, { pk: 'counts', sk: '-' })
      aws.startConsumer({ queue: queue('killed'), consumer: pipeline.include(code) })
      const event = order('killed', 'a')
      await write(event)
      await waitFor(async () => (await counts())?.['starts'] === 1)
      expect(code.kill()).toBe(1)
      await waitFor(async () => (await entry(event, 'shop/count'))?.['status'] === 'done')
      expect(await counts()).toMatchObject({ starts: 2, effects: 1, attempt: 1 })
      expect(deadLetters('killed')).toBe(0)
    },
  )

  it(
    'malformed outbox rows and SQS messages are dead-lettered without blocking valid events',
    proves('undecodable-row', 'poison-record'),
    async () => {
      const { aws, queue, write, deadLetters } = pipeline
      const seen: number[] = []
      const rerun = on('step', 'rerun', ({ sequence = 0 }) => seen.push(sequence))
      consume('junk', rerun)
      const rows = [...JUNK, ...JUNK_IN_GROUP]
      for (const [n, row] of rows.entries()) {
        await aws.dynamo.send(new PutItemCommand({ TableName: aws.outboxTable, Item: marshall(row) }))
        await write(step('junk', n + 1))
        const fifo = { MessageGroupId: 'junk/g', MessageDeduplicationId: `junk-${n}` }
        const MessageBody = JUNK_BODIES[n % JUNK_BODIES.length]
        await aws.sqs.send(new SendMessageCommand({ QueueUrl: queue('junk').url, MessageBody, ...fifo }))
      }
      await waitFor(() => seen.length === rows.length && deadLetters('junk') === rows.length)
      expect(seen).toEqual(rows.map((_, n) => n + 1))
      const isDead = async (row: (typeof JUNK)[number]) =>
        (await read(aws.outboxTable, row))?.['shard'].startsWith('d#') === true
      for (const row of JUNK) await waitFor(() => isDead(row))
    },
  )

  it('a long SQS outage delays events without causing dead letters', proves('sqs-down-for-an-hour'), async () => {
    const { aws, write, row, deadLetters } = pipeline
    const handled: unknown[] = []
    const attempts = new Set<number>()
    const rerun = on('step', 'rerun', ({ data }, { attempt }) => {
      attempts.add(attempt)
      handled.push(data)
    })
    consume('down', rerun)
    await write(step('down', 1))
    await waitFor(() => handled.length === 1)
    aws.setSqsOutage(true)
    const end = aws.clock.now() + OUTAGE_MS
    for (let sequence = 2; sequence <= 10; sequence += 1) await write(step('down', sequence))
    await waitFor(() => aws.clock.now() >= end)
    for (let sequence = 2; sequence <= 10; sequence += 1) {
      const stored = await row(step('down', sequence))
      expect(stored).toMatchObject({ shard: expect.stringMatching(/^p#/) })
      for (const name of ['redrives', 'failure', 'expires', 'accepted']) expect(stored).not.toHaveProperty(name)
    }
    expect(handled).toEqual([1])
    aws.setSqsOutage(false)
    await waitFor(() => handled.length >= 10)
    expect(handled).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
    expect([...attempts]).toEqual([1])
    expect(deadLetters('down')).toEqual(0)
  })
})
