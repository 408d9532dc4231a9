import type { Figure, Part } from '../figure.ts'
import { perMillion, perPause } from './dollars.ts'
import { traffic } from './overload.ts'
import { p99 } from './speed.ts'
import { type Setup, simulate } from './system.ts'
import { readWiring, type Wiring, withConsumers } from './wiring.ts'

/** What slow, paused and further handlers make a user wait and pay, in virtual time. */
export const measureHandlers: Part = async (say) => {
  const wiring = readWiring()
  const figures: Figure[] = []
  const add = (key: string, label: string, value: number, more: Partial<Figure> = {}): void =>
    void figures.push({ key, label, value, ...more })

  say('a slow group in a batch')
  const beside = await besideSlowGroup(wiring)
  add('besideSlowGroupSeconds', 'beside a handler of 100 s: wait of another group, s', beside, {
    bound: { atMost: 20 },
  })

  say('handlers of 2 seconds')
  const slow = { wiring, scaling: true, handlerMs: () => 2000 }
  for (const [key, groups, atMost] of [
    ['slowP99Seconds', 0, 1],
    ['slowGroupsP99Seconds', 200, 9],
  ] as const) {
    const [ours, peer] = [await slowHandlers(slow, groups), await slowHandlers({ ...slow, peer: true }, groups)]
    add(key, `handlers of 2 s, ${groups} groups: p99, s`, ours, { sides: { unit: 's', ours, peer }, bound: { atMost } })
  }
  const waiting = await slowHandlers({ ...slow, waitsForBatch: true }, 200)
  add('slowGroupsWaitingP99Seconds', '  if finished groups waited for their batch', waiting)
  const single = wiring.mappings.map((mapping) =>
    mapping.role === 'consumer' ? { ...mapping, batchSize: 1 } : mapping,
  )
  const own = await slowHandlers({ ...slow, scaling: false, wiring: { ...wiring, mappings: single } }, 200)
  add('slowGroupsOwnP99Seconds', '  if each event waited only for its own group', own)

  say('dollars')
  for (const [consumers, handlers] of [
    [1, 2],
    [2, 1],
    [10, 3],
  ] as const)
    for (const rate of [1, 50]) {
      const usd = await perMillion({ wiring: withConsumers(wiring, consumers), handlers }, rate)
      const label = `dollars for a million at ${rate} a second, ${consumers} × ${handlers} handlers`
      add(`usd${consumers}x${handlers}At${rate}`, label, usd)
    }
  add('usdPause', 'dollars for 100,000 events that are paused for 3 hours', await perPause({ wiring }))
  return figures
}

/** A batch has events of the groups a and b, and a's takes 100 s. Returns how many seconds b's next event waits. */
function besideSlowGroup(wiring: Wiring): Promise<number> {
  const functions = { ...wiring.functions, consumer: { ...wiring.functions.consumer, timeoutMs: 150_000 } }
  const setup: Setup = { wiring: { ...wiring, functions }, handlerMs: ({ group }) => (group === 'a' ? 100_000 : 0) }
  return simulate(setup, async (system) => {
    const { events, sent, invocations } = system
    const write = system.writer()
    system.start('relay')
    await write({ group: 'a' }, { group: 'b' })
    await system.until(() => sent.length === 2)
    system.start('consumer')
    await write({ group: 'b' })
    await system.allHandled()
    if (invocations.filter(({ role }) => role === 'consumer').length !== 2) throw new Error('a and b shared no batch')
    return ((events[2]?.started ?? Number.NaN) - (events[2]?.called ?? 0)) / 1000
  })
}

/** 50 events a second for 30 seconds. Returns the p99 of the seconds until the handler starts. */
function slowHandlers(setup: Setup, groups: number): Promise<number> {
  return simulate(setup, async (system) => {
    system.start('relay', 'consumer')
    await traffic(system, 'customer', { rate: 50, seconds: 30, groups })
    await system.allHandled()
    return p99(system.events.map(({ called, started }) => started - called)) / 1000
  })
}
