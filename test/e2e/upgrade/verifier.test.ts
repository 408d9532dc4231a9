import { expect, it } from 'vitest'
import { checkSystem } from '../../../src/ops/system.ts'
import { readWholeState, writeVerifierState } from '../../../src/ops/verify/dynamo-verifier-state.ts'
import { MINUTE } from '../../support/durations.ts'
import { through } from '../../support/faults/through.ts'
import { bothWaysSince, load, type Release } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

/** Sets up a system on release 0.2.0 in which three events of one group were lost in a queue purge. */
async function open() {
  const world = await createWorld('0.2.0')
  const old = await world.deploy('0.2.0')
  await old.write(order('first'))
  await old.deliver()
  await old.write(...['a', 'b', 'c'].map((name) => order(name, { group: 'g' })))
  await old.sweep()
  world.sqs.queue.purge()
  world.clock.skip(7 * 60 * MINUTE)
  // Makes each Scan return one row and take a minute, so that a short invocation cannot check the whole table.
  const dynamo = through(world.system.dynamo, ({ name }, send) => {
    if (name === 'Scan') world.clock.skip(MINUTE + 1)
    return send(name === 'Scan' ? { Limit: 1 } : {})
  })
  const invoke = async (version: Release | 'main', ms = 60 * MINUTE) => {
    const { runVerifier } = await load(version, 'src/ops/verify/verifier.ts')
    return runVerifier({ ...world.system, dynamo }, { until: world.clock.now() + ms, queueUrls: [] })
  }
  return { ...world, invoke }
}

it.for(bothWaysSince('0.2.0'))(
  "the scheduled `verify` Lambda resumes a scan from another version's checkpoint (versions %s and %s)",
  async (versions) => {
    const { invoke } = await open()
    let [report, turns] = [await invoke(versions[0], MINUTE), 1]
    while (report.seen !== undefined) report = await invoke(versions[turns++ % 2] ?? 'main', MINUTE)
    expect(report).toMatchObject({ unaccounted: 3, unchecked: [] })
    expect(turns > 3).toEqual(true)
  },
)

it('the scheduled `verify` Lambda of release 0.2.0 counts all lost events recorded by the current version', async () => {
  const { invoke, system, clock } = await open()
  await invoke('main')
  const checked = checkSystem('test', system)
  const stored = (await readWholeState(checked)) ?? expect.fail()
  const [loss = expect.fail()] = stored.state.losses.listed
  const expired = Array.from({ length: 1040 }, (_, n) => ({ ...loss, id: `event-${n}`, expires: 0 }))
  const losses = { listed: [...stored.state.losses.listed, ...expired], counted: [] }
  await writeVerifierState(checked, stored, { ...stored.state, losses })
  expect(await invoke('0.2.0')).toMatchObject({ unaccounted: 1043 })
  clock.skip(24 * 60 * MINUTE)
  for (const version of ['0.2.0', 'main'] as const) expect(await invoke(version)).toMatchObject({ unaccounted: 1043 })
})
