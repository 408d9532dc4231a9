import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { beforeAll, describe, expect, it } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../src/base/backoff.ts'
import type { Claim, ClaimRequest } from '../../../src/ledger/claim/decide-claim.ts'
import { toClosed } from '../../../src/ledger/claim/transitions.ts'
import { createLedger, fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import { type LedgerKey, NEVER_DUE } from '../../../src/ledger/format/ledger-row.ts'
import type { ClaimOutcome } from '../../../src/ledger/ledger.ts'
import { transact } from '../../../src/ledger/store/dynamo-transactions.ts'
import { testClock } from '../../support/clock.ts'
import { proves } from '../../support/project/cases.ts'
import { describeOnBoth, type OpenTable } from '../../support/services/both-dynamos.ts'

const KEEP_SECONDS = 30 * 86_400
const LEASE_MS = 60_000

describeOnBoth('the ledger', 'ledgerTable', (open) => {
  let table: OpenTable
  let events = 0
  beforeAll(async () => {
    table = await open()
  })

  describe.each(['client', 'documentClient'])('created with the `%s` option', (kind) => {
    const setup = async () => {
      const clock = testClock()
      const { client, tableName, get, remove } = table
      // The ledger must ignore a document client's marshalling options when it reads and writes its own rows.
      const translate = {
        marshallOptions: { convertTopLevelContainer: true },
        unmarshallOptions: { wrapNumbers: true },
      }
      const choice = kind === 'client' ? { client } : { documentClient: DynamoDBDocumentClient.from(client, translate) }
      const tested = {
        ledger: createLedger({ ...choice, tableName, clock }),
        clock,
        read: async ({ id, name }: LedgerKey) => fromItem((await get({ pk: id, sk: name })) ?? {}),
        remove: ({ id, name }: LedgerKey) => remove({ pk: id, sk: name }),
      }
      const key = { id: `e${++events}`, name: 'shop/reserve' }
      const round = tested.clock.now() - 1000
      const request = (fields: Partial<ClaimRequest> = {}): ClaimRequest => ({
        ...key,
        round,
        lease: tested.clock.now() + LEASE_MS,
        alone: false,
        maxAttempts: 3,
        backoff: DEFAULT_BACKOFF,
        ...fields,
      })
      return { ...tested, key, round, request, claimed: async () => claimOf(await tested.ledger.claim(request())) }
    }

    it('lets only one of several concurrent callers claim an event', proves('duplicate-while-running'), async () => {
      const { ledger, request, clock, key, read } = await setup()
      const outcomes = await Promise.all(Array.from({ length: 8 }, () => ledger.claim(request())))
      expect(outcomes.filter(({ status }) => status === 'claimed')).toHaveLength(1)
      const until = clock.now() + LEASE_MS
      expect(outcomes.filter(({ status }) => status !== 'claimed')).toEqual(
        Array(7).fill({ status: 'deferred', until }),
      )
      expect(await read(key)).toMatchObject({ status: 'running', attempts: 0, lease: until })
    })

    it('lets only one concurrent caller claim an event whose unused claim was withdrawn', async () => {
      const { ledger, request, claimed } = await setup()
      const early = await claimed()
      const withdraw = () => ledger.withdraw(early)
      expect(await withdraw()).toMatchObject({ status: 'written' })
      expect(await ledger.complete(early)).toMatchObject({ status: 'stale' })
      const outcomes = await Promise.all(Array.from({ length: 4 }, () => ledger.claim(request())))
      expect(outcomes.filter(({ status }) => status === 'claimed')).toMatchObject([{ claim: { attempts: 0, runs: 1 } }])
      expect(await withdraw()).toMatchObject({ status: 'stale' })
    })

    it('treats an event as never received after its unused claim is withdrawn', async () => {
      const { ledger, claimed, clock, key } = await setup()
      const discardMissing = () => transact({ ...table, clock }, toClosed(key, { as: 'discarded', now: clock.now() }))
      const early = await claimed()
      expect(await discardMissing()).toBe(false)
      await ledger.withdraw(early)
      expect([await discardMissing(), await discardMissing()]).toEqual([true, false])
    })

    it('keeps an event marked as handled when a claim on the same id from another source is withdrawn', async () => {
      const { ledger, request, key, read } = await setup()
      const claimFrom = (source: string) => ledger.claim(request({ about: { event: { source, type: 't' } } }))
      const early = claimOf(await claimFrom('shop'))
      await ledger.complete(claimOf(await claimFrom('other')))
      await ledger.withdraw(early)
      expect(await claimFrom('other')).toMatchObject({ status: 'done' })
      expect(await read(key)).toMatchObject({ waits: true })
    })

    it("looks at a retried event's own row if another source has used its id", async () => {
      const { ledger, request, clock } = await setup()
      const from = (source: string) => request({ about: { event: { source, type: 't' } } })
      await ledger.complete(claimOf(await ledger.claim(from('shop'))))
      claimOf(await ledger.claim(from('other')))

      await clock.sleep(LEASE_MS + 1)

      expect(await ledger.look([from('shop'), from('other')])).toMatchObject([
        { status: 'done' },
        { status: 'suspect' },
      ])
    })

    it("sets a row's TTL in epoch seconds, counted from when the event was claimed", proves('ttl-unit'), async () => {
      const { claimed, clock, key, read } = await setup()
      const expires = Math.floor(clock.now() / 1000) + KEEP_SECONDS
      await claimed()
      expect((await read(key))?.expires).toBe(expires)
    })

    it('lets only one concurrent caller claim an event whose row is past its TTL', async () => {
      const { ledger, request, claimed, clock } = await setup()
      await ledger.complete(await claimed())
      clock.advance(KEEP_SECONDS * 1000)
      const outcomes = await Promise.all(Array.from({ length: 5 }, () => ledger.claim(request())))
      const claims = outcomes.filter(({ status }) => status === 'claimed')
      expect(claims).toMatchObject([{ claim: { status: 'running', attempts: 0 } }])
    })

    it('refuses a claim on a failed event until the retry is due', async () => {
      const { ledger, request, claimed, clock, key, read } = await setup()
      const due = clock.now() + 5000
      expect(await ledger.fail(await claimed(), { attempts: 1, due, reason: 'no stock' })).toEqual({
        status: 'written',
      })
      expect(await ledger.claim(request())).toEqual({ status: 'deferred', until: due })
      clock.advance(5000)
      expect(claimOf(await ledger.claim(request()))).toMatchObject({ status: 'running', attempts: 1 })
      expect(await read(key)).toMatchObject({ failure: 'no stock', attempts: 1 })
    })

    it('counts no attempt when a process releases its claim on an event', async () => {
      const { ledger, request, claimed, clock } = await setup()
      const due = clock.now() + 2000
      expect(await ledger.release(await claimed(), { due, reason: 'busy' })).toEqual({ status: 'written' })
      expect(await ledger.claim(request())).toEqual({ status: 'deferred', until: due })
      clock.advance(2000)
      expect(claimOf(await ledger.claim(request()))).toMatchObject({ attempts: 0 })
    })

    it('rejects every write from a process that has lost its claim', proves('late-worker'), async () => {
      const { ledger, request, claimed, clock, key, read } = await setup()
      const stale = await claimed()
      clock.advance(LEASE_MS)
      const owner = claimOf(await ledger.claim(request({ alone: true })))
      const before = await read(key)
      for (const outcome of [
        await ledger.complete(stale),
        await ledger.fail(stale, { attempts: 3, due: 0, reason: 'late' }),
        await ledger.release(stale, { due: 0, reason: 'busy' }),
      ]) {
        expect(outcome).toMatchObject({ status: 'stale', entry: { token: owner.token, status: 'alone' } })
      }
      expect(await read(key)).toEqual(before)
      expect(await ledger.complete(owner)).toEqual({ status: 'written' })
    })

    it('lets only one of several concurrent callers take over an expired lease', async () => {
      const { ledger, request, claimed, clock } = await setup()
      await claimed()
      clock.advance(LEASE_MS)
      expect(await ledger.claim(request())).toEqual({ status: 'suspect' })
      const outcomes = await Promise.all(Array.from({ length: 5 }, () => ledger.claim(request({ alone: true }))))
      expect(outcomes.filter(({ status }) => status === 'claimed')).toHaveLength(1)
    })

    it('returns the current row when it rejects a write with an outdated claim', async () => {
      const { ledger, claimed, key, remove } = await setup()
      const claim = await claimed()
      await ledger.complete(claim)
      expect(await ledger.release(claim, { due: 0, reason: 'busy' })).toMatchObject({
        status: 'stale',
        entry: { status: 'done', token: claim.token },
      })
      await remove(key)
      expect(await ledger.complete(claim)).toEqual({ status: 'stale', entry: undefined })
    })

    it('accepts a repeated `complete` call with the same claim', async () => {
      const { ledger, request, claimed } = await setup()
      const claim = await claimed()
      for (let sent = 0; sent < 2; sent++) expect(await ledger.complete(claim)).toEqual({ status: 'written' })
      expect(await ledger.claim(request())).toEqual({ status: 'done' })
    })

    it(
      'rejects a late `markDead` call after the event has been redriven',
      proves('crash-while-dead-lettering'),
      async () => {
        const { ledger, request, claimed, round } = await setup()
        await ledger.fail(await claimed(), { attempts: 3, due: NEVER_DUE, reason: 'broken' })
        const outcome = await ledger.claim(request())
        if (outcome.status !== 'exhausted') throw new Error(`not exhausted but ${outcome.status}`)
        expect(outcome.exhausted).toMatchObject({ attempts: 3, failure: 'broken', round })
        expect(await ledger.markDead(outcome.exhausted)).toEqual({ status: 'written' })
        expect(await ledger.markDead(outcome.exhausted)).toEqual({ status: 'written' })
        expect(await ledger.claim(request())).toEqual({ status: 'dead' })
        claimOf(await ledger.claim(request({ round: round + 1 })))
        expect((await ledger.markDead(outcome.exhausted)).status).toBe('stale')
      },
    )

    it(
      'counts a crash as a failed attempt only if no other event was running in the process',
      proves('crashing-neighbor'),
      async () => {
        const { ledger, request, claimed, clock, key, read } = await setup()
        await claimed()
        const attempts: number[] = []
        for (let outcome: ClaimOutcome; ;) {
          clock.advance(LEASE_MS + 300_000)
          outcome = await ledger.claim(request({ alone: true }))
          if (outcome.status !== 'claimed') {
            expect(outcome).toMatchObject({ status: 'exhausted', exhausted: { attempts: 3, status: 'failed' } })
            break
          }
          attempts.push(claimOf(outcome).attempts)
        }
        expect(attempts).toEqual([0, 1, 2])
        expect(await read(key)).toMatchObject({ status: 'failed', attempts: 3 })
      },
    )
  })
})

describe('createLedger', () => {
  const client = new DynamoDBClient({ region: 'eu-west-1' })
  const tableName = 'ledger'
  const refused = (path: RegExp) =>
    expect.objectContaining({ code: 'INVALID_SETTING', message: expect.stringMatching(path) })

  it('throws on invalid options', () => {
    for (const name of ['a"b', '"abc', 'abc"', 'ab', 'x'.repeat(256)]) {
      expect(() => createLedger({ client, tableName: name })).toThrow(refused(/tableName must be 3–255/))
    }
    expect(() => createLedger({ client, tableName, keepDays: 0 })).toThrow(refused(/keepDays .* days from 1 to 3650/))
    expect(() => createLedger({ client, tableName, ttl: 1 } as never)).toThrow(
      refused(/createLedger: "ttl" is not an option/),
    )
    expect(() => createLedger({ client }).tableName).toThrow(refused(/tableName is missing/))
  })

  it('reports in `committer.kind` whether it uses a low-level client or a document client', () => {
    expect(createLedger({ client, tableName }).committer.kind).toBe('client')
    expect(createLedger({ documentClient: DynamoDBDocumentClient.from(client), tableName }).committer.kind).toBe(
      'documentClient',
    )
  })
})

function claimOf(outcome: ClaimOutcome): Claim {
  if (outcome.status !== 'claimed') throw new Error(`not claimed but ${outcome.status}`)
  return outcome.claim
}
