import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { listDeadLetters } from '../../../src/ops/dead-letters/list-dead-letters.ts'
import { resolveIds } from '../../../src/ops/find/resolve-ids.ts'
import { listRows } from '../../../src/ops/show/list-rows.ts'
import { showEvent } from '../../../src/ops/show/show-event.ts'
import { readStatus } from '../../../src/ops/status/status.ts'
import { eventId } from '../../support/identity.ts'
import { orderedRow, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { bodyOf } from '../../support/setups/consumer-kit.ts'
import { deadAs, startTablesAndQueues, type TablesAndQueues } from '../../support/setups/tables-and-queues.ts'

let world: TablesAndQueues
beforeEach(async () => {
  world = await startTablesAndQueues()
})
afterEach(() => world.aws.stop())

const event4 = { source: 'test', key: 'k4' }
const id4 = eventId(event4)
const relayed4 = relayedRow(unorderedRow('k4', { source: 'test', body: bodyOf({ n: 4 }) }))
const agree = { onEstimate: () => true }

describe('readStatus', () => {
  it("returns counts and ages of outbox rows, the sweeper's heartbeat, and queue depths", async () => {
    const now = world.aws.clock.now()
    await world.putRow(unorderedRow('a', { created: now - 60_000 }))
    await world.putRow(orderedRow('g', 1, { created: now - 90_000 }))
    await world.putRow(deadAs(unorderedRow('b', { created: now - 5000 }), 'no'))
    await world.putRow(relayedRow(unorderedRow('c')))
    for (const n of [2, 1]) await world.putRow(unorderedRow(`t${n}`, { shard: `t#${n}`, due: now + n * 3_600_000 }))
    const region = 'eu-central-1'
    const at = now - 30_000
    await world.putRow({ pk: { S: 'H#sweeper' }, sk: { S: region }, at: { N: String(at) }, pending: { N: '2' } })
    await world.die({ n: 1 }, 'shop/mail', 'no')
    const status = await readStatus(world.system)
    expect(status).toMatchObject({
      pending: { count: 2, capped: false },
      scheduled: { count: 2, capped: false, nextAt: now + 3_600_000 },
      dead: { count: 1, capped: false },
      sweepers: [{ region, at, pending: 2 }],
      consumers: [{ name: 'shop', queue: { visible: 0, inFlight: 0 }, deadLetters: { visible: 1, inFlight: 0 } }],
    })
    expect(status.pending.oldestMs).toBeGreaterThanOrEqual(90_000)
    expect(status.pending.oldestMs).toBeLessThan(120_000)
    expect(status.sweepers[0]?.agoMs).toBeGreaterThanOrEqual(30_000)
  })

  it('reports a missing queue instead of throwing', async () => {
    const consumers = world.system.consumers.map((shop) => ({
      ...shop,
      deadLetterQueueUrl: shop.deadLetterQueueUrl.replace('.fifo', '-gone.fifo'),
    }))
    const status = await readStatus({ ...world.system, consumers })
    expect(status).toMatchObject({ pending: { count: 0, capped: false }, sweepers: [] })
    expect(status.pending).not.toHaveProperty('oldestMs')
    expect(status.consumers[0]?.queue.unread).toBeUndefined()
    expect(status.consumers[0]?.deadLetters.unread).toMatch(/NonExistentQueue|QueueDoesNotExist/)
  })
})

describe('listRows', () => {
  it('lists the outbox rows in a given state, oldest first and without their data', async () => {
    const now = world.aws.clock.now()
    await world.putRow(unorderedRow('late', { created: now - 1000 }))
    await world.putRow(orderedRow('g', 7, { created: now - 9000 }))
    await world.putRow(deadAs(unorderedRow('dead'), 'refused'))
    await world.putRow(unorderedRow('reminder', { shard: 't#7', due: now + 3_600_000 }))
    const { rows, more } = await listRows(world.system, { state: 'pending' })
    const id = eventId({ source: 'shop', group: 'g', sequence: 7 })
    expect(rows).toMatchObject([{ key: 'g 7', id, state: 'pending', group: 'g' }, { key: 'late' }])
    expect(JSON.stringify(rows)).not.toContain('"of"')
    expect(more).toBe(false)
    expect((await listRows(world.system, { state: 'dead' })).rows).toMatchObject([{ key: 'dead', failure: 'refused' }])
    const waiting = await listRows(world.system, { state: 'scheduled' })
    expect(waiting.rows).toMatchObject([{ key: 'reminder', state: 'scheduled' }])
    const ref = { id: waiting.rows[0]?.id ?? '' }
    expect(await showEvent(world.system, ref)).toMatchObject({ row: { state: 'scheduled', due: now + 3_600_000 } })
    expect(await resolveIds(world.system, [ref.id.slice(0, 8)])).toEqual([ref.id])
    const limited = await listRows(world.system, { state: 'pending', limit: 1 })
    expect(limited).toMatchObject({ rows: [{ key: 'g 7' }], more: true })
  })

  it('scans for sent events only if the `onEstimate` callback approves the cost', async () => {
    await world.putRow(relayed4)
    await world.putRow(unorderedRow('pending'))
    await expect(listRows(world.system, { state: 'relayed' })).rejects.toMatchObject({ code: 'INVALID_USE' })
    const declined = await listRows(world.system, { state: 'relayed', onEstimate: () => false })
    expect(declined).toEqual({ rows: [], more: true })
    const asked: unknown[] = []
    const onEstimate = (estimate: unknown) => asked.push(estimate) > 0
    const agreed = await listRows(world.system, { state: 'relayed', onEstimate })
    expect(agreed).toMatchObject({ rows: [{ key: 'k4', state: 'relayed' }], more: false })
    expect(asked).toEqual([{ rows: expect.any(Number), bytes: expect.any(Number), readUnits: expect.any(Number) }])
  })

  it('rejects invalid options', async () => {
    for (const options of [{ state: 'lost' }, { state: 'dead', limit: 0 }, { state: 'dead', all: true }])
      await expect(listRows(world.system, options as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  })
})

describe('showEvent', () => {
  it("returns an event's outbox row, handlers and dead letters, with the payload only on request", async () => {
    await world.putRow(relayed4)
    await world.die({ n: 4 }, 'shop/mail', 'mailbox full')
    await world.die({ n: 5 }, 'shop/mail', 'mailbox full')
    const view = await showEvent(world.system, event4)
    expect(view).toMatchObject({
      id: id4,
      row: { state: 'relayed', ...event4 },
      handlers: [{ name: 'shop/mail', status: 'dead', attempts: 8, failure: 'mailbox full', history: [] }],
      deadLetters: [{ handler: 'shop/mail', reason: 'mailbox full' }],
    })
    expect(view).not.toHaveProperty('body')
    expect(await showEvent(world.system, event4, { data: true })).toMatchObject({ body: bodyOf({ n: 4 }) })
    expect(world.depths().deadLetters).toMatchObject({ visible: 2, invisible: 0 })
    expect(await showEvent(world.system, { id: id4 }), 'found by its dead letter').toMatchObject({ row: event4 })
  })

  it('finds a failed event by id directly, but a sent event only with a table scan', async () => {
    await world.putRow(deadAs(orderedRow('g', 3), 'refused'))
    await world.putRow(relayed4)
    const id = eventId({ source: 'shop', group: 'g', sequence: 3 })
    for (const ref of [{ id }, { source: 'shop', key: 'g 3' }])
      expect(await showEvent(world.system, ref)).toMatchObject({ id, row: { state: 'dead', failure: 'refused' } })
    expect(await showEvent(world.system, { id: id4 })).toBeUndefined()
    expect(await showEvent(world.system, { id: id4 }, agree)).toMatchObject({ row: event4 })
    expect(await showEvent(world.system, { id: 'unknown' }, agree)).toBeUndefined()
  })

  it('rejects an incomplete or contradictory selector, such as a source without a key', async () => {
    for (const ref of [{ id: '' }, { source: 'test' }, { source: 'test', group: 'a' }, { id: 'x', key: 'y' }])
      await expect(showEvent(world.system, ref as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  })
})

describe('listDeadLetters', () => {
  it('groups the dead letters of the relay and consumers by handler and error', async () => {
    await world.die({ n: 1 }, 'shop/mail', 'Error: mailbox 7 is full')
    await world.die({ n: 2 }, 'shop/mail', 'Error: mailbox 8 is full')
    await world.die({ n: 3 }, 'shop/stock', 'Error: no stock')
    await world.putRow(deadAs(unorderedRow('k4', { source: 'test' }), 'InvalidMessageContents'))
    const seen: number[] = []
    const { items, groups } = await listDeadLetters(world.system, { onProgress: (n) => seen.push(n) })
    expect(groups.map(({ handler, failure, count }) => [handler, failure, count])).toEqual([
      ['shop/mail', 'Error: mailbox # is full', 2],
      ['relay', 'InvalidMessageContents', 1],
      ['shop/stock', 'Error: no stock', 1],
    ])
    expect(items).toHaveLength(4)
    const stock = { where: 'message', id: eventId({ source: 'test', key: 'k3' }), type: 'order.placed', attempts: 8 }
    expect(items).toContainEqual(expect.objectContaining({ ...stock, reason: 'Error: no stock' }))
    expect(items).toContainEqual(expect.objectContaining({ where: 'row', id: id4 }))
    expect(seen.at(-1)).toBe(4)
    const untouched = { deadLetters: { visible: 3, invisible: 0 }, queue: { visible: 0 } }
    expect(world.depths()).toMatchObject(untouched)
    expect((await listDeadLetters(world.system, { signal: AbortSignal.abort() })).items).toEqual([])
    expect(world.depths(), 'aborted').toMatchObject(untouched)
  })
})

describe('resolveIds', () => {
  /** Two keys whose ids begin with the same six characters. */
  function findTwins(): readonly [string, string] {
    const seen = new Map<string, string>()
    for (let n = 0; ; n += 1) {
      const beginning = idOf(`k${n}`).slice(0, 6)
      const other = seen.get(beginning)
      if (other !== undefined) return [other, `k${n}`]
      seen.set(beginning, `k${n}`)
    }
  }
  const idOf = (key: string) => eventId({ source: 'shop', key })

  it('expands id prefixes of dead and pending events, and rejects an ambiguous prefix', async () => {
    const twins = findTwins()
    const [one, other] = twins.map(idOf) as [string, string]
    await world.putRow(deadAs(unorderedRow(twins[0]), 'no'))
    await world.putRow(unorderedRow('waits'))
    const resolve = (...ids: readonly string[]) => resolveIds(world.system, ids)
    expect(await resolve(one.slice(0, 6), idOf('waits').slice(0, 9))).toEqual([one, idOf('waits')])
    await world.putRow(deadAs(unorderedRow(twins[1]), 'no'))
    await expect(resolve(one.slice(0, 6))).rejects.toThrow(/2 events have an id that starts with .*more characters/)
    expect(await resolve(one.slice(0, 20), other.slice(0, 20))).toEqual([one, other])
    await expect(resolve('ffffffffff')).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    // Complete ids, and ids from external producers, are returned unchanged.
    expect(await resolve('f'.repeat(64), 'foreign-id/1')).toEqual(['f'.repeat(64), 'foreign-id/1'])
  })
})
