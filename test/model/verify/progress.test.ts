import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { HOUR } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import { runs } from '../runs.ts'
import { largeTables, openTable } from './large-tables.ts'
import { ON_DEMAND, openLargeWorld, SMALL_LEDGER } from './large-world.ts'

const LONG = { timeout: 600_000 }
/** An invocation can search about 1,400 events. */
const TINY_LEDGER = { latencyMs: 5, readCapacity: 5 }

it('the verifier reports exactly the lost events of a random table, at any speed', LONG, async () => {
  const speeds = fc.constantFrom(ON_DEMAND, { latencyMs: 100 }, SMALL_LEDGER, { latencyMs: 100, readCapacity: 10 })
  await fc.assert(
    fc.asyncProperty(largeTables, speeds, async (table, speed) => {
      const { world, lost } = await openTable(table)
      await world.finishScan(speed)
      expect(await world.recorded()).toEqual(lost)
    }),
    runs(20),
  )
})

describe('a long group', LONG, () => {
  it.for(['handled', 'young'] as const)('with a dead letter and 25,000 %s events hides no other loss', async (fate) => {
    const world = await openLargeWorld()
    world.add('long', 'dead')
    world.add('long', fate, 25_000)
    const lost = world.add('other', 'unfinished')
    expect(await world.finishScan(SMALL_LEDGER)).toHaveLength(4)
    expect(await world.recorded()).toEqual(lost)
  })

  it('is searched to its end by `verify` and the verifier, even if 6,400 paused events follow the losses', async () => {
    const world = await openLargeWorld({ isPaused: true })
    world.add('long', 'handled', 100)
    const lost = world.add('long', 'unfinished', 400)
    world.add('long', 'handled')
    world.add('long', 'unfinished', 6400)
    expect(await world.verify({ latencyMs: 100 })).toMatchObject({ ok: false, unaccounted: 400, waiting: 6400 })
    await world.finishScan({ latencyMs: 100, readCapacity: 15 })
    expect(await world.recorded()).toEqual(lost)
  })

  it('leaves only a short position in the checkpoint, without its name', async () => {
    const world = await openLargeWorld()
    const group = 'ann@example.com'.repeat(8)
    world.add(group, 'dead')
    world.add(group, 'young', 2000)
    await world.invoke(TINY_LEDGER)
    const stored = JSON.stringify((await world.state()).running?.pass.searches)
    expect(stored).toContain('"next"')
    expect(stored).not.toContain('ann@')
    expect(stored.length).toBeLessThan(250)
  })

  it('reveals a loss if its newest event is handled after the search has passed it', async () => {
    const world = await openLargeWorld({ isPaused: true })
    const lost = world.add('long', 'unfinished', 30)
    const newer = world.add('long', 'young', 2000)
    await world.invoke(TINY_LEDGER)
    await world.resume()
    world.handle(newer.slice(-1))
    await world.finishScan(TINY_LEDGER)
    expect(await world.recorded()).toEqual(lost)
  })

  it.for(['TimeoutError', 'AccessDeniedException'])('is searched again where a read failed with %s', async (error) => {
    const world = await openLargeWorld({ isPaused: true })
    world.add('long', 'dead')
    world.add('long', 'handled', 9)
    const lost = world.add('long', 'unfinished', 30)
    const [proof = ''] = world.add('long', 'handled')
    world.add('long', 'young', 300)

    let scans = 0
    const failing: typeof runVerifier = (system, run) => {
      const withoutProof = through(system.dynamo, ({ input }, send) =>
        JSON.stringify(input).includes(proof) ? Promise.reject(awsError(error)) : send(),
      )
      // The second Scan ends the invocation, unless a timeout has already ended it.
      const dynamo = through(
        withoutProof,
        ({ name }, send) => (name === 'Scan' && ++scans > 1 ? Promise.reject(awsError(error)) : send()),
        { mayBeUnmet: error === 'TimeoutError' },
      )
      return runVerifier({ ...system, dynamo }, run)
    }
    await expect(world.invoke(TINY_LEDGER, failing)).rejects.toMatchObject({ name: error })
    await world.finishScan(TINY_LEDGER)
    expect(await world.recorded()).toEqual(lost)
  })
})

describe('the recheck of many losses on a small ledger', LONG, () => {
  async function openWithLosses(amount: number) {
    const world = await openLargeWorld()
    const lost = world.add('g', 'unfinished', amount)
    expect(await world.invoke(ON_DEMAND)).toMatchObject({ unaccounted: amount })
    return { world, lost }
  }

  it('clears 12,000 repaired losses in four invocations, with little burst capacity, and then scans again', async () => {
    const { world, lost } = await openWithLosses(12_000)
    world.handle(lost)
    let left = lost.length
    for (const _ of [1, 2, 3, 4]) {
      const { unaccounted } = await world.invoke({ ...SMALL_LEDGER, burstSeconds: 5 })
      expect(unaccounted).toBeLessThan(left)
      left = unaccounted
    }
    expect(left).toBe(0)

    const later = world.add('other', 'unfinished')
    await world.skip(24 * HOUR)
    await world.finishScan(SMALL_LEDGER)
    expect(await world.recorded()).toEqual(later)
  })

  it('reaches 1,500 repaired losses behind more open ones than an invocation can check', async () => {
    const { world, lost } = await openWithLosses(5500)
    world.handle(lost.slice(4000))
    await world.skip(24 * HOUR)
    for (const _ of [1, 2]) await world.invoke(SMALL_LEDGER)
    expect(await world.recorded()).toEqual(lost.slice(0, 4000))
  })

  it.for([0, 1])('never reports a backlog that drained during the scan, but %i real losses behind it', async (real) => {
    const world = await openLargeWorld()
    const backlog = world.add('g', 'unfinished', 5000)
    const lost = world.add('other', 'unfinished', real)
    world.add('last', 'handled', 2000)
    for (let seen = 0; seen < backlog.length;) seen = (await world.invoke(SMALL_LEDGER)).seen ?? expect.fail()

    world.handle(backlog)
    const reports = await world.finishScan(SMALL_LEDGER)
    expect(reports.map(({ unaccounted }) => unaccounted)).toEqual([0, real])
    expect(await world.recorded()).toEqual(lost)
  })
})
