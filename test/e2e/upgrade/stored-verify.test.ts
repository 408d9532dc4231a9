import { describe, expect, it } from 'vitest'
import type { VerifyOptions } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { type Around, through } from '../../support/faults/through.ts'
import { load, type Release } from '../../support/project/released.ts'
import { changesSince, type Scene, takeOver } from './change.ts'
import { type Deployment, order, type World } from './world.ts'

/** The records that `verify` relies on: each consumer's handlers, where each row was sent, repairs, accepted losses and the verifier's state. */

function check({ api }: Deployment, { system, clock }: World, options: VerifyOptions = {}) {
  clock.skip(7 * HOUR)
  return api.verify(system, { onEstimate: () => true, ...options })
}

async function invoke(version: Release | 'main', { system, clock, queues }: World, ms = 9 * MINUTE) {
  const { runVerifier } = await load(version, 'src/ops/verify/verifier.ts')
  return runVerifier(system, { until: clock.now() + ms, queueUrls: [queues.queueUrl] })
}

/** Each Scan returns one row and takes a minute, so that an invocation of a minute cannot check the whole table. */
function withSlowScans(world: World): World {
  const dynamo = through(world.system.dynamo, ({ name }, send) => {
    if (name === 'Scan') world.clock.skip(MINUTE + 1)
    return send(name === 'Scan' ? { Limit: 1 } : {})
  })
  return { ...world, system: { ...world.system, dynamo } }
}

/** A dump is loaded into new tables, and a repair keeps the events that are older than their ledger. */
function withOldTables(world: World): World {
  const backdate: Around = async ({ name }, send) => {
    const answer = Object(await send())
    return name === 'DescribeTable' ? { Table: { ...answer.Table, CreationDateTime: new Date(0) } } : answer
  }
  return { ...world, system: { ...world.system, dynamo: through(world.system.dynamo, backdate) } }
}

/** Event `a` is handled, and the others are lost in a queue purge. Then `more` happens. */
const losing = <Left>(name: string, lost: readonly object[], more: Scene<Left>['play']): Scene<Left> => ({
  name,
  play: async (world) => {
    await world.old.write(order('a'))
    await world.old.deliver()
    await world.old.write(...lost)
    await world.old.sweep()
    world.sqs.queue.purge()
    return more(world)
  },
})
const ONE = [order('b')]
const oneLost = losing('a lost event', ONE, async () => {})

describe.each(changesSince('0.1.0-third-build').filter(([, { from }]) => from === '0.1.0-third-build'))(
  '%s',
  (_, change) => {
    it('`verify` reports events as unknown if their rows do not say where they were sent', async () => {
      const world = await takeOver(change, oneLost)
      expect(await check(world.now, world)).toMatchObject({
        checked: 0,
        unaccounted: 0,
        unknownBecause: { 'not-recorded': 2 },
      })
    })

    it('`verify` resends a lost event, and says that a consumer has not stored its handlers until it runs', async () => {
      const world = await takeOver(change, oneLost)
      const { now, sqs, finished } = world
      await now.write(order('c'))
      await now.sweep()
      sqs.queue.purge()
      const unchecked = [expect.stringContaining('has never stored its handlers')]
      expect(await check(now, withOldTables(world), { repair: { by: 'bob' } })).toMatchObject({
        ok: false,
        unaccounted: 1,
        repaired: 1,
        unchecked,
      })
      await now.consume()
      expect(finished('ship')).toEqual(['a', 'c'])
      expect(await check(now, world)).toMatchObject({ ok: true, checked: 1 })
    })
  },
)

describe.each(changesSince('0.2.0'))('%s', (_, change) => {
  it('a lost event is not reported after `verify --repair` has resent it', async () => {
    const world = await takeOver(change, oneLost)
    const { now, peer, finished } = world
    expect(await check(now, world, { repair: { by: 'bob' } })).toMatchObject({
      checked: 2,
      unaccounted: 1,
      repaired: 1,
      unknown: 0,
    })
    await peer.consume()
    expect(finished('ship')).toEqual(['a', 'b'])
    for (const version of [peer, now]) expect(await check(version, world)).toMatchObject({ ok: true, checked: 2 })
  })

  it('a lost event that the first version has resent is handled', async () => {
    const world = await takeOver(
      change,
      losing('a repaired loss', ONE, async (world) => void (await check(world.old, world, { repair: { by: 'bob' } }))),
    )
    await world.now.consume()
    expect(world.finished('ship')).toEqual(['a', 'b'])
    expect(await check(world.now, world)).toMatchObject({ ok: true, checked: 2 })
  })

  it('a lost event is not reported again after `verify --accept`', async () => {
    const accept = { by: 'bob', reason: 'a test order' }
    const world = await takeOver(
      change,
      losing('an accepted loss', ONE, async (world) => (await check(world.old, world, { accept })).accepted),
    )
    expect(world.left).toBe(1)
    expect(await check(world.now, world)).toMatchObject({ ok: true, unaccounted: 0 })
  })

  it('the verifier keeps reporting a lost event until the event is resent and handled', async () => {
    const world = await takeOver(
      change,
      losing('a reported loss', ONE, async (world) => {
        world.clock.skip(7 * HOUR)
        await invoke(change.from, world)
      }),
    )
    const { now, system } = world
    expect(await now.api.readStatus(system)).toMatchObject({ verified: { unaccounted: 1 } })
    expect(await invoke(change.to, world)).toMatchObject({ unaccounted: 1 })
    await check(now, world, { repair: { by: 'bob' } })
    await now.consume()
    expect(await invoke(change.to, world)).toMatchObject({ unaccounted: 0 })
  })

  it('the verifier resumes a scan from its checkpoint', async () => {
    const lost = ['b', 'c', 'd'].map((name) => order(name, { group: 'g' }))
    const world = await takeOver(
      change,
      losing('an unfinished scan', lost, async (world) => {
        world.clock.skip(7 * HOUR)
        const slow = withSlowScans(world)
        await invoke(change.from, slow, MINUTE)
        await invoke(change.from, slow, MINUTE)
        return (await invoke(change.from, slow, MINUTE)).seen
      }),
    )
    expect(world.left).toBeGreaterThan(0)

    const slow = withSlowScans(world)
    const versions = change.isRolling ? [change.from, change.to] : [change.to]
    let report = await invoke(change.to, slow, MINUTE)
    expect(report.seen ?? Number.POSITIVE_INFINITY).toBeGreaterThanOrEqual(world.left)
    for (let turn = 0; report.seen !== undefined; turn++)
      report = await invoke(versions[turn % versions.length] ?? 'main', slow, MINUTE)
    expect(report).toMatchObject({ unaccounted: 3, unchecked: [] })
  })
})
