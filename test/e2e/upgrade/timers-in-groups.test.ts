import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, type Untyped } from '../../support/project/released.ts'
import { context, createWorld, type Deployment, logger, order } from './world.ts'

/** Timers with a group, beside the last release. */

const NAMES = Array.from({ length: 40 }, (_, n) => `t${n}`)

async function setTimers() {
  const world = await createWorld(LAST_RELEASE)
  const [old, now] = [await world.deploy(LAST_RELEASE), await world.deploy('main')]
  const deliverAt = world.clock.now() + MINUTE
  await now.write(...NAMES.map((name) => order(name, { key: name, group: 'g', deliverAt })))
  const keys = NAMES.map((name) => ({ pk: `K#shop/${name}`, sk: '-' }))
  const receive = ({ api, table, routes }: Deployment, body: string, hints = {}) =>
    api.createRelay({ ...table, routes, logger, hints })({ Records: [{ body }] }, context)
  const expectEachOnce = async (): Promise<Untyped[]> => {
    for (const version of [now, old, now]) await version.deliver()
    expect(world.finished('mail').sort()).toEqual(NAMES.toSorted())
    return world.consumed
  }
  return { ...world, old, now, receive, expectEachOnce, wakeUp: JSON.stringify({ kind: 'wake-up', keys }) }
}

describe('a relay of the last release', () => {
  it('sends each timer once, in its group', async () => {
    const { old, expectEachOnce } = await setTimers()
    await old.deliver()
    expect((await expectEachOnce()).filter(({ group }) => group !== 'g')).toEqual([])
  })

  it.each([0, 1, 2, 5, 10, 20, 50, 100])(
    'loses and doubles none if it starts %i turns after this one',
    async (turns) => {
      const { old, now, clock, receive, wakeUp, expectEachOnce } = await setTimers()
      clock.skip(MINUTE)
      const late = async () => {
        for (let turn = 0; turn < turns; turn++) await Promise.resolve()
        await receive(old, wakeUp)
      }
      await Promise.all([receive(now, wakeUp), late()])
      await expectEachOnce()
    },
  )

  it('sends the timers that this version has put into their group', async () => {
    const { old, now, clock, receive, wakeUp, expectEachOnce, finished } = await setTimers()
    clock.skip(MINUTE)
    await receive(now, wakeUp)
    await old.deliver()
    expect(finished('mail')).toEqual(NAMES)
    expect((await expectEachOnce()).every(({ group }) => group === 'g')).toBe(true)
  })

  it('leaves timers that were handed over to the sweeper', async () => {
    const { old, now, clock, receive, wakeUp, expectEachOnce } = await setTimers()
    const bodies: string[] = []
    clock.skip(MINUTE)
    await receive(now, wakeUp, { handOver: async ({ body }: Untyped) => void bodies.push(body) })
    expect(bodies).not.toEqual([])
    for (const body of bodies) await receive(old, body)
    expect((await expectEachOnce()).every(({ group }) => group === 'g')).toBe(true)
  })
})

it('a producer of the last release cancels a timer with a group, and is too late once that has fired', async () => {
  const { old, now, finished } = await setTimers()
  const cancel = async (key: string) => (await old.outbox.transact({ cancels: [{ source: 'shop', key }] })).cancels
  expect(await cancel('t0')).toMatchObject([{ status: 'canceled' }])
  await now.deliver()
  expect(await cancel('t1')).toMatchObject([{ status: 'too-late' }])
  await now.deliver()
  expect(finished('mail').sort()).toEqual(NAMES.slice(1).sort())
})
