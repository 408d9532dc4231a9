import type { RelaySetup } from './relay-function.ts'
import type { Kind, Service } from './services.ts'
import { longestDelay, openRoutesWorld } from './world.ts'

/** How the nth event is written. A quiet group gets an event every 20 seconds, and a busy one up to 20 a second. */
export const SHAPES = {
  'no groups': () => ({}),
  'quiet groups': (n, rate) => ({ group: `g${n % (rate * 20)}` }),
  'busy groups': (n, rate) => ({ group: `g${n % Math.ceil(rate / 20)}` }),
  'groups with gaps': (n, rate) => ({ group: `g${n % Math.ceil(rate / 4)}`, step: [2, 10, 1000][n % 3] ?? 1 }),
  timers: () => ({ inSeconds: 2 }),
} satisfies Record<string, (n: number, rate: number) => object>

export type Shape = keyof typeof SHAPES

export type FaultPlan = RelaySetup & {
  /** How long the fault lasts. */
  readonly seconds: number
  /** Events a second. */
  readonly rate: number
  readonly seed?: number
  readonly shape?: Shape
  readonly code?: string
  /** The failing destination, and the other one. */
  readonly kinds?: readonly [Kind, Kind]
  /** Which events the other destination gets. With `own`, it gets every second one, and the first gets the rest. */
  readonly otherGets?: 'all' | 'own' | 'none'
  readonly alsoFails?: 'other' | 'sqs' | 'hand-overs'
  /** How long a request to the failing destination takes, during the fault and outside it. */
  readonly errorMs?: number
  readonly successMs?: number
  /** For how many seconds the traffic continues after the fault. */
  readonly afterSeconds?: number
}

const BEFORE_SECONDS = 4

/** One of two destinations fails for a while, with traffic before, during and after the fault. */
export async function playFault(plan: FaultPlan) {
  const { seconds, rate, seed = 1, shape = 'no groups', code = 'RequestThrottled', alsoFails } = plan
  const { kinds = ['queue', 'queue'], otherGets = 'all', errorMs = 0, successMs = 0, afterSeconds = 10 } = plan
  const world = openRoutesWorld(seed)
  const { clock } = world
  const failing = world.service(kinds[0], 'failing')
  const other = world.service(kinds[1], 'other')
  const begin = clock.now() + BEFORE_SECONDS * 1000
  const isDown = (): boolean => clock.now() >= begin && clock.now() < begin + seconds * 1000
  failing.failsRequest = () => (isDown() ? code : undefined)
  failing.extraMs = () => (isDown() ? errorMs : successMs)
  if (alsoFails === 'other' || (alsoFails === 'sqs' && kinds[1] === 'queue')) other.failsRequest = failing.failsRequest
  const otherType = otherGets === 'all' ? 'placed' : 'other'
  const routes = [
    { type: 'placed', to: failing.named('failing') },
    { type: otherType, to: other.named('other') },
  ]
  const refusesHandOvers = (): boolean => alsoFails === 'hand-overs' && isDown()
  world.start(routes, { refusesHandOvers, ...plan, isSqsDown: () => alsoFails === 'sqs' && isDown() })

  // Lambda reads a shard about four times a second.
  const perBatch = Math.ceil(rate / 4)
  for (let n = 1; clock.now() < begin + (seconds + afterSeconds) * 1000; n += 1) {
    world.write(otherGets === 'own' && n % 2 === 0 ? 'other' : 'placed', SHAPES[shape](n, rate))
    if (n % perBatch === 0) await world.pass(((0.5 + clock.random()) * perBatch) / rate)
  }
  await world.pass(200)

  const eventsOf = (wanted: string) => world.written.filter(({ type }) => type === wanted)
  const late = failing.arrivals.filter(({ n, at }) => at - (world.written[n - 1]?.at ?? 0) > 2000 + successMs)
  return {
    /** From the start of the fault until the last event has arrived that took over two seconds. */
    caughtUpSeconds: (late.reduce((last, { at }) => Math.max(last, at), begin) - begin) / 1000,
    /** The longest delay at the other destination. */
    otherSeconds: longestDelay(other, eventsOf(otherType)),
    /** How many events have waited for the sweeper. */
    swept: late.filter(({ n, at }) => at - (world.written[n - 1]?.at ?? 0) >= 120_000).length,
    lost: eventsOf('placed').length + eventsOf(otherType).length - failing.arrivals.length - other.arrivals.length,
    reordered: countReordered(failing) + countReordered(other),
    duplicates: failing.duplicates + other.duplicates,
    events: world.written.length,
    ...world.logged,
    ...world.counts,
  }
}

function countReordered({ arrivals }: Service): number {
  const groups = [...Map.groupBy(arrivals, ({ n, group }) => group ?? n).values()]
  return groups.flatMap((events) => events.filter(({ n }, index) => n < (events[index - 1]?.n ?? 0))).length
}
