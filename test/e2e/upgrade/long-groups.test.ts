import fc from 'fast-check'
import { expect, it } from 'vitest'
import { runs } from '../../model/runs.ts'
import { largeTables, openTable } from '../../model/verify/large-tables.ts'
import { ON_DEMAND, openLargeWorld, SMALL_LEDGER } from '../../model/verify/large-world.ts'
import { load } from '../../support/project/released.ts'

/* Release 0.15.0 searches a group from its oldest row, and stores no position of that search. */

const LONG = { timeout: 600_000 }
const open = (version: 'main' | '0.15.0') => load(version, 'src/ops/verify/verify.ts', 'src/ops/verify/verifier.ts')

it.for([5, 100])('`verify` has the result of release 0.15.0 at %i ms a request', LONG, async (latencyMs) => {
  const { verify } = await open('0.15.0')
  await fc.assert(
    fc.asyncProperty(largeTables, async (table) => {
      const { world, lost } = await openTable(table)
      const result = await world.verify({ latencyMs })
      expect(result.unaccounted).toBe(lost.length)
      expect(result).toEqual(await world.verify({ latencyMs }, verify))
    }),
    runs(15),
  )
})

it('a scan finds every loss if the release and the page size change between its invocations', LONG, async () => {
  const turn = fc.record({
    version: fc.constantFrom('main', '0.15.0'),
    workMs: fc.constantFrom(3000, 8000, 20_000),
    readCapacity: fc.constantFrom(25, 60),
  })
  await fc.assert(
    fc.asyncProperty(largeTables, fc.array(turn, { minLength: 6, maxLength: 12 }), async (table, turns) => {
      const { world, lost } = await openTable(table)
      for (const { version, workMs, readCapacity } of turns) {
        const { runVerifier } = await open(version)
        await world.invoke({ latencyMs: 5, readCapacity }, (system, run) =>
          runVerifier(system, { ...run, until: (system.clock?.now() ?? 0) + workMs }),
        )
      }
      await world.finishScan(ON_DEMAND)
      expect(await world.recorded()).toEqual(lost)
    }),
    runs(15),
  )
})

it('a position from before a rollback is not used for the group that the scan has reached since', LONG, async () => {
  const { runVerifier } = await open('0.15.0')
  const world = await openLargeWorld({ isPaused: true })
  world.add('first', 'dead')
  world.add('first', 'young', 2000)
  const lost = world.add('second', 'unfinished', 2000)
  world.add('second', 'handled')
  world.add('second', 'young', 200)

  await world.invoke({ latencyMs: 5, readCapacity: 5 })
  const { searches = expect.fail() } = (await world.state()).running?.pass ?? {}
  await world.invoke(SMALL_LEDGER, runVerifier)
  expect((await world.state()).running?.pass).toMatchObject({ searches, after: { pk: 'G#shop/second' } })
  await world.finishScan(SMALL_LEDGER)
  expect(await world.recorded()).toEqual(lost)
})

it('release 0.15.0 concludes a scan whose final recheck has run out of time', LONG, async () => {
  const { runVerifier } = await open('0.15.0')
  const world = await openLargeWorld()
  const backlog = world.add('g', 'unfinished', 5000)
  const lost = world.add('other', 'unfinished')
  world.add('last', 'handled', 2000)
  for (let seen = 0; seen < backlog.length; ) seen = (await world.invoke(SMALL_LEDGER)).seen ?? expect.fail()

  world.handle(backlog)
  await world.invoke(SMALL_LEDGER)
  expect((await world.state()).running?.pass.whole).toBe(true)
  await world.finishScan(SMALL_LEDGER, runVerifier)
  expect(await world.recorded()).toEqual(lost)
})
