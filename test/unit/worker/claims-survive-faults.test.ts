import { describe, expect, it } from 'vitest'
import { hashedId } from '../../../src/event/life.ts'
import { writeTombstone } from '../../../src/ledger/change-ledger-entry.ts'
import { forget, pause, redrive } from '../../../src/ops/index.ts'
import { type ClaimedEvent, type ClaimerOptions, createClaimer } from '../../../src/worker/index.ts'
import { withoutManifests } from '../../support/ledger-rows.ts'
import { asks, refused, unanswered } from '../../support/wire.ts'
import { LEASE_MS, openWiredWorkers } from '../../support/wired-workers.ts'

const inGroup = (data: string, group = 'g') => ({ group, key: data, data })
const ENDS = {
  acknowledge: (one: ClaimedEvent) => one.acknowledge(),
  fail: (one: ClaimedEvent) => one.fail('no'),
  release: (one: ClaimedEvent) => one.release(),
  renew: (one: ClaimedEvent) => one.renew(),
}

function openLoop(more: Partial<ClaimerOptions> = {}) {
  const kit = openWiredWorkers()
  const start = () => {
    const claimer = createClaimer({ ...kit.wired(), consumer: 'export', handler: 'write', ...more } as ClaimerOptions)
    return (limit = 10) => kit.answered(claimer.claim({ limit }))
  }
  const claim = start()
  const claimOne = async (): Promise<ClaimedEvent> => {
    const claimed = await claim()
    expect(claimed).toHaveLength(1)
    return claimed[0] as ClaimedEvent
  }
  return { ...kit, start, claim, claimOne, stored: () => JSON.stringify([kit.rows.items(), kit.entries.items()]) }
}

describe.each(Object.entries(ENDS))('`%s` returns false and changes nothing', (_, end) => {
  it('after the lease', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    await kit.clock.advance(LEASE_MS)
    const before = kit.stored()
    expect([await kit.answered(end(one)), kit.stored()]).toEqual([false, before])
  })

  it('while the ledger is down', async () => {
    const kit = openLoop({ backoff: { firstSeconds: 100 } })
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    kit.wire.always(asks('BatchExecuteStatement', 'export/write'), refused())
    const before = kit.stored()
    expect(await kit.answered(end(one))).toBe(false)
    await kit.pass(100)
    expect(kit.stored()).toBe(before)
  })

  it('after the event was forgotten', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    await forget(kit.system, { source: 'shop', key: 'a' }, { by: 'ann', undelivered: true })
    const before = kit.stored()
    expect([await kit.answered(end(one)), kit.stored()]).toEqual([false, before])
  })
})

describe.each(['acknowledge', 'fail', 'release'] as const)('after `%s`', (first) => {
  it.each(['acknowledge', 'fail', 'release'] as const)('`%s` changes, counts and logs nothing', async (second) => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    expect(await kit.answered(ENDS[first](one))).toBe(true)
    await kit.pass(100)
    const traces = () => [kit.stored(), [...kit.counts], [...kit.logs]]
    const before = traces()
    expect(await kit.answered(ENDS[second](one))).toBe(first === 'acknowledge' && second === first)
    expect(traces()).toEqual(before)
  })
})

describe('a loop of your own', () => {
  it.each([
    ['acknowledge', 'handled'],
    ['fail', 'failed'],
  ] as const)('can repeat `%s` after an outage, and counts it once', async (name, metric) => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    const end = kit.wire.always(asks('BatchExecuteStatement', 'export/write'), refused())
    expect([await kit.answered(ENDS[name](one)), kit.counts.get(metric)]).toEqual([false, undefined])
    end()
    expect([await kit.answered(ENDS[name](one)), kit.counts.get(metric)]).toEqual([true, 1])
  })

  it('gets an event with a hashed id, also if its role may not read ledger rows', async () => {
    const kit = openLoop()
    await kit.write({ key: 'a', data: 'a' })
    const id = hashedId('shop', 'a')
    const body = JSON.stringify({ ...JSON.parse(kit.row('a')?.['body']?.S ?? ''), id, life: String(kit.clock.now()) })
    kit.rows.put({ ...kit.row('a'), id: { S: id }, body: { S: body } })
    kit.wire.always(asks('BatchGetItem', 'export/write'), refused('AccessDeniedException'))
    expect((await kit.claimOne()).event).toMatchObject({ id, life: expect.any(Number) })
  })

  it.each([
    ['does not get it', undefined, 0],
    ['gets it if its role may not read that', 'AccessDeniedException', 1],
    ['does not get it while that cannot be read', 'InternalServerError', 0],
  ])('when a redriven event has a tombstone, %s', async (_, error, length) => {
    const kit = openLoop({ maxAttempts: 1 })
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    await kit.answered(one.fail('no'))
    await kit.claim()
    await redrive(kit.system, { by: 'ann', select: { all: true } })
    const ledger = { client: kit.system.dynamo, tableName: kit.ledger.tableName, clock: kit.clock }
    await writeTombstone(ledger, one.event.id, kit.clock.now(), true)
    if (error !== undefined) kit.wire.always(asks('BatchGetItem', '! forgotten'), refused(error))
    expect(await kit.claim()).toHaveLength(length)
    expect(kit.isDead('a')).toBe(error === undefined)
  })

  it('has marked the row when `acknowledge` returns', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    expect(await kit.answered(one.acknowledge().then(kit.waiting))).toBe(0)
  })

  it('does not get an event again whose row could not be marked', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'), inGroup('b'))
    const one = await kit.claimOne()
    const end = kit.wire.always(asks('BatchExecuteStatement', 'G#shop/g'), refused())
    expect(await kit.answered(one.acknowledge())).toBe(true)
    end()
    expect((await kit.claimOne()).event.data).toBe('b')
    await kit.until(() => kit.waiting() === 1, 1000)
  })

  it('keeps others away for as long as it renews', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    for (const _ of [1, 2, 3]) {
      await kit.clock.advance(LEASE_MS - 1000)
      expect([await kit.start()(), await kit.answered(one.renew())]).toEqual([[], true])
    }
    expect(await kit.answered(one.acknowledge())).toBe(true)
  })

  it('gets no suspect beside an event whose lease it has renewed', async () => {
    const kit = openLoop()
    await kit.write(inGroup('suspect'))
    await kit.start()()
    await kit.write(inGroup('long', 'h'))
    const one = await kit.claimOne()
    await kit.clock.advance(LEASE_MS - 1000)
    await kit.answered(one.renew())
    await kit.clock.advance(10_000)
    expect([await kit.claim(), await kit.claim()]).toEqual([[], []])
    await kit.answered(one.acknowledge())
    expect((await kit.claimOne()).event.data).toBe('suspect')
  })

  it('gets no more than its limit', async () => {
    const kit = openLoop()
    await kit.write(...['a', 'b', 'c'].flatMap((name) => [inGroup(name, name), { data: name }]))
    expect([(await kit.claim(4)).length, (await kit.claim(4)).length]).toEqual([4, 2])
  })

  it('gets the events that it has claimed before a read fails, and the error if there are none', async () => {
    const kit = openLoop()
    await kit.write({ data: 'a' }, { data: 'b' })
    let reads = 0
    kit.wire.always((request) => asks('BatchGetItem', 'K#shop/')(request) && reads++ > 0, refused())
    await kit.claimOne()
    await expect(kit.claim()).rejects.toMatchObject({ name: 'InternalServerError' })
  })

  it.each([
    ['is refused', refused()],
    ['loses its answer', unanswered],
  ])('gets nothing of a group whose first claim %s, and then its first event', async (_, trouble) => {
    const kit = openLoop()
    await kit.write(inGroup('a'), inGroup('b'))
    kit.wire.once(asks('BatchExecuteStatement', 'export/write'), trouble)
    expect(await kit.claim()).toEqual([])
    expect(await kit.claimOne()).toMatchObject({ event: { data: 'a' }, attempt: 1 })
  })

  it('stores its reason if its role may not read tombstones', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    kit.wire.always(asks('BatchGetItem', '! forgotten'), refused('AccessDeniedException'))
    expect(await kit.answered((await kit.claimOne()).fail('no stock'))).toBe(true)
    expect(withoutManifests(kit.entries.items())).toMatchObject([{ failure: { S: 'no stock' }, attempts: { N: '1' } }])
  })

  it('stores no reason, and uses no attempt, while the ledger does not say whether the event is forgotten', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    kit.wire.always(asks('BatchGetItem', '! forgotten'), refused())
    expect(await kit.answered((await kit.claimOne()).fail('no stock'))).toBe(false)
    expect(kit.stored()).not.toContain('no stock')
    expect(await kit.claimOne()).toMatchObject({ attempt: 1 })
  })

  it('waits for its own backoff, and the group waits too', async () => {
    const kit = openLoop({ backoff: { firstSeconds: 20 } })
    await kit.write(inGroup('a'), inGroup('b'))
    for (const seconds of [20, 40]) {
      await kit.answered((await kit.claimOne()).fail('no'))
      await kit.clock.advance(seconds * 1000 - 1)
      expect([await kit.claim(), await kit.start()()]).toEqual([[], []])
      await kit.clock.advance(1)
    }
    expect(await kit.claimOne()).toMatchObject({ event: { data: 'a' }, attempt: 3 })
  })

  it('gets a dead event again after a redrive, with new attempts', async () => {
    const kit = openLoop({ maxAttempts: 1 })
    await kit.write(inGroup('a'))
    await kit.answered((await kit.claimOne()).fail(`secret\n${'x'.repeat(2000)}`))
    await kit.claim()
    expect(withoutManifests(kit.entries.items())).toMatchObject([
      { status: { S: 'dead' }, failure: { S: expect.stringMatching(/^.{1,512}$/) } },
    ])
    expect(JSON.stringify(kit.logs)).not.toContain('secret')
    await redrive(kit.system, { by: 'ann', select: { all: true } })
    expect(await kit.claimOne()).toMatchObject({ event: { data: 'a' }, attempt: 1 })
  })

  it('makes a row dead at the next try, if that has failed', async () => {
    const kit = openLoop({ maxAttempts: 1 })
    await kit.write(inGroup('a'))
    await kit.answered((await kit.claimOne()).fail('no'))
    kit.wire.once(asks('UpdateItem', '"d#'), refused())
    expect([await kit.claim(), kit.isDead('a')]).toEqual([[], false])
    expect([await kit.claim(), kit.isDead('a')]).toEqual([[], true])
  })

  it('makes a row dead whose body cannot be read, and its group goes on', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'), inGroup('b'))
    kit.rows.put({ ...kit.row('a'), body: { S: 'not an event: "a"' } })
    expect([(await kit.claimOne()).event.data, kit.isDead('a')]).toEqual(['b', true])
  })

  it.each(['export', 'export/write'])('gets nothing while an operator has paused %s', async (name) => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    await pause(kit.system, { by: 'ann', name })
    expect(await kit.claim()).toEqual([])
  })
})
