import { describe, expect, it } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../src/base/backoff.ts'
import type { Claim } from '../../../src/ledger/claim/decide-claim.ts'
import type { LedgerStore, LedgerWrite } from '../../../src/ledger/format/ledger-row.ts'
import { createClaims } from '../../../src/ledger/ledger.ts'
import { testClock } from '../../support/clock.ts'
import { proves } from '../../support/project/cases.ts'
import { createLedgerRows } from '../../support/services/ledger-rows.ts'

const key = { id: 'e1', name: 'shop/reserve' }
const WAIT = { due: 0, reason: 'busy' }

const setup = () => {
  const clock = testClock()
  const rows = createLedgerRows(clock)
  const request = (fields = {}) => ({
    ...key,
    round: 1,
    lease: clock.now() + 60_000,
    alone: false,
    maxAttempts: 8,
    backoff: DEFAULT_BACKOFF,
    ...fields,
  })
  return { clock, rows, request, claims: createClaims({ store: rows, clock, keepSeconds: 86_400 }) }
}

/** Wraps the store to call `disturb` before each write, which simulates another process changing the row. */
const disturbed = (store: LedgerStore, disturb: (write: number) => void): LedgerStore & { readonly writes: number } => {
  let writes = 0
  return {
    get writes() {
      return writes
    },
    read: store.read,
    write: (write) => {
      disturb(++writes)
      return store.write(write)
    },
  }
}

describe('claiming an event in the ledger', () => {
  it.for([0, 2])(
    'uses no attempt if a claim in isolation arrives after its release, and %i more timeouts',
    async (more) => {
      const { clock, rows, request, claims: crashed } = setup()
      await crashed.claim(request())
      clock.advance(61_000)
      const delayed: LedgerWrite[] = []
      const write: LedgerStore['write'] = async (change) => {
        if (change.set.status !== 'alone' || delayed.length > more) return rows.write(change)
        delayed.push(change)
        return { status: 'failed', reason: 'TimeoutError', retryable: false }
      }
      const claims = createClaims({ store: { ...rows, write }, clock, keepSeconds: 86_400 })
      const { claim } = (await claims.claim(request({ alone: true }))) as { claim: Claim }
      for (let n = 0; n < more; n++) expect(await claims.release(claim, WAIT)).toMatchObject({ status: 'unavailable' })
      await claims.release(claim, WAIT)
      for (const change of delayed) await rows.write(change)

      clock.advance(61_000)
      const next = await crashed.claim(request({ alone: true, maxAttempts: 1 }))
      expect(next).toMatchObject({ status: 'claimed', claim: { attempts: 0 } })
    },
  )

  it('keeps its claim if a takeover of its earlier try arrives a second time', async () => {
    const { clock, rows, request } = setup()
    const over = (write: LedgerStore['write']) =>
      createClaims({ store: { ...rows, write }, clock, keepSeconds: 86_400 })
    const sent: LedgerWrite[] = []
    const other = over((change) => {
      sent.push(change)
      return rows.write(change)
    })
    // The first try is applied. Before the SDK repeats it, another process takes over, and releases the row.
    const frozen = over(async (change) => {
      if (change.expect !== undefined) return rows.write(change)
      await rows.write(change)
      clock.advance(61_000)
      const { claim } = (await other.claim(request({ alone: true }))) as { claim: Claim }
      await other.release(claim, WAIT)
      return rows.write(change)
    })
    const { claim } = (await frozen.claim(request())) as { claim: Claim }

    const takeover = sent.find(({ set }) => set.status === 'alone') as LedgerWrite
    expect(await rows.write(takeover)).toMatchObject({ status: 'refused' })
    expect(await frozen.complete(claim)).toEqual({ status: 'written' })
  })

  it('backs off for a second after five conflicts with other processes', async () => {
    const { clock, rows, request, claims } = setup()
    await claims.claim(request())
    const store = disturbed(rows, (n) => {
      const row = rows.table.get(key.id, key.name)
      rows.table.put({ ...row, status: { S: 'failed' }, token: { S: `other-${n}` } })
    })
    const outcome = await createClaims({ store, clock, keepSeconds: 1 }).claim(request())
    expect(outcome).toEqual({ status: 'deferred', until: clock.now() + 1000 })
    expect(store.writes).toBe(5)
    expect(rows.row(key)).toMatchObject({ status: 'failed', token: 'other-5' })
  })

  it('blames the event for an expired lease only if the event was running alone in its process', async () => {
    const { clock, request, claims } = setup()
    expect(await claims.claim(request())).not.toHaveProperty('takenOver')
    clock.advance(60_000)
    expect(await claims.claim(request({ alone: true }))).toMatchObject({ status: 'claimed', takenOver: 'lapsed' })
    clock.advance(60_000 + 5000)
    expect(await claims.claim(request({ alone: true }))).toMatchObject({ status: 'claimed', takenOver: 'crashed' })
  })

  it("succeeds even if DynamoDB's response was lost", proves('claim-answer-lost'), async () => {
    const { rows, request, claims } = setup()
    rows.faults.push('lost-answer', 'lost-answer')
    expect(await claims.claim(request())).toMatchObject({ status: 'claimed' })
  })
})

describe("writing a handler's result to the ledger", () => {
  const claimed = async () => {
    const parts = setup()
    const outcome = await parts.claims.claim(parts.request())
    if (outcome.status !== 'claimed') throw new Error(`not claimed but ${outcome.status}`)
    return { ...parts, claim: outcome.claim }
  }

  it('is attempted up to five times with exponential backoff when throttled', async () => {
    const { clock, rows, claims, claim } = await claimed()
    rows.faults.push('throttle', 'throttle', 'throttle', 'throttle')
    expect(await claims.complete(claim)).toEqual({ status: 'written' })
    expect(clock.sleeps).toEqual([12.5, 25, 50, 100])

    const { rows: others, claims: their, claim: theirs } = await claimed()
    others.faults.push(...(Array(5).fill('throttle') as 'throttle'[]))
    expect(await their.release(theirs, WAIT)).toEqual({ status: 'unavailable', reason: 'ThrottlingError' })
    expect(others.faults).toEqual([])
    expect(others.row(key)).toMatchObject({ status: 'running' })
  })

  it('returns "unavailable" without retrying if the request times out', async () => {
    const { clock, rows, claims, claim } = await claimed()
    rows.faults.push('outage')
    expect(await claims.complete(claim)).toEqual({ status: 'unavailable', reason: 'TimeoutError' })
    expect(clock.sleeps).toEqual([])
    expect(rows.row(key)).toMatchObject({ status: 'running' })
  })

  it("succeeds even if DynamoDB's first response was lost", async () => {
    const ends: ((claims: ReturnType<typeof createClaims>, claim: Claim) => Promise<unknown>)[] = [
      (claims, claim) => claims.complete(claim),
      (claims, claim) => claims.release(claim, WAIT),
      (claims, claim) => claims.fail(claim, { attempts: 1, due: 0, reason: 'no stock' }),
    ]
    for (const end of ends) {
      const { rows, claims, claim } = await claimed()
      rows.faults.push('lost-answer')
      expect(await end(claims, claim)).toEqual({ status: 'written' })
    }
  })
})
