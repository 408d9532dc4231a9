import { describe, expect, it } from 'vitest'
import { hashedId } from '../../../src/event/hashed-id.ts'
import { writeTombstone } from '../../../src/ledger/operations/change-ledger-entry.ts'
import { forget, pause, redrive } from '../../../src/ops/index.ts'
import { type ClaimedEvent, type ClaimerOptions, createClaimer } from '../../../src/worker/index.ts'
import { asks, type Request, readsIndex, refused, unanswered, type WireFault } from '../../support/faults/wire.ts'
import { withoutManifests } from '../../support/services/ledger-rows.ts'
import { LEASE_MS, openWiredWorkers } from '../../support/setups/wired-workers.ts'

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

describe.each(Object.entries(ENDS))('%s() on an event from createClaimer', (_, end) => {
  it('returns false and changes nothing after the lease has expired', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    await kit.clock.advance(LEASE_MS)
    const before = kit.stored()
    expect(await kit.answered(end(one))).toEqual(false)
    expect(kit.stored()).toEqual(before)
  })

  it('returns false and changes nothing while the ledger is down', async () => {
    const kit = openLoop({ backoff: { firstSeconds: 100 } })
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    kit.wire.always(asks('BatchExecuteStatement', 'export/write'), refused())
    const before = kit.stored()
    expect(await kit.answered(end(one))).toBe(false)
    await kit.pass(100)
    expect(kit.stored()).toBe(before)
  })

  it('returns false and changes nothing after `forget` has erased the event', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    await forget(kit.system, { source: 'shop', key: 'a' }, { by: 'ann', undelivered: true })
    const before = kit.stored()
    expect(await kit.answered(end(one))).toEqual(false)
    expect(kit.stored()).toEqual(before)
  })
})

describe.each(['acknowledge', 'fail', 'release'] as const)('after %s() on an event from createClaimer,', (first) => {
  it.each(['acknowledge', 'fail', 'release'] as const)('a further call to %s() has no effect', async (second) => {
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

describe('a custom polling loop with createClaimer', () => {
  it.each([
    ['acknowledge', 'handled'],
    ['fail', 'failed'],
  ] as const)('can retry %s() after a ledger outage', async (name, metric) => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    const end = kit.wire.always(asks('BatchExecuteStatement', 'export/write'), refused())
    expect(await kit.answered(ENDS[name](one))).toEqual(false)
    expect(kit.counts.get(metric)).toEqual(undefined)
    end()
    expect(await kit.answered(ENDS[name](one))).toEqual(true)
    expect(kit.counts.get(metric)).toEqual(1)
  })

  it('claims an event with a legacy id only once it may read the row of that id', async () => {
    const kit = openLoop()
    await kit.write({ key: 'a', data: 'a' })
    const id = hashedId('shop', 'a')
    const body = JSON.stringify({ ...JSON.parse(kit.row('a')?.['body']?.S ?? ''), id, life: String(kit.clock.now()) })
    kit.rows.put({ ...kit.row('a'), id: { S: id }, body: { S: body } })
    const allow = kit.wire.always(asks('BatchGetItem', id, 'export/write'), refused('AccessDeniedException'))
    expect(await kit.claim()).toEqual([])
    allow()
    expect((await kit.claimOne()).event).toMatchObject({ id, life: expect.any(Number) })
  })

  it.each([
    ['does not claim a redriven event that `forget` has erased', undefined],
    ['does not claim a redriven event if IAM denies the check for erased events', 'AccessDeniedException'],
    ['does not claim a redriven event if the check for erased events gets a server error', 'InternalServerError'],
  ])('%s', async (_, error) => {
    const kit = openLoop({ maxAttempts: 1 })
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    await kit.answered(one.fail('no'))
    await kit.claim()
    await redrive(kit.system, { by: 'ann', select: { all: true } })
    const ledger = { client: kit.system.dynamo, tableName: kit.ledger.tableName, clock: kit.clock }
    await writeTombstone(ledger, one.event.id, kit.clock.now(), true)
    if (error !== undefined) kit.wire.always(asks('BatchGetItem', '! forgotten'), refused(error))
    expect(await kit.claim()).toEqual([])
    expect(kit.isDead('a')).toBe(error === undefined)
  })

  it('marks the outbox row as relayed before `acknowledge` resolves', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    expect(await kit.answered(one.acknowledge().then(kit.waiting))).toBe(0)
  })

  it('does not claim an acknowledged event again, even if updating its outbox row fails', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'), inGroup('b'))
    const one = await kit.claimOne()
    const end = kit.wire.always(asks('BatchExecuteStatement', 'G#shop/g'), refused())
    expect(await kit.answered(one.acknowledge())).toBe(true)
    end()
    expect((await kit.claimOne()).event.data).toBe('b')
    await kit.until(() => kit.waiting() === 1, 1000)
  })

  it('keeps other processes from claiming an event by renewing the lease', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    const one = await kit.claimOne()
    for (const _ of [1, 2, 3]) {
      await kit.clock.advance(LEASE_MS - 1000)
      expect(await kit.start()()).toEqual([])
      expect(await kit.answered(one.renew())).toEqual(true)
    }
    expect(await kit.answered(one.acknowledge())).toBe(true)
  })

  it("finishes its current events before claiming a crashed process's event", async () => {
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

  it('claims at most `limit` events per call', async () => {
    const kit = openLoop()
    await kit.write(...['a', 'b', 'c'].flatMap((name) => [inGroup(name, name), { data: name }]))
    expect([(await kit.claim(4)).length, (await kit.claim(4)).length]).toEqual([4, 2])
  })

  it('gets the events claimed so far even if IAM denies the next read', async () => {
    const kit = openLoop()
    await kit.write({ data: 'a' }, { data: 'b' })
    let reads = 0
    const isLaterRead = (request: Request) => asks('BatchGetItem', 'K#shop/')(request) && reads++ > 0
    kit.wire.always(isLaterRead, refused('AccessDeniedException'))
    await kit.claimOne()
  })

  it('gets a partial batch if a read fails after the first event was claimed', async () => {
    const kit = openLoop()
    await kit.write({ data: 'a' }, { data: 'b' })
    let reads = 0
    kit.wire.always((request) => asks('BatchGetItem', 'K#shop/')(request) && reads++ > 0, refused())
    await kit.claimOne()
    expect(await kit.claim()).toEqual([])
  })

  it('logs that both tables are missing, and gets the event once they exist', async () => {
    const kit = openLoop()
    await kit.write({ data: 'a' })
    const end = kit.wire.always(() => true, refused('ResourceNotFoundException'))
    expect(await kit.claim()).toEqual([])
    expect(JSON.stringify(kit.logs)).toContain('ResourceNotFoundException')
    end()
    await kit.pass(30_000)
    await kit.claimOne()
  })

  describe.each([
    ['the index', readsIndex],
    ['an ungrouped row', asks('BatchGetItem', 'K#shop/')],
    ['a group', asks('Query', 'G#shop/')],
  ])('that cannot read %s', (what, reads) => {
    const event = what === 'a group' ? inGroup('a') : { data: 'a' }
    const wrongSignature = (message: string) => () =>
      Promise.reject(Object.assign(new Error(message), { name: 'InvalidSignatureException' }))

    it.each<[string, WireFault]>([
      ['throttling', refused('ThrottlingException')],
      ['a server error', refused()],
      ['an expired token', refused('ExpiredTokenException')],
      ['an expired signature', wrongSignature('Signature expired: 20260101T110000Z is now earlier than …')],
      ['an early signature', wrongSignature('Signature not yet current: 20260101T110000Z is still later than …')],
      ['a dropped connection', unanswered],
      ['a request that hangs', () => new Promise(() => {})],
    ])('logs %s, and gets the event afterward', async (_, fault) => {
      const kit = openLoop()
      await kit.write(event)
      const end = kit.wire.always(reads, fault)
      expect([await kit.claim(), await kit.claim()]).toEqual([[], []])
      expect(kit.logs.map(({ message }) => message)).toContain('events could not be read')
      end()
      await kit.pass(5000)
      await kit.claimOne()
    })

    it.each([
      'ResourceNotFoundException',
      'AccessDeniedException',
      'UnrecognizedClientException',
      'InvalidSignatureException',
      'ValidationException',
    ])('throws %s', async (name) => {
      const kit = openLoop()
      await kit.write(event)
      kit.wire.always(reads, refused(name))
      await expect(kit.claim()).rejects.toMatchObject({ name })
    })
  })

  it.each([
    ['fails', refused()],
    ['loses its response', unanswered],
  ])("does not skip a group's first event if the claim request %s", async (_, fault) => {
    const kit = openLoop()
    await kit.write(inGroup('a'), inGroup('b'))
    kit.wire.once(asks('BatchExecuteStatement', 'export/write'), fault)
    expect(await kit.claim()).toEqual([])
    expect(await kit.claimOne()).toMatchObject({ event: { data: 'a' }, attempt: 1 })
  })

  it.each(['InternalServerError', 'AccessDeniedException'])(
    'stores no failure reason if the check for erased events gets %s',
    async (error) => {
      const kit = openLoop()
      await kit.write(inGroup('a'))
      kit.wire.always(asks('BatchGetItem', '! forgotten'), refused(error))
      expect(await kit.answered((await kit.claimOne()).fail('no stock'))).toBe(false)
      expect(kit.stored()).not.toContain('no stock')
      expect(await kit.claimOne()).toMatchObject({ attempt: 1 })
    },
  )

  it('blocks an event and its group for the configured backoff after `fail`', async () => {
    const kit = openLoop({ backoff: { firstSeconds: 20 } })
    await kit.write(inGroup('a'), inGroup('b'))
    for (const seconds of [20, 40]) {
      await kit.answered((await kit.claimOne()).fail('no'))
      await kit.clock.advance(seconds * 1000 - 1)
      expect(await kit.claim()).toEqual([])
      expect(await kit.start()()).toEqual([])
      await kit.clock.advance(1)
    }
    expect(await kit.claimOne()).toMatchObject({ event: { data: 'a' }, attempt: 3 })
  })

  it('claims a redriven dead letter with a fresh attempt count', async () => {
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

  it('retries dead-lettering an event on the next `claim` call if the first write failed', async () => {
    const kit = openLoop({ maxAttempts: 1 })
    await kit.write(inGroup('a'))
    await kit.answered((await kit.claimOne()).fail('no'))
    kit.wire.once(asks('UpdateItem', '"d#'), refused())
    expect(await kit.claim()).toEqual([])
    expect(kit.isDead('a')).toEqual(false)
    expect(await kit.claim()).toEqual([])
    expect(kit.isDead('a')).toEqual(true)
  })

  it('dead-letters an unparsable event without blocking its group', async () => {
    const kit = openLoop()
    await kit.write(inGroup('a'), inGroup('b'))
    kit.rows.put({ ...kit.row('a'), body: { S: 'not an event: "a"' } })
    expect((await kit.claimOne()).event.data).toEqual('b')
    expect(kit.isDead('a')).toEqual(true)
  })

  it.each([
    ['consumer', 'export'],
    ['handler', 'export/write'],
  ])('claims nothing while its %s is paused', async (_, name) => {
    const kit = openLoop()
    await kit.write(inGroup('a'))
    await pause(kit.system, { by: 'ann', name })
    expect(await kit.claim()).toEqual([])
  })
})
