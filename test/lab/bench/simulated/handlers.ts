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
  const compare = async (key: string, groups: number, atMost: Waits): Promise<void> => {
    const [ours, peer] = [await slowHandlers(slow, groups), await slowHandlers({ ...slow, peer: true }, groups)]
    for (const kind of ['mean', 'p99'] as const) {
      const more = { sides: { unit: 's', ours: ours[kind], peer: peer[kind] }, bound: { atMost: atMost[kind] } }
      add(`${key}.${kind}`, `handlers of 2 s, ${groups} groups: ${kind} of the wait, s`, ours[kind], more)
    }
  }
  await compare('slowSeconds', 0, { mean: 0.5, p99: 1 })
  await compare('slowGroupsSeconds', 200, { mean: 1.5, p99: 9 })
  const single = wiring.mappings.map((one) => (one.role === 'consumer' ? { ...one, batchSize: 1 } : one))
  for (const [key, label, setup] of [
    ['Waiting', 'finished groups waited for their batch', { ...slow, waitsForBatch: true }],
    [
      'Own',
      'each event had an invocation at once',
      { ...slow, scaling: false, wiring: { ...wiring, mappings: single } },
    ],
  ] as const)
    for (const [kind, seconds] of Object.entries(await slowHandlers(setup, 200)))
      add(`slowGroups${key}Seconds.${kind}`, `  ${kind}, if ${label}`, seconds)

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

/** Of the seconds until the handler starts. */
type Waits = { readonly mean: number; readonly p99: number }

/** 50 events a second for 30 seconds. */
function slowHandlers(setup: Setup, groups: number): Promise<Waits> {
  return simulate(setup, async (system) => {
    system.start('relay', 'consumer')
    await traffic(system, 'customer', { rate: 50, seconds: 30, groups })
    await system.allHandled()
    const waits = system.events.map(({ called, started }) => (started - called) / 1000)
    return { mean: waits.reduce((sum, wait) => sum + wait, 0) / waits.length, p99: p99(waits) }
  })
}
