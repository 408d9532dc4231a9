import { expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

async function start() {
  const aws = await startLocalAws()
  onTestFinished(aws.stop)
  const printed: string[] = []
  const warn = vi.spyOn(console, 'warn').mockImplementation((line) => void printed.push(line))
  onTestFinished(() => warn.mockRestore())
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const write = async (...changes: readonly Partial<NewEvent>[]) => {
    for (const change of changes)
      await outbox.transact({
        events: [{ source: 'clinic', type: 'visit.booked', data: { country: 'PE' }, ...change }],
      })
    await aws.idle()
  }
  return { aws, write, printed }
}

const topic = { kind: 'sns-topic', name: 'visits', body: 'data', attributes: { country: 'data.country' } }
const routes = [{ source: 'clinic', type: 'visit.booked', to: [topic] }]
const COUNTRY = { country: { DataType: 'String', StringValue: 'PE' } }

it('`sent` returns the fields of Publish, SendMessage and PutEvents', async () => {
  const { aws, write, printed } = await start()
  const to = [
    { ...topic, subject: 'type' },
    { ...topic, name: 'ordered.fifo' },
    { ...topic, kind: 'sqs', name: 'jobs.fifo' },
    { kind: 'event-bus', name: 'consumers', detail: 'data' },
  ]
  await aws.deliverTo([{ to }])
  expect(aws.sent('visits')).toEqual([])
  await write({ group: 'p-1' })

  const [{ id } = { id: '' }] = await aws.events()
  const body = '{"country":"PE"}'
  const ids = { MessageGroupId: 'clinic/p-1', MessageDeduplicationId: id }
  const rest = expect.stringContaining(id)
  expect(aws.sent('visits')).toStrictEqual([{ Message: body, Subject: 'visit.booked', MessageAttributes: COUNTRY }])
  expect(aws.sent('ordered.fifo')).toStrictEqual([{ Message: body, MessageAttributes: COUNTRY, ...ids }])
  expect(aws.sent('jobs.fifo')).toStrictEqual([
    {
      MessageBody: body,
      MessageAttributes: { ...COUNTRY, 'outbox-event': { DataType: 'String', StringValue: rest } },
      ...ids,
    },
  ])
  expect(aws.sent('consumers')).toStrictEqual([
    { Source: 'clinic', DetailType: 'visit.booked', Detail: body, Resources: [rest] },
  ])
  expect(aws.unhandled()).toEqual([])
  expect(printed).toEqual([])
  expect(() => aws.sent('visit')).toThrow(/"visit" must be the name .*: visits, ordered.fifo, jobs.fifo, consumers/)
})

it('one relay serves the routes and the consumers, so each of them gets every event, in order', async () => {
  const { aws, write, printed } = await start()
  const handled: unknown[] = []
  const remind = on(['visit.booked', 'visit.moved'], 'remind', ({ data }) => void handled.push(data))
  const ignoring = [{ type: 'visit.viewed', to: [] }]
  await aws.deliverTo(routes, { name: 'mail', handlers: [remind] }, ignoring, [{ type: 'visit.paid', to: topic }])
  const data = ['PE', 'CL', 'AR'].map((country) => ({ country }))
  await write(
    ...data.map((one) => ({ group: 'p-1', data: one })),
    ...['visit.moved', 'visit.viewed', 'visit.paid'].map((type) => ({ group: 'p-1', type, data: { country: type } })),
  )

  expect(aws.sent('visits').map(({ Message = '' }) => JSON.parse(Message))).toEqual([
    ...data,
    { country: 'visit.paid' },
  ])
  expect(handled).toEqual([...data, { country: 'visit.moved' }])
  expect(aws.unhandled()).toEqual([])
  expect(printed).toEqual([])
})

it('a second call of `deliverTo` is rejected if either call has routes', async () => {
  const mail = { name: 'mail', handlers: [on('a', 'remind', () => {})] }
  for (const [first, second] of [
    [routes, mail],
    [mail, routes],
  ] as const) {
    const { aws } = await start()
    await aws.deliverTo(first)
    await expect(aws.deliverTo(second)).rejects.toThrow('in one call')
  }
})

it('a second call of `deliverTo` is still allowed without routes', async () => {
  const { aws, write } = await start()
  const remind = vi.fn()
  const mail = { name: 'mail', handlers: [on('visit.booked', 'remind', remind)] }
  await aws.deliverTo(mail)
  await aws.deliverTo(mail)
  await write({})
  expect(remind).toHaveBeenCalledOnce()
})

it('a second call of `deliverTo` warns, and is named as the cause of an event without a handler', async () => {
  const { aws, write, printed } = await start()
  await aws.deliverTo({ name: 'mail', handlers: [on('visit.booked', 'remind', () => {})] })
  expect(printed).toEqual([])

  await aws.deliverTo({ name: 'billing', handlers: [on('visit.ended', 'charge', () => {})] })
  expect(printed).toEqual([expect.stringContaining('Pass all consumers in one call')])

  // Either relay may take an event. This type has no handler in both, so the result is the same.
  await write({ type: 'visit.moved' })
  expect(printed.join()).toMatch(/No handler takes the type visit.moved.* But deliverTo was called more than once/)
  expect(printed.join()).not.toContain('ignore')
})

it('one call of `deliverTo` delivers to all its consumers, and advises `ignore` for other types', async () => {
  const { aws, write, printed } = await start()
  const [remind, charge] = [vi.fn(), vi.fn()]
  await aws.deliverTo(
    { name: 'mail', handlers: [on('visit.booked', 'remind', remind)] },
    { name: 'billing', handlers: [on('visit.ended', 'charge', charge)] },
  )

  await write({}, { type: 'visit.ended' })
  expect([remind.mock.calls.length, charge.mock.calls.length, printed]).toEqual([1, 1, []])
  await write({ type: 'visit.moved' })
  expect(printed.join()).toContain('ignore')
})

it.each([
  ['without', []],
  ['with', [{ name: 'mail', handlers: [on('visit.moved', 'remind', () => {})] }]],
])('a mistyped type or source is printed and listed, %s a consumer', async (_, consumers) => {
  const { aws, write, printed } = await start()
  await aws.deliverTo(routes, ...consumers)
  await write({ type: 'visit.boked' })
  await write({ source: 'clinik' }, {})

  expect(aws.sent('visits')).toHaveLength(1)
  expect(aws.unhandled()).toMatchObject([{ type: 'visit.boked' }, { source: 'clinik' }])
  expect(printed).toEqual([
    expect.stringMatching(
      /^No route takes the type visit.boked from .* take: "visit.booked" from "clinic"\..* Deployed, /,
    ),
    expect.stringContaining('visit.booked from the source clinik'),
  ])
  expect(printed[0]?.includes('Your handlers take: visit.moved.')).toBe(consumers.length > 0)
})

it('an event that the publisher or the service would reject is printed, and is not in `sent`', async () => {
  const { aws, write, printed } = await start()
  await aws.deliverTo([
    { type: 'field', to: [{ ...topic, attributes: { country: 'data.contry' } }] },
    { type: 'empty', to: [{ kind: 'sqs', name: 'jobs', body: 'data' }] },
    { type: 'text', to: [{ kind: 'event-bus', name: 'bus', detail: 'data' }] },
    { type: 'large', to: [{ kind: 'sns-topic', name: 'files' }] },
  ])
  await write({ type: 'field' })
  await write({ type: 'empty', data: '' })
  await write({ type: 'text', data: 'hello' })
  await write({ type: 'large', data: 'x'.repeat(262_144) })

  expect(['visits', 'jobs', 'bus', 'files'].flatMap(aws.sent)).toEqual([])
  expect(printed).toEqual([
    expect.stringMatching(/^The destination visits rejects .* type field: .* data.contry is missing/),
    expect.stringMatching(/^The destination jobs rejects .* empty string/),
    expect.stringMatching(/^The destination bus rejects .* Detail is malformed/),
    expect.stringMatching(/^The destination files rejects .* at most 262144/),
  ])
})

it('a timer reaches its route', async () => {
  const { aws, write } = await start()
  await aws.deliverTo(routes)
  await write({ deliverAt: aws.clock.now() + 86_400_000 })
  expect(aws.sent('visits')).toEqual([])
  await aws.skipToNextEvent()
  expect(aws.sent('visits')).toHaveLength(1)
})

it('`deliverTo` checks the routes before it starts anything, and warns of a pattern', async () => {
  const { aws, printed } = await start()
  await expect(aws.deliverTo([{ to: [{ ...topic, body: 'payload' }] }])).rejects.toThrow('routes[0].to[0].body must be')
  await expect(aws.deliverTo([{ type: 'a' }, ...routes] as never)).rejects.toThrow('routes[0].to must be')
  expect(() => aws.sent('visits')).toThrow('pass them first')
  await aws.deliverTo([{ type: 'visit.*', to: [topic] }])
  expect(printed).toContainEqual(expect.stringContaining('looks like a pattern'))
})

it('an SQS outage stops the queues of routes and consumers until it ends, and no topic or bus', async () => {
  const { aws } = await start()
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const queues = ['jobs', 'jobs.fifo'].map((name) => ({ kind: 'sqs', name }))
  const topics = ['news', 'news.fifo'].map((name) => ({ kind: 'sns-topic', name }))
  const others = [...topics, { kind: 'event-bus', name: 'bus' }]
  const handled: unknown[] = []
  const handlers = [on('visit.booked', 'note', ({ data }) => void handled.push(data))]
  await aws.deliverTo([{ to: [...queues, ...others] }], { name: 'notes', handlers })
  const counts = (all: readonly { readonly name: string }[]) => all.map(({ name }) => aws.sent(name).length)

  aws.setSqsOutage(true)
  const event = { source: 'clinic', type: 'visit.booked' }
  await outbox.transact({ events: [{ ...event, data: 0 }, ...[1, 2].map((data) => ({ ...event, group: 'g', data }))] })
  await expect.poll(() => counts(others), { timeout: 30_000 }).toEqual([3, 3, 3])
  expect([...counts(queues), handled.length]).toEqual([0, 0, 0])

  aws.setSqsOutage(false)
  await aws.idle()
  expect([...counts([...queues, ...others]), handled.length]).toEqual([3, 3, 3, 3, 3, 3])
  expect(handled.filter((data) => data !== 0)).toEqual([1, 2])
})
