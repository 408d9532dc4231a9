import { describe, expect, it } from 'vitest'
import type { Ledger } from '../../../src/ledger/ledger.ts'
import { type ClaimerOptions, createClaimer } from '../../../src/worker/claims.ts'
import { LEASE_MS, openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'

const claimerOf = (kit: WiredWorkers, more: Partial<ClaimerOptions> = {}) =>
  createClaimer({ ...kit.shared, consumer: 'export', handler: 'write', ...more } as ClaimerOptions)
const step = (sequence: number, group = 'g') => ({ group, sequence, data: sequence })
const states = ({ rows }: WiredWorkers) => rows.items().map(({ shard }) => shard?.S?.slice(0, 1))

describe('a custom polling loop with createClaimer', () => {
  it("claims a group's next event only after the previous one is acknowledged", async () => {
    const kit = openWiredWorkers()
    await kit.write(step(1), step(2), step(1, 'h'), { key: 'k', data: 'k' })
    const claimer = claimerOf(kit)
    const claimed = await kit.answered(claimer.claim())
    expect(claimed.map(({ event }) => event.data).sort()).toEqual([1, 1, 'k'])
    expect(await kit.answered(claimerOf(kit).claim())).toEqual([])
    const inG = claimed.find(({ event }) => event.group === 'g')
    expect(await kit.answered(inG?.acknowledge() ?? Promise.resolve(false))).toBe(true)
    expect(await kit.answered(claimer.claim())).toMatchObject([{ event: { data: 2 }, attempt: 1 }])
    expect(states(kit).filter((state) => state === undefined)).toHaveLength(1)
  })

  it('dead-letters an event after `maxAttempts` calls to `fail`', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const claimer = claimerOf(kit, { maxAttempts: 2 })
    const [first] = await kit.answered(claimer.claim())
    expect(await kit.answered(first?.fail('no such file') ?? Promise.resolve(false))).toBe(true)
    expect(await kit.answered(claimer.claim())).toEqual([])
    await kit.clock.advance(5000)
    const [second] = await kit.answered(claimer.claim())
    expect(second?.attempt).toBe(2)
    await kit.answered(second?.fail('no such file') ?? Promise.resolve(false))
    expect(await kit.answered(claimer.claim())).toEqual([])
    expect(kit.rows.items()).toMatchObject([{ failure: { S: 'export/write: no such file' } }])
    expect(states(kit)).toEqual(['d'])
  })

  it('releases an event without using up an attempt', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const claimer = claimerOf(kit)
    const [first] = await kit.answered(claimer.claim())
    expect(await kit.answered(first?.release() ?? Promise.resolve(false))).toBe(true)
    expect(await kit.answered(claimer.claim())).toMatchObject([{ attempt: 1 }])
  })

  it('can acknowledge an event only while the lease is valid', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a' }, { key: 'b' })
    const claimer = claimerOf(kit)
    const [one, other] = await kit.answered(claimer.claim())
    await kit.clock.advance(LEASE_MS - 1000)
    expect(await kit.answered(one?.renew() ?? Promise.resolve(false))).toBe(true)
    await kit.clock.advance(2000)
    expect(await kit.answered(other?.acknowledge() ?? Promise.resolve(true))).toBe(false)
    expect(await kit.answered(one?.acknowledge() ?? Promise.resolve(false))).toBe(true)
    // The event whose lease expired may have crashed its process, so it must be claimed in isolation.
    await kit.write({ key: 'c' })
    const seen: (string | undefined)[] = []
    for (let n = 0; n < 2; n += 1) {
      const claimed = await kit.answered(claimer.claim())
      expect(claimed).toHaveLength(1)
      expect(await kit.answered(claimer.claim())).toEqual([])
      seen.push(claimed[0]?.event.key)
      await kit.answered(claimed[0]?.acknowledge() ?? Promise.resolve(false))
    }
    expect(seen.sort()).toEqual([other?.event.key, 'c'])
  })

  it('claims an event again after it has let its own claim expire', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const claimer = claimerOf(kit)
    expect(await kit.answered(claimer.claim())).toHaveLength(1)

    await kit.clock.advance(LEASE_MS + 1000)
    const [again] = await kit.answered(claimer.claim())

    expect(again?.event.key).toBe('k')
    expect(await kit.answered(again?.acknowledge() ?? Promise.resolve(false))).toBe(true)
  })

  it('eventually retries an event from a crashed process, even under continuous load', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'suspect' })
    await kit.answered(claimerOf(kit).claim())
    await kit.clock.advance(LEASE_MS - 5000)
    await kit.write({ key: 'first' })
    const claimer = claimerOf(kit)
    let open = await kit.answered(claimer.claim())
    await kit.clock.advance(10_000)
    const seen: (string | undefined)[] = []
    for (let n = 0; n < 20; n += 1) {
      await kit.write({ key: `k${n}` }, { key: `l${n}` })
      const next = await kit.answered(claimer.claim({ limit: 2 }))
      // Acknowledge the previous events only after the next call to `claim`, so that the loop stays busy.
      for (const one of open) await kit.answered(one.acknowledge())
      seen.push(...next.map(({ event }) => event.key))
      open = next
    }
    expect(seen).toContain('suspect')
  })

  it("uses up no attempt if DynamoDB's response to its claim is lost", async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const { ledger } = kit
    const claim: Ledger['claim'] = async (request) => {
      const outcome = await ledger.claim(request)
      return outcome.status === 'claimed'
        ? { status: 'unavailable', reason: 'TimeoutError', claim: outcome.claim }
        : outcome
    }
    const unlucky = claimerOf(kit, { ledger: { ...ledger, claim } })
    for (let n = 0; n < 3; n += 1) {
      expect(await kit.answered(unlucky.claim())).toEqual([])
      await kit.clock.advance(2 * LEASE_MS)
    }
    expect(await kit.answered(claimerOf(kit).claim())).toMatchObject([{ attempt: 1 }])
  })

  it('claims nothing while its handler is paused', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    await kit.ledger.pauses?.extend('export/write', kit.clock.now() + 60_000, 'an-event')
    const claimer = claimerOf(kit)
    expect(await kit.answered(claimer.claim())).toEqual([])
    await kit.clock.advance(60_000)
    expect(await kit.answered(claimer.claim())).toHaveLength(1)
  })

  it('rejects invalid options', async () => {
    const kit = openWiredWorkers()
    expect(() => claimerOf(kit, { consumer: 'a/b' })).toThrow('consumer')
    expect(() => claimerOf(kit, { leaseSeconds: 0 })).toThrow('leaseSeconds')
    await expect(claimerOf(kit).claim({ limit: 0 })).rejects.toThrow('limit')
  })
})
