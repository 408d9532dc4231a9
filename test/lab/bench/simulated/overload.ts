import { randomFor } from '../../chaos/faults/decide-fault.ts'
import type { Figure, Part } from '../figure.ts'
import type { Throttling } from './dynamo.ts'
import { p99, quantile } from './speed.ts'
import { type Setup, type System, simulate } from './system.ts'
import { consumerQueues, readWiring } from './wiring.ts'

/** One stream shard, functions that need CPU time, and mappings that have to grow. */
export const LOADED = { shards: 1, requestCpuMs: 0.5, cpuMs: 0.04, scaling: true }
const THROTTLINGS: readonly Throttling[] = ['even', 'strict']

/** Relay and sweeper on a throttled table, in virtual time. A case throws if an event is missing or out of order. */
export const measureOverload: Part = async (say) => {
  const figures: Figure[] = []
  const wiring = readWiring()
  for (const throttling of THROTTLINGS) {
    say(`a throttled table, ${throttling}`)
    const setup = { ...LOADED, wiring, throttling }
    const add = (key: string, label: string, value: number, atMost?: number): void => {
      const bound = atMost === undefined ? {} : { bound: { atMost } }
      figures.push({ key: `${key}.${throttling}`, label: `throttled (${throttling}), ${label}`, value, ...bound })
    }
    const busy = await throttled(setup, 9000, (system) =>
      traffic(system, 'import', { rate: 450, seconds: 20, groups: 200 }),
    )
    add('throttledSentAgainPercent', '450 a second: % sent again', busy.sentAgainPercent, 50)
    add('throttledOthersMedianMs', '450 a second: median of other events, ms', busy.othersMedianMs, 700)
    add('throttledOthersP99Ms', '450 a second: p99 of other events, ms', busy.othersP99Ms)
    const imported = await throttled(setup, 6000, (system) => importInto(system, 8, 6000))
    add('importP99Seconds', 'import into 8 groups: p99, s', imported.p99Ms / 1000, 30)
    add('importSentAgainPercent', 'import: % sent again', imported.sentAgainPercent, 50)
    add('importOthersMedianMs', 'import: median of other events, ms', imported.othersMedianMs, 400)
    add('importOthersP99Ms', 'import: p99 of other events, ms', imported.othersP99Ms)
  }
  return figures
}

type Traffic = { readonly rate: number; readonly seconds: number; readonly groups?: number }

/** One process writes at random times to random groups, or without a group. The same name gives the same events. */
export function traffic({ writer, arrive }: System, name: string, { rate, seconds, groups }: Traffic): Promise<void> {
  const [write, random] = [writer(), randomFor(name)]
  const next = (): Promise<void> => write(groups ? { group: `${name}-${Math.floor(random() * groups)}` } : {})
  return arrive(rate, rate * seconds, next, random)
}

/** Each group has a writer, which writes 25 events in a transaction as fast as the table allows. */
async function importInto({ writer }: System, groups: number, count: number): Promise<void> {
  const fill = async (_: unknown, n: number): Promise<void> => {
    const write = writer()
    for (let written = 0; written < count / groups; written += 25)
      await write(...Array(25).fill({ group: `import-${n}` }))
  }
  await Promise.all(Array.from({ length: groups }, fill))
}

/** `write` writes `count` events beyond the limit of the table. Five other events a second go to 20 other groups. */
function throttled(setup: Setup, count: number, write: (system: System) => Promise<void>) {
  return simulate(setup, async (system) => {
    system.start('relay', 'sweeper')
    await Promise.all([write(system), traffic(system, 'customer', { rate: 5, seconds: count / 400, groups: 20 })])
    const [arrivals = []] = await allSent(system)
    const others = arrivals.filter(({ group }) => group?.includes('customer')).map(({ waitMs }) => waitMs)
    return {
      sentAgainPercent: 100 * (system.sent.length / arrivals.length - 1),
      p99Ms: p99(arrivals.map(({ waitMs }) => waitMs)),
      othersMedianMs: quantile(others, 0.5),
      othersP99Ms: p99(others),
    }
  })
}

type Arrival = { readonly group: string | undefined; readonly at: number; readonly waitMs: number }

/** Waits until every row is marked. Returns for each consumer when each event first reached its queue. */
export async function allSent({ tables, clock, events, sent, wiring }: System): Promise<Arrival[][]> {
  const rows = tables.table(tables.outboxTable)
  while (rows.items().some(({ shard }) => shard?.S?.startsWith('p#'))) await clock.sleep(5000)
  return consumerQueues(wiring).map((name) => {
    const arrivals = new Map<number, Arrival>()
    const last = new Map<string | undefined, number>()
    for (const { body, group, at } of sent.filter(({ queue }) => queue === name)) {
      const { data, sequence } = JSON.parse(body)
      if (arrivals.has(data.n)) continue
      if (Number(sequence) < (last.get(group) ?? 0)) throw new Error('an event was sent out of order')
      last.set(group, Number(sequence))
      arrivals.set(data.n, { group, at, waitMs: at - (events[data.n]?.called ?? Number.NaN) })
    }
    if (arrivals.size !== events.filter(({ failed }) => !failed).length) throw new Error('an event was not sent')
    return [...arrivals.values()]
  })
}
