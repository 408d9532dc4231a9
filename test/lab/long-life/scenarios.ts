import { newEvents } from './app.ts'
import { liveBytes } from './heap.ts'
import type { Part } from './parts.ts'
import type { Fault, Target, World } from './world.ts'

const ROUND_EVENTS = 50
const ROUND_MS = 30_000
const WARM_UP_EVENTS = 200
/** Long enough for all retries and leases to end. */
const REST_MS = 300_000
const BACKLOG_EVENTS = 100

const MAX_BYTES_PER_EVENT = 250
/** The bound for a long run, and for a backlog, whose events are in flight while it is measured. */
const MAX_BYTES = 3_000_000
/** A loop that waits only for its responses sends at least 100 requests a second. */
const MAX_REQUESTS_PER_SECOND = 80
/** A scenario ends as soon as it is this far above that rate, because a spinning part can exhaust the memory. */
const RUNAWAY_REQUESTS = 2000

/** The rounds take turns with these. If all requests always failed, a part would never get past its first one. */
const TARGETS: readonly Target[] = [
  ({ draw }) => draw < 0.2,
  ({ action, isMark }) => isMark || action === 'TransactWriteItems',
  ({ action }) => !/Get|Query/.test(action),
  () => true,
]

export type Problem = 'leaks' | 'spins' | 'misses events' | 'met no fault'

export type Result = {
  readonly grownBytes: number
  readonly requestsPerSecond: number
  readonly problems: readonly Problem[]
}

/** Feeds a part new events, round after round. Compares its heap at rest, before and after `events` of them. */
export async function runTraffic(world: World, part: Part, events: number, fault?: Fault): Promise<Result> {
  const { clock, counts } = world
  const { feed, stop, ledger } = part(world)
  let rounds = 0
  let requestsPerSecond = 0
  const heapAfter = async (count: number): Promise<number> => {
    for (let fed = 0; fed < count; fed += ROUND_EVENTS) {
      world.setFault(fault, TARGETS[rounds++ % TARGETS.length] as Target)
      const rate = await play(world, () => Promise.all([feed(newEvents(world, ROUND_EVENTS)), clock.sleep(ROUND_MS)]))
      requestsPerSecond = Math.max(requestsPerSecond, rate)
      world.emptyTables()
    }
    requestsPerSecond = Math.max(requestsPerSecond, await play(world, () => clock.sleep(REST_MS)))
    world.emptyTables()
    return liveBytes(ledger)
  }
  const early = await heapAfter(WARM_UP_EVENTS)
  const grownBytes = (await heapAfter(events)) - early
  if (stop !== undefined) await play(world, stop)

  const problems: Problem[] = []
  if (grownBytes > Math.min(MAX_BYTES, events * MAX_BYTES_PER_EVENT)) problems.push('leaks')
  if (requestsPerSecond > MAX_REQUESTS_PER_SECOND) problems.push('spins')
  if (counts.finished < (fault === undefined ? rounds * ROUND_EVENTS : 1)) problems.push('misses events')
  if (fault !== undefined && counts.faults === 0) problems.push('met no fault')
  return { grownBytes, requestsPerSecond, problems }
}

/** Rows that a poller cannot finish, because their marks fail or they belong to another Region. */
export type Backlog = { readonly isGrouped: boolean; readonly marks?: Fault; readonly region?: string }

/** Gives a poller a backlog. Compares its heap after one minute, when its backoff has settled, and after two. */
export async function runBacklog(world: World, part: Part, { isGrouped, marks, region }: Backlog): Promise<Result> {
  const { clock, counts } = world
  const { feed, stop } = part(world)
  world.setFault(marks, ({ isMark }) => isMark)
  const events = newEvents(world, BACKLOG_EVENTS).map(({ source, data }) => ({
    source,
    data,
    type: 'plain',
    ...(isGrouped && { group: clock.id() }),
  }))
  await play(world, () => Promise.all([feed(events, region), clock.sleep(60_000)]))
  const early = await liveBytes()
  const requestsPerSecond = await play(world, () => clock.sleep(60_000))
  const grownBytes = (await liveBytes()) - early
  if (stop !== undefined) await play(world, stop)

  const problems: Problem[] = []
  if (grownBytes > MAX_BYTES) problems.push('leaks')
  if (requestsPerSecond > MAX_REQUESTS_PER_SECOND) problems.push('spins')
  if (marks !== undefined && counts.faults === 0) problems.push('met no fault')
  return { grownBytes, requestsPerSecond, problems }
}

/** Lets virtual time pass until `work` has finished. Returns the requests per second in that time. */
async function play({ scheduler, counts }: World, work: () => Promise<unknown>): Promise<number> {
  const begun = scheduler.now()
  const { requests } = counts
  let isOver = false
  const sent = (): number => counts.requests - requests
  const seconds = (): number => (scheduler.now() - begun) / 1000
  const isRunaway = (): boolean => sent() > RUNAWAY_REQUESTS + seconds() * MAX_REQUESTS_PER_SECOND
  const passing = scheduler.run(() => isOver || isRunaway(), begun + 3_600_000)
  const working = work().finally(() => (isOver = true))
  const checked = passing.then(() => {
    if (isRunaway()) throw new Error(`spins, with ${sent()} requests in ${seconds()} s`)
    if (!isOver) throw new Error('hangs for an hour of virtual time')
  })
  await Promise.all([working, checked])
  return sent() / seconds()
}
