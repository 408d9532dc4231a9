import { beforeEach, describe, expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import { createHeartbeatStore, type HeartbeatStore } from '../../../src/relay/sweep/dynamo-heartbeats.ts'
import { HEARTBEAT_PK } from '../../../src/table/heartbeat.ts'
import { type RowImage, storedIdOf } from '../../../src/table/read-row.ts'
import type { RowStore } from '../../../src/table/row-store.ts'
import { deadRow, keyOfRow, orderedRow, relayedRow, sk, unorderedRow } from '../../support/outbox-rows.ts'
import { describeOnBoth, type OpenTable } from '../../support/services/both-dynamos.ts'

/** Tests the outbox table operations that the relay and the sweeper rely on. */
describeOnBoth("the relay's access layer for the outbox table", 'outboxTable', (open) => {
  const signal = new AbortController().signal
  const G = 'G#shop/g'
  let { put, get }: OpenTable = {} as OpenTable
  let store: RowStore & HeartbeatStore

  beforeEach(async () => {
    const table = await open()
    ;({ put, get } = table)
    store = {
      ...createDynamoRowStore({ ...table, clock: systemClock }),
      ...createHeartbeatStore(table.client, table.tableName),
    }
  })

  const guardOf = (image: RowImage, redrives?: number) => ({
    ...keyOfRow(image),
    shard: image['shard']?.S ?? '',
    storedId: storedIdOf(image),
    ...(redrives === undefined ? {} : { redrives }),
  })
  const markOf = (image: RowImage, redrives = 0) => ({
    ...guardOf(image),
    redrives,
    redrivesStored: redrives > 0 || image['redrives']?.N === '0',
    expires: 1_800_000_000,
  })

  describe('conditional updates', () => {
    const changes = {
      markRelayed: async (image: RowImage) => (await store.markRelayed([markOf(image)], signal))[0],
      addProgress: (image: RowImage) => store.addProgress(guardOf(image, 0), { accepted: ['one'] }, signal),
      fire: async (image: RowImage) => (await store.fire([guardOf(image)], 7, signal))[0],
      schedule: (image: RowImage) => store.schedule(guardOf(image, 0), 7, signal),
      deadLetter: (image: RowImage) =>
        store.deadLetter(guardOf(image, 0), { shard: 'd#3', reason: 'refused', at: 5, accepted: [] }, signal),
    }

    it.each(Object.entries(changes))(
      '`%s` returns `stale` and writes nothing if another event has replaced the row',
      async (_, change) => {
        const other = orderedRow('g', 1, { extra: { id: { S: 'other' } } })
        await put(other)
        expect(await change(orderedRow('g', 1))).toBe('stale')
        expect(await change(orderedRow('g', 1, { extra: { id: undefined } }))).toBe('stale')
        expect(await get(keyOfRow(other))).toEqual(other)
      },
    )

    it.each(Object.entries(changes))(
      '`%s` succeeds on a row with a missing or malformed event id',
      async (_, change) => {
        for (const id of [undefined, { S: '' }, { S: 'größe 7' }, { N: '7' }, { NULL: true }]) {
          const image = unorderedRow('a', { extra: { id, v: undefined } })
          await put(image)
          expect(await change(image)).toBe('written')
        }
      },
    )
  })

  describe('markRelayed', () => {
    it('removes the row from the GSI of pending rows, sets its TTL, and changes nothing else', async () => {
      const image = unorderedRow('a', { accepted: ['q'] })
      await put(image)
      expect(await store.markRelayed([markOf(image)], signal)).toEqual(['written'])
      const { shard: _, ...rest } = image
      expect(await get(keyOfRow(image))).toEqual({ ...rest, expires: { N: '1800000000' } })
    })

    it('returns `stale` for each row that was changed or deleted after being read', async () => {
      const images = [
        unorderedRow('pending'),
        unorderedRow('missing'),
        unorderedRow('relayed'),
        unorderedRow('dead'),
        unorderedRow('redriven', { redrives: 1 }),
        unorderedRow('again', { redrives: 2 }),
        unorderedRow('zero', { redrives: 0 }),
      ]
      const [pending = {}, , relayed = {}, dead = {}, redriven = {}, again = {}, zero = {}] = images
      for (const image of [pending, relayedRow(relayed), deadRow(dead), redriven, again, zero]) await put(image)
      const marks = images.map((image) => markOf(image, image === again ? 2 : 0))
      expect(await store.markRelayed(marks, signal)).toEqual([
        'written',
        'stale',
        'stale',
        'stale',
        'stale',
        'written',
        'written',
      ])
      expect((await get(keyOfRow(redriven)))?.['expires']).toBeUndefined()
      expect((await get(keyOfRow(dead)))?.['shard']).toEqual({ S: 'd#0' })
    })

    it('marks 25 rows in one call', async () => {
      const images = Array.from({ length: 25 }, (_, n) => unorderedRow(`k${n}`))
      for (const image of images) await put(image)
      expect(
        await store.markRelayed(
          images.map((image) => markOf(image)),
          signal,
        ),
      ).toEqual(Array(25).fill('written'))
    })

    it('throws if one call lists the same row twice', async () => {
      const image = unorderedRow('a')
      await put(image)
      await expect(store.markRelayed([markOf(image), markOf(image)], signal)).rejects.toThrow()
    })
  })

  describe('addProgress', () => {
    it('records which destinations have accepted the event of a pending row', async () => {
      const image = unorderedRow('a')
      await put(image)
      expect(await store.addProgress(guardOf(image, 0), { accepted: ['one'] }, signal)).toBe('written')
      expect(await store.addProgress(guardOf(image, 0), { accepted: ['two', 'one'] }, signal)).toBe('written')
      expect([...((await get(keyOfRow(image)))?.['accepted']?.SS ?? [])].sort()).toEqual(['one', 'two'])
      expect(await store.addProgress(guardOf(image, 1), { accepted: ['three'] }, signal)).toBe('stale')
      await store.markRelayed([markOf(image)], signal)
      expect(await store.addProgress(guardOf(image, 0), { accepted: ['four'] }, signal)).toBe('stale')
    })

    it('does not recreate a row that has been deleted', async () => {
      const image = unorderedRow('a')
      expect(await store.addProgress(guardOf(image, 0), { accepted: ['one'] }, signal)).toBe('stale')
      expect(await get(keyOfRow(image))).toBeUndefined()
    })
  })

  describe('dead-lettering a row', () => {
    const burial = { shard: 'd#3', reason: 'refused', at: 5, accepted: [] }

    it('stores the failure reason, removes the TTL, and keeps the other attributes', async () => {
      const image = unorderedRow('a', { accepted: ['q'], extra: { expires: { N: '1' } } })
      await put(image)
      expect(await store.deadLetter(guardOf(image, 0), burial, signal)).toBe('written')
      const { expires: _, ...rest } = image
      expect(await get(keyOfRow(image))).toEqual({ ...rest, shard: { S: 'd#3' }, failure: { S: 'refused' } })
    })

    it('adds the destinations that have accepted the event to those already stored in the row', async () => {
      const [fresh, known] = [unorderedRow('a'), unorderedRow('b', { accepted: ['q'] })]
      for (const image of [fresh, known]) {
        await put(image)
        await store.deadLetter(guardOf(image, 0), { ...burial, accepted: ['one', 'two'] }, signal)
      }
      expect((await get(keyOfRow(fresh)))?.['accepted']?.SS?.toSorted()).toEqual(['one', 'two'])
      expect((await get(keyOfRow(known)))?.['accepted']?.SS?.toSorted()).toEqual(['one', 'q', 'two'])
    })

    it('fills in missing `due` and `created` timestamps, so that the row appears in the GSI', async () => {
      const image = unorderedRow('a', { extra: { due: undefined, created: undefined } })
      await put(image)
      await store.deadLetter(guardOf(image), burial, signal)
      expect(await get(keyOfRow(image))).toMatchObject({ due: { N: '5' }, created: { N: '5' } })
      expect(await store.countShard('d#3', signal)).toBe(1)
    })

    it('returns `stale` if the row is no longer pending or has been redriven', async () => {
      const dead = unorderedRow('dead')
      const redriven = unorderedRow('redriven', { redrives: 1 })
      await put(deadRow(dead))
      await put(redriven)
      expect(await store.deadLetter(guardOf(dead, 0), burial, signal)).toBe('stale')
      expect(await store.deadLetter(guardOf(redriven, 0), burial, signal)).toBe('stale')
      expect((await get(keyOfRow(redriven)))?.['failure']).toBeUndefined()
    })

    it("returns `stale` if `forget` has erased the row's payload", async () => {
      const image = unorderedRow('a', { extra: { body: undefined, forgotten: { N: '1' } } })
      await put(image)
      expect(await store.deadLetter({ ...guardOf(image), hasData: true }, burial, signal)).toBe('stale')
    })

    it('works on a row whose `redrives` attribute is malformed', async () => {
      const image = unorderedRow('a', { extra: { redrives: { S: 'x' } } })
      await put(image)
      expect(await store.deadLetter(guardOf(image), burial, signal)).toBe('written')
    })
  })

  it('restores a row that global table replication has overwritten, and ignores a second restore', async () => {
    const replaced = { id: 'a', key: { pk: 'K#shop/a', sk: '-' }, image: orderedRow('g', 1, { accepted: ['q'] }) }
    expect(await store.restore(replaced, 5, signal)).toBe('written')
    expect(await store.restore(replaced, 6, signal)).toBe('stale')
    expect(await get(replaced.key)).toMatchObject({
      body: replaced.image['body'],
      accepted: { SS: ['q'] },
      due: { N: '120005' },
    })
  })

  describe('a timer with a group', () => {
    const place = { pk: G, sk: sk(8) }
    const setTimer = async () => {
      const image = { ...unorderedRow('a'), shard: { S: 't#1' }, group: { S: 'g' } }
      await put(image)
      const timer = { ...guardOf(image), due: 0, image }
      return {
        timer,
        joining: { source: 'shop', group: 'g', timers: [timer], next: 8, highest: 7, others: [20], at: 5 },
      }
    }

    it('moves to the end of its group once, and leaves a key row', async () => {
      const { timer, joining } = await setTimer()
      expect(await store.join(joining, signal)).toBe('written')
      expect(await get(place)).toMatchObject({ id: { S: timer.storedId }, prev: { N: '7' }, due: { N: '120005' } })
      expect(await store.readGroupEnd(G, signal)).toEqual({ highest: 8, awaitsWorkers: false })
      const keyRow = await get(timer)
      expect([keyRow?.['sequence'], keyRow?.['body'], keyRow?.['shard']]).toEqual([{ N: '8' }, undefined, undefined])
      expect(await store.join({ ...joining, next: 9 }, signal)).toEqual(['ConditionalCheckFailed', 'None', 'None'])
    })

    it.each([
      [8, ['None', 'ConditionalCheckFailed', 'None']],
      [20, ['None', 'None', 'ConditionalCheckFailed']],
    ])('stays scheduled if a producer has taken the number %i', async (sequence, codes) => {
      const { timer, joining } = await setTimer()
      await put(orderedRow('g', sequence))
      expect(await store.join(joining, signal)).toEqual(codes)
      expect(await get(timer)).toEqual(timer.image)
    })

    it('is restored over its own key row if replication overwrites it', async () => {
      const { timer, joining } = await setTimer()
      await store.join(joining, signal)
      const replaced = { id: timer.storedId ?? '', key: keyOfRow(timer.image), image: (await get(place)) ?? {} }
      expect(await store.restore({ ...replaced, id: 'another' }, 5, signal)).toBe('stale')
      expect(await store.restore(replaced, 5, signal)).toBe('written')
      expect(await store.restore(replaced, 6, signal)).toBe('stale')
      const row = await get(timer)
      expect([row?.['body'], row?.['sequence'], row?.['expires']]).toEqual([
        replaced.image['body'],
        undefined,
        undefined,
      ])
    })
  })

  describe('scheduling a row', () => {
    it('with `ifDue`, keeps a due time that another process has changed', async () => {
      const image = unorderedRow('a', { due: 1 })
      const row = { ...keyOfRow(image), shard: image['shard']?.S ?? '' }
      await put(image)
      expect(await store.schedule(row, 2, signal, 1)).toBe('written')
      expect(await store.schedule(row, 3, signal, 1)).toBe('stale')
      expect((await store.readIndex({ shard: row.shard, limit: 10 }, signal)).entries).toMatchObject([{ due: 2 }])
    })

    it('sets its due time only while the row is pending', async () => {
      const image = unorderedRow('a', { extra: { due: undefined } })
      const row = { ...keyOfRow(image), shard: image['shard']?.S ?? '' }
      await put(image)
      expect((await store.readIndex({ shard: row.shard, limit: 10 }, signal)).entries).toEqual([])
      expect(await store.schedule(row, 77, signal)).toBe('written')
      expect(await store.schedule(row, 78, signal)).toBe('written')
      expect((await store.readIndex({ shard: row.shard, limit: 10 }, signal)).entries).toMatchObject([{ due: 78 }])
      const relayed = unorderedRow('b', { extra: { due: undefined } })
      await put(relayedRow(relayed))
      expect(await store.schedule({ ...keyOfRow(relayed), shard: relayed['shard']?.S ?? '' }, 77, signal)).toBe('stale')
    })
  })

  describe('read methods', () => {
    it('`readRows` returns the requested rows and omits missing ones', async () => {
      const images = [unorderedRow('a'), relayedRow(unorderedRow('b'))]
      for (const image of images) await put(image)
      const found = await store.readRows([...images, unorderedRow('c')].map(keyOfRow), signal)
      expect(found).toHaveLength(2)
      expect(found).toEqual(expect.arrayContaining(images))
    })

    it("`readGroup` returns a group's rows in ascending or descending order, within the given range and limit", async () => {
      for (const n of [1, 2, 3, 10, 11]) await put(orderedRow('g', n))
      await put(orderedRow('other', 4))
      const numbers = async (range: object) => {
        const { images, more } = await store.readGroup({ pk: G, limit: 100, ...range }, signal)
        return [images.map((image) => Number(image['sk']?.S)), more]
      }
      expect(await numbers({})).toEqual([[1, 2, 3, 10, 11], false])
      expect(await numbers({ descending: true })).toEqual([[11, 10, 3, 2, 1], false])
      expect(await numbers({ from: sk(2), limit: 2 })).toEqual([[2, 3], true])
      expect(await numbers({ to: sk(10), descending: true, limit: 2 })).toEqual([[10, 3], true])
      expect(await numbers({ from: sk(2), to: sk(3) })).toEqual([[2, 3], false])
    })

    it('`readGroup` with the `bare` option shows which rows are pending', async () => {
      await put(orderedRow('g', 1))
      await put(relayedRow(orderedRow('g', 2)))
      const { images } = await store.readGroup({ pk: G, limit: 5, bare: true }, signal)
      expect(images.map((image) => image['shard'] !== undefined)).toEqual([true, false])
    })

    it("`readBefore` reports whether the group's previous row exists", async () => {
      await put(orderedRow('g', 2))
      await put(relayedRow(orderedRow('g', 1)))
      expect(await store.readBefore({ pk: G, before: sk(1), sk: sk(2) }, signal)).toBe('present')
      expect(await store.readBefore({ pk: G, before: sk(2), sk: sk(3) }, signal)).toBe('present')
      expect(await store.readBefore({ pk: G, before: sk(7), sk: sk(8) }, signal)).toBe('absent')
    })
  })

  describe('the GSI query `readIndex`', () => {
    it('paginates through the pending rows of a shard, ordered by due time', async () => {
      for (const n of [5, 3, 4, 1, 2]) await put(unorderedRow(`k${n}`, { due: n, shard: 'p#09' }))
      await put(relayedRow(unorderedRow('k6', { due: 6, shard: 'p#09' })))
      await put(unorderedRow('k7', { due: 1, shard: 'p#10' }))
      const first = await store.readIndex({ shard: 'p#09', limit: 3 }, signal)
      expect(first.entries.map(({ due }) => due)).toEqual([1, 2, 3])
      expect(first.entries[0]).toEqual({
        pk: 'K#shop/k1',
        sk: '-',
        due: 1,
        type: 'order.placed',
        created: expect.any(Number),
      })
      expect(first.more).toBe(true)
      const after = first.entries.at(-1)
      if (after === undefined) throw new Error('no entry')
      const second = await store.readIndex({ shard: 'p#09', limit: 3, after }, signal)
      expect(second).toMatchObject({ entries: [{ due: 4 }, { due: 5 }], more: false })
    })

    it('returns the newest rows up to a time with `until` and `descending`', async () => {
      for (const n of [5, 3, 4, 1, 2]) await put(unorderedRow(`k${n}`, { due: n, shard: 'p#09' }))
      const { entries } = await store.readIndex({ shard: 'p#09', limit: 2, until: 4, descending: true }, signal)
      expect(entries.map(({ due }) => due)).toEqual([4, 3])
    })

    it('returns rows in descending order of due time with the `latestBeyond` option', async () => {
      for (const n of [5, 3, 4, 1, 2]) await put(unorderedRow(`k${n}`, { due: n, shard: 'p#09' }))
      const { entries } = await store.readIndex({ shard: 'p#09', limit: 2, latestBeyond: 2 }, signal)
      expect(entries.map(({ due }) => due)).toEqual([5, 4])
    })
  })

  describe("the sweeper's heartbeat item", () => {
    it('keeps the stored value of a field that a later write omits', async () => {
      expect(await store.readHeartbeat('eu-west-1', signal)).toBeUndefined()
      const first = { at: 1, pending: 2, oldestPendingMs: 3, dead: 4, deadCountedAt: 1 }
      await store.writeHeartbeat('eu-west-1', first, signal)
      expect(await store.readHeartbeat('eu-west-1', signal)).toEqual(first)
      await store.writeHeartbeat('eu-west-1', { at: 5, pending: 0, oldestPendingMs: 0 }, signal)
      expect(await store.readHeartbeat('eu-west-1', signal)).toEqual({
        ...first,
        at: 5,
        pending: 0,
        oldestPendingMs: 0,
      })
      expect(await store.readHeartbeat('us-east-1', signal)).toBeUndefined()
      const row = await get({ pk: HEARTBEAT_PK, sk: 'eu-west-1' })
      expect(row?.['shard'] ?? row?.['expires']).toBeUndefined()
    })
  })

  it('throws from a read if the AbortSignal is already aborted', async () => {
    const controller = new AbortController()
    controller.abort()
    await expect(store.readRows([keyOfRow(unorderedRow('a'))], controller.signal)).rejects.toThrow()
  })
})
