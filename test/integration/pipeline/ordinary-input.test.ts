import { existsSync, readFileSync } from 'node:fs'
import { GetItemCommand, type TransactWriteItem, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, type HandleFunction, on } from '../../../src/consumer/index.ts'
import { createOutbox, type Event, permanentError } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { itemKey, rowKey } from '../../../src/table/row.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { HOUR } from '../../support/durations.ts'
import { HANG_MS } from '../../support/hang.ts'

const NAMES = [
  { source: '/billing', key: 'zoë@example.org' },
  { source: 'Billing Service', key: 'scans/June invoice.pdf', group: 'São Paulo' },
  { source: 'https://example.org/shop', key: 'order 7', group: `https://example.org/${'p'.repeat(180)}` },
  { source: 'a/b', key: 'c' },
  { source: 'a', key: 'b/c' },
  { source: '/'.repeat(256), key: '😀'.repeat(128) },
].map((names, data) => ({ ...names, type: 't', data }))
const inOrder = (events: readonly Event[]) => events.toSorted((a, b) => Number(a.data) - Number(b.data))

async function open(handle: HandleFunction = () => {}) {
  const aws = await startLocalAws({ tables: { shop: ['pk'] } })
  onTestFinished(async () => {
    vi.unstubAllEnvs()
    await aws.stop()
  })
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const handled: Event[] = []
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const record: HandleFunction = (event, ctx) => {
    handled.push(event)
    return handle(event, ctx)
  }
  const note = on('t', 'note', record, { onDeadLetter: 'continue' })
  const consumer = { name: 'shop', handlers: [note], logger }
  return { aws, handled, logger, consumer, outbox: createOutbox() }
}

it('sources, keys and groups with spaces, slashes or Unicode work in routes, handlers and the CLI', async () => {
  const { aws, outbox, handled, consumer } = await open((_, { redriven }) => {
    if (!redriven) throw permanentError('not yet')
  })
  const queue = await aws.createQueue('shop', { deadLetter: true })
  const to = createSqsPublisher({ client: aws.sqs, queueUrl: queue.url })
  await aws.startRelay({ routes: [{ source: NAMES.map(({ source }) => source), to }] })
  aws.startConsumer({ queue, ...consumer })
  const { events } = await outbox.transact({ events: NAMES })
  await aws.idle()
  expect(inOrder(handled)).toMatchObject(NAMES)

  const env = { ...aws.env, QUEUE_URL: queue.url, DEAD_LETTER_QUEUE_URL: queue.deadLetterUrl ?? '' }
  const json = async (...argv: string[]) => JSON.parse((await runCommand([...argv, '--json'], env)).out)
  for (const [n, { source, key }] of NAMES.entries()) {
    expect(await json('show', source, key)).toMatchObject({ id: events[n]?.id })
    expect(await json('replay', '--source', source, '--handler', 'shop/note', '--from', '2h', '--scan')).toMatchObject({
      replayed: 1,
    })
  }

  await json('redrive', ...events.map(({ id = '' }) => id), '--yes')
  await aws.idle()
  expect(inOrder(handled.slice(NAMES.length))).toMatchObject(NAMES)
  const place = ['Billing Service', '--group', 'São Paulo', '--sequence', String(events[1]?.sequence)]
  expect(await json('show', ...place)).toMatchObject({ id: events[1]?.id })
  for (const { source, key } of NAMES)
    expect(await json('forget', source, '--key', key, '--yes')).toMatchObject({ row: 'forgotten' })

  const timer = { source: '/billing', type: 't', timer: 'remind zoë', data: 1, deliverAt: Date.now() + HOUR }
  for (const _ of ['set', 'move']) await outbox.transact({ events: [timer] })
  expect(await json('show', '/billing', '--timer', timer.timer)).toMatchObject({
    row: { state: 'scheduled', due: timer.deliverAt },
  })
  expect((await runCommand(['show', '/billing', '--timer', 'other'], env)).err).toContain('Timer not found')
  // The named timer's pointer row must not be listed as an event, although it lacks `shard` just like a relayed row.
  expect((await json('list', '--state', 'relayed', '--scan')).rows).toHaveLength(NAMES.length)
})

it('a polling worker continues past an undecodable event and handles keys with special characters', async () => {
  const { aws, handled, consumer } = await open()
  const events = NAMES.map((event) => ({ ...event, source: 'https://example.org/my shop#1' }))
  const first = { source: events[0]?.source ?? '', type: 't', group: 'São Paulo', data: 0 }
  const written = await createOutbox({ delivery: 'worker' }).transact({ events: [first, ...events] })
  const row = {
    TableName: aws.outboxTable,
    Key: itemKey(rowKey({ ...first, sequence: written.events[0]?.sequence ?? 0 })),
  }
  const deep = `{"specversion":"1.0","id":"1","source":"s","type":"t","data":${'['.repeat(9000)}${']'.repeat(9000)}}`
  await aws.dynamo.send(
    new UpdateItemCommand({
      ...row,
      UpdateExpression: 'SET body = :b',
      ExpressionAttributeValues: { ':b': { S: deep } },
    }),
  )
  const stop = new AbortController()
  const worker = runWorker({ ...consumer, source: events[0]?.source ?? '', signal: stop.signal })
  await vi.waitUntil(() => handled.length === events.length, { timeout: HANG_MS }).finally(() => stop.abort())
  await worker
  expect((await aws.dynamo.send(new GetItemCommand(row))).Item?.['failure']?.S).toContain('1000 levels')
  expect(inOrder(handled)).toMatchObject(events)
})

it('a consumer handles both events if two sources use the same event id', async () => {
  const seen = new Map<string, unknown>()
  const { aws, handled, consumer } = await open((_, ctx) =>
    seen.set(ctx.idempotencyKey, ctx.envelope?.eventBridge?.account),
  )
  const queue = await aws.createQueue('shop', { deadLetter: true })
  aws.startConsumer({ queue, ...consumer })
  const uuid = 'b3f1c2d4-0000-4000-8000-000000000001'
  const events = [
    { source: 'crm', id: uuid },
    { source: 'erp', id: uuid },
    { source: '/a', id: 'b/c' },
    { source: '/a/b', id: 'c' },
  ]
  for (const [n, event] of [...events, ...events].entries()) {
    const MessageBody = JSON.stringify({ ...event, 'detail-type': 't', account: '42', detail: {} })
    await aws.sqs.send(
      new SendMessageCommand({
        QueueUrl: queue.url,
        MessageBody,
        MessageGroupId: 'g',
        MessageDeduplicationId: String(n),
      }),
    )
  }
  await aws.idle()
  expect(handled).toMatchObject(events)
  expect([...seen.values()]).toEqual(Array(4).fill('42'))
})

it('an event without `deliverAt` is delivered even if its key was canceled before the write', async () => {
  const Item = { pk: { S: 'a' }, total: { N: '9007199254740993' } }
  const items: TransactWriteItem[] = [{ Put: { TableName: 'shop', Item } }]
  const { aws, outbox, consumer } = await open((_, ctx) => ctx.commit(items))
  await aws.deliverTo(createConsumer(consumer))
  const event = { source: 'shop', type: 't', key: 'k', data: 1 }
  await outbox.transact({ cancels: [event] })
  await outbox.transact({ events: [event] })
  await aws.idle()
  expect((await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key: { pk: Item.pk } }))).Item).toEqual(Item)
})

it('a handler can reschedule its own timer, unless the timer was canceled in the meantime', async () => {
  const event = { source: 'shop', type: 't', timer: 'poll', data: 1 }
  const states: unknown[] = []
  const { aws, outbox, consumer } = await open(async (_, ctx) => {
    if (states.length === 2) await outbox.transact({ cancels: [event] })
    const { events } = await ctx.commit([], { events: [{ ...event, deliverAt: aws.clock.now() + HOUR }] })
    states.push(events[0]?.state)
  })
  await aws.deliverTo(createConsumer(consumer))
  await outbox.transact({ events: [{ ...event, deliverAt: Date.now() + HOUR }] })
  for (const isSet of [true, true, true, false]) expect(await aws.skipToNextEvent()).toBe(isSet)
  expect(states).toEqual(['scheduled', 'scheduled', 'superseded'])
  for (const handler of consumer.handlers) await aws.runHandler(handler, event)
  expect(states.at(-1)).toBe('scheduled')
})

it.each([
  ['leaves AWS_PROFILE unset if the shell has none', undefined],
  ["replaces the shell's AWS_PROFILE with an empty profile", 'production'],
])("the test kit's `aws.env` %s", async (_, profile) => {
  vi.stubEnv('AWS_PROFILE', profile)
  const { aws } = await open()
  const { AWS_PROFILE, AWS_CONFIG_FILE = '', AWS_DEFAULT_REGION, AWS_REGION } = aws.env
  expect(AWS_DEFAULT_REGION).toBe(AWS_REGION)
  expect(AWS_PROFILE).toBe(profile && '')
  if (profile === undefined) return
  expect(readFileSync(AWS_CONFIG_FILE, 'utf8')).toBe('[profile ""]\n')
  await aws.stop()
  expect(existsSync(AWS_CONFIG_FILE)).toBe(false)
})
