import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { systemClock } from '../../../../src/base/clock.ts'
import type { Event } from '../../../../src/event/event.ts'
import { on } from '../../../../src/handler/define/handler.ts'
import { type ReplayOptions, replay } from '../../../../src/ops/replay/replay.ts'
import type { RowImage } from '../../../../src/table/read-row.ts'
import { waitFor } from '../../../../src/testing/wait.ts'
import { networkError } from '../../../support/faults/faults.ts'
import { bodyFor } from '../../../support/identity.ts'
import { orderedRow, type RowOptions, relayedRow, unorderedRow } from '../../../support/outbox-rows.ts'
import { silent, startPipeline } from '../../../support/setups/pipeline.ts'
import { deadAs, startTablesAndQueues, type TablesAndQueues } from '../../../support/setups/tables-and-queues.ts'

let world: TablesAndQueues
beforeAll(async () => {
  world = await startTablesAndQueues()
})
afterAll(() => world.aws.stop())

/** Each test uses a different event source, so that the tests can share one table. */
let source = ''
let tests = 0
beforeEach(() => {
  source = `s${++tests}`
})
const keyed = (key: string, options: RowOptions = {}) => relayedRow(unorderedRow(key, { source, ...options }))
const step = (group: string, n: number, options: RowOptions = {}) =>
  relayedRow(orderedRow(group, n, { source, body: JSON.stringify({ group, n }), ...options }))
const numbers = (count: number) => Array.from({ length: count }, (_, n) => n + 1)
const put = async (...rows: readonly RowImage[]) => {
  for (const row of rows) await world.putRow(row)
}
const start = (options: Partial<ReplayOptions> = {}, system: Partial<TablesAndQueues['system']> = {}) =>
  replay(
    { ...world.system, clock: systemClock, ...system },
    { force: true, source, handlers: ['shop/count'], by: 'me', perSecond: 1000, onEstimate: () => true, ...options },
  )
/** Drains the queue, and returns its messages. */
const arrived = () => {
  const all = []
  for (let some = world.arrived(); some.length > 0; some = world.arrived()) {
    all.push(...some)
    for (const { handle = '' } of some) world.aws.queue(world.queue.url).delete(handle)
  }
  return all
}
const sequencesOf = (group: string) =>
  arrived().flatMap(({ body }) => (JSON.parse(body).group === group ? [JSON.parse(body).n] : []))

describe('a replay', () => {
  it("resends past events to one consumer's queue, addressed to the selected handlers", async () => {
    const row = keyed('a', { redrives: 1, created: systemClock.now() })
    await put(row)
    const before = await world.row({ source, key: 'a' })
    const { round, ...summary } = await start()
    const unchecked = [expect.stringContaining('whether shop/count exists')]
    expect(summary).toEqual({ replayed: 1, left: 0, whole: true, unchecked })
    expect(arrived()).toMatchObject([
      {
        body: row['body']?.S,
        attributes: { outbox: { StringValue: JSON.stringify({ round, handlers: ['shop/count'] }) } },
      },
    ])
    expect(await world.row({ source, key: 'a' })).toEqual(before)
  })

  it('selects already sent events by source, type and time', async () => {
    const created = systemClock.now() - 1000
    await put(keyed('a'), keyed('b', { type: 'other' }), keyed('c', { source: 'else' }), keyed('new', { created }))
    await put(unorderedRow('pending', { source }), deadAs(unorderedRow('dead', { source }), 'refused'))
    await put(keyed('forgotten', { extra: { body: undefined, forgotten: { N: '1' } } }))
    expect(await start({ type: 'order.placed', dryRun: true })).toMatchObject({ replayed: 2, left: 3 })
    expect(await start({ from: created, dryRun: true })).toMatchObject({ replayed: 1, left: 0 })
    expect(await start({ to: created, dryRun: true })).toMatchObject({ replayed: 2, left: 3 })
    expect(arrived()).toEqual([])
  })

  it('includes events that are added to a group while the replay runs', async () => {
    await put(...numbers(3).map((n) => step('g', n)))
    const { dynamo } = world.system
    const news: RowImage[] = [
      orderedRow('g', 4, { source, body: JSON.stringify({ group: 'g', n: 4 }) }),
      step('g', 4),
      step('g', 5),
    ]
    // Before each read after the initial scan, write or relay another event of the group.
    const send = async (command: object) => {
      if (/^(Query|BatchGetItem)/.test(command.constructor.name)) await put(...news.splice(0, 1))
      return dynamo.send(command as never)
    }
    expect(await start({}, { dynamo: { ...dynamo, send } as never })).toMatchObject({ replayed: 5, left: 0 })
    expect(sequencesOf('g')).toEqual(numbers(5))
  })

  it('keeps each group in order despite repeated crashes and reruns', async () => {
    await put(...numbers(5).flatMap((n) => [step('a', n), step('b', n)]), keyed('k'))
    for (const requests of [1, 2, 3, 4, 5, 6, 7]) {
      await expect(start({}, { dynamo: mortal(requests) })).rejects.toThrow('socket hang up')
    }
    expect((await start()).whole).toBe(true)
    // SQS deduplicates messages that were sent twice within five minutes.
    const all = arrived()
    expect(all).toHaveLength(11)
    for (const group of ['a', 'b']) {
      const ofGroup = all.map(({ body }) => JSON.parse(body)).filter((body) => body.group === group)
      expect(ofGroup.map(({ n }) => n)).toEqual(numbers(5))
    }
  })

  it('is not repeated once it has finished, unless the `again` option is set', async () => {
    await put(keyed('a'))
    const { round = 0 } = await start()
    const { ended, ...second } = await start()
    expect(second).toEqual({ round, replayed: 0, left: 0, whole: true })
    expect(ended).toBeGreaterThanOrEqual(round)
    const third = await start({ again: true })
    expect(third.replayed).toBe(1)
    expect(third.round).toBeGreaterThan(round)
    expect(await start({ handlers: ['shop/other'] })).toMatchObject({ replayed: 1 })
    expect(arrived()).toHaveLength(3)
  })

  it('resumes in group order after a custom `handle` function throws', async () => {
    const event = (n: number) => ({ body: bodyFor({ source, group: 'g', sequence: n }, { data: n }) })
    await put(...numbers(4).map((n) => step('g', n, event(n))))
    const seen: unknown[] = []
    const handle = ({ data }: Event) => {
      seen.push(data)
      if (data === 3 && seen.length === 3) throw new Error('mine')
    }
    const options = { handlers: undefined, handle } as never
    await expect(start(options)).rejects.toThrow('mine')
    expect(await start(options)).toMatchObject({ whole: true, left: 0 })
    expect(seen.slice(0, 3)).toEqual([1, 2, 3])
    expect(seen.slice(-2)).toEqual([3, 4])
    await expect(start({ handle })).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  })

  it.each(['missing', 'withEvents'])('accepts `handle` with `%s` only if that is off', async (option) => {
    await put(step('g', 1, { body: bodyFor({ source, group: 'g', sequence: 1 }, { data: 1 }) }))
    const seen: unknown[] = []
    const options = { handlers: undefined, handle: ({ data }: Event) => seen.push(data) }
    await expect(start({ ...options, [option]: true } as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(await start({ ...options, [option]: false } as never)).toMatchObject({ whole: true, replayed: 1 })
    expect(seen).toEqual([1])
  })

  it('does not exceed the `perSecond` rate', async () => {
    await put(...numbers(20).map((n) => keyed(`k${n}`)))
    const began = systemClock.now()
    await start({ perSecond: 50 })
    expect(systemClock.now() - began).toBeGreaterThanOrEqual((19 * 1000) / 50)
    arrived()
  })

  it('stops between two events when aborted, and resumes when run again', async () => {
    await put(...numbers(10).map((n) => step('g', n)))
    const stop = new AbortController()
    world.aws.queue(world.queue.url).onChange(() => stop.abort())
    expect(await start({ signal: stop.signal })).toMatchObject({ replayed: 1, whole: false })
    expect((await start()).whole).toBe(true)
    expect(sequencesOf('g')).toEqual(numbers(10))
  })

  it('does not start if an option is invalid or the table scan is not approved', async () => {
    const estimates: unknown[] = []
    const declined = await start({ onEstimate: (estimate) => !estimates.push(estimate) })
    expect(declined).toEqual({ replayed: 0, left: 0, whole: false })
    expect(estimates).toMatchObject([{ readUnits: expect.any(Number) }])
    await expect(start({ onEstimate: undefined } as never)).rejects.toMatchObject({ code: 'INVALID_USE' })
    await expect(start({ handlers: [] })).rejects.toThrow('1–20 handlers')
    await expect(start({ handlers: ['count'] })).rejects.toThrow('"consumer/handler"')
    await expect(start({ handlers: ['shop/a', 'mail/a'] })).rejects.toThrow('belong to one consumer')
    await expect(start({ handlers: ['stats/a'] })).rejects.toThrow("one of the system's consumers")
    expect(await start({ handlers: ['stats/a'], consumer: 'shop', dryRun: true })).toMatchObject({ replayed: 0 })
    await expect(start({ missing: true })).rejects.toThrow(/ledger table \S+ is empty/)
    await expect(start({ from: 1.5 })).rejects.toThrow('from must be')
    await expect(start({ perSecond: 0 })).rejects.toThrow('perSecond')
    await expect(start({ by: '' })).rejects.toThrow('by must')
  })
})

it('after a queue purge, `replay --missing` runs each event only for the handlers that missed it', async () => {
  const { aws, write, row, queue } = await startPipeline({ sources: ['shop'] })
  const { url: queueUrl, deadLetterUrl: deadLetterQueueUrl } = queue('shop')
  const event = (n: number) => ({ source: 'shop', type: 'step', key: `k${n}`, data: {} })
  const runs: string[] = []
  let isBroken = true
  let failed = false
  const handlers = [
    on('step', 'stock', ({ key }) => {
      failed ||= isBroken && key === 'k2'
      if (isBroken && key === 'k2') throw new Error('no connection')
      runs.push(`stock ${key}`)
    }),
    on('step', 'mail', ({ key }) => void runs.push(`mail ${key}`)),
  ]
  const startConsumer = () => aws.startConsumer({ queue: queue('shop'), name: 'shop', logger: silent, handlers })
  try {
    const consumer = startConsumer()
    await write(event(1), event(2))
    await waitFor(() => failed && runs.length === 3)
    await consumer.stop()
    await write(event(3))
    await waitFor(async () => (await row(event(3)))?.['shard'] === undefined)
    aws.queue(queueUrl).purge()

    const created = aws.clock.now() - 31 * 86_400_000
    const old = relayedRow(unorderedRow('old', { source: 'shop', type: 'step', created }))
    const Item = old as NonNullable<PutItemCommand['input']['Item']>
    await aws.dynamo.send(new PutItemCommand({ TableName: aws.outboxTable, Item }))
    const { dynamo, sqs, clock, outboxTable, ledgerTable } = aws
    const consumers = [{ name: 'shop', ledgerTable, queueUrl, deadLetterQueueUrl }]
    const names = ['shop/stock', 'shop/mail']
    const options = { source: 'shop', handlers: names, missing: true, by: 'me', onEstimate: () => true }
    const repaired = { replayed: 2, left: 0, tooOld: 1, whole: true }
    const system = { dynamo, sqs, clock, outboxTable, consumers }
    expect(await replay(system, { ...options, dryRun: true })).toEqual(repaired)
    expect(await replay(system, options)).toMatchObject(repaired)
    // A second replay sends the same events again, because they have not been handled yet.
    expect(await replay(system, options)).toMatchObject(repaired)
    isBroken = false
    startConsumer()
    await aws.idle()
    expect(runs.toSorted()).toEqual(['mail k1', 'mail k2', 'mail k3', 'stock k1', 'stock k2', 'stock k3'])
    expect(await replay(system, options)).toMatchObject({ replayed: 0 })
  } finally {
    await aws.stop()
  }
})

/** Returns a DynamoDB client that simulates a killed process: request number `requests` and all later requests fail. */
function mortal(requests: number): TablesAndQueues['system']['dynamo'] {
  const { dynamo } = world.system
  let sent = 0
  const send = async (...given: readonly unknown[]): Promise<unknown> => {
    if (++sent >= requests) throw networkError()
    return (dynamo.send as (...parts: readonly unknown[]) => unknown)(...given)
  }
  return new Proxy(dynamo, { get: (target, name) => (name === 'send' ? send : Reflect.get(target, name)) })
}
