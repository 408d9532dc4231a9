import { isOutboxError, type NewEvent } from '../../../../src/index.ts'
import { DATA, SOURCE, TYPE } from '../events.ts'
import { createCloud } from './cloud.ts'
import type { Throttling } from './dynamo.ts'
import { createLambda, type LambdaOptions } from './lambda.ts'
import { type ConsumerSetup, ourSide, peerSide } from './sides.ts'
import { consumerQueues, type Role, type Wiring } from './wiring.ts'

export type Setup = LambdaOptions &
  ConsumerSetup & {
    readonly wiring: Wiring
    readonly peer?: boolean
    /** Decides the round trips, and the random numbers of the package. */
    readonly seed?: string
    /** Of the stream. Default: 4, like a new on-demand table. */
    readonly shards?: number
    /** Default: the table takes every write. */
    readonly throttling?: Throttling
    /** How long a handler takes for an event, in ms. Default: no time. */
    readonly handlerMs?: (event: Names) => number
  }

export type Names = { readonly key?: string; readonly group?: string; readonly deliverAt?: Date }

/** When `transact` was called for an event, when it returned, and when its first handler started. ms */
type Times = Names & { readonly called: number; returned: number; failed: boolean; started: number }

export type System = ReturnType<typeof createSystem>

const LONGEST_MS = 6 * 3_600_000

/** Plays a scenario in virtual time, and returns its result. */
export async function simulate<Result>(setup: Setup, scenario: (system: System) => Promise<Result>): Promise<Result> {
  const system = createSystem(setup)
  const { scheduler } = system
  const results: Result[] = []
  scheduler.in(0, async () => results.push(await scenario(system)))
  await scheduler.run(() => results.length > 0, scheduler.now() + LONGEST_MS)
  if (results[0] === undefined) throw new Error('the scenario did not end')
  return results[0]
}

function createSystem(setup: Setup) {
  const { wiring, peer = false, shards = 4, handlers = 1, throttling, handlerMs } = setup
  const cloud = createCloud(wiring, throttling, setup.seed)
  const { scheduler, clock } = cloud
  const events: Times[] = []
  const runs = new Set<string>()
  let finished = 0
  const handle = async ({ data }: { readonly data: unknown }, handler: string): Promise<void> => {
    const { n } = data as { n: number }
    const event = events[n]
    if (event === undefined || runs.has(`${n} ${handler}`)) return cloud.fail('an event was handled twice')
    runs.add(`${n} ${handler}`)
    event.started ||= scheduler.now()
    if (handlerMs !== undefined) await clock.sleep(handlerMs(event))
    finished += 1
  }
  const side = peer ? peerSide(cloud, wiring, handle) : ourSide(cloud, wiring, handle, setup)
  const lambda = createLambda(cloud, wiring, side.start, setup)
  const sweep = (): void => {
    void lambda.invoke('sweeper', {})
    scheduler.in(wiring.sweepEveryMs, sweep)
  }
  const until = async (isDone: () => boolean): Promise<void> => {
    while (!isDone()) await clock.sleep(100)
  }
  return {
    ...cloud,
    wiring,
    side,
    events,
    invocations: lambda.invocations,
    until,
    /** Connects the triggers of these functions. */
    start: (...roles: readonly Role[]): void => {
      if (roles.includes('sweeper') && !peer) sweep()
      for (const mapping of side.mappings.filter(({ role }) => roles.includes(role))) {
        if (mapping.queue === undefined) lambda.connectStream(mapping, side.table, shards)
        else lambda.connectQueue(mapping)
      }
    },
    /** Starts a process. Each call of its function is one transaction. */
    writer: () => {
      const transact = side.writer()
      return async (...all: readonly Names[]): Promise<void> => {
        const own = all.map((names) => ({ ...names, called: scheduler.now(), returned: 0, failed: false, started: 0 }))
        const first = events.push(...own) - own.length
        const failed = await transact(
          all.map(
            (names, n) => ({ source: SOURCE, type: TYPE, data: { ...DATA, n: first + n }, ...names }) as NewEvent,
          ),
        ).then(
          () => false,
          (error) => isOutboxError(error, 'TRANSACTION_BUSY') || Promise.reject(error),
        )
        for (const event of own) Object.assign(event, { failed, returned: scheduler.now() })
      }
    },
    /** Calls `write` at random times, `rate` times a second on average. */
    arrive: async (
      rate: number,
      count: number,
      write: (n: number) => Promise<void>,
      random = clock.random,
    ): Promise<void> => {
      const writes: Promise<void>[] = []
      for (let n = 0; n < count; n++) {
        await clock.sleep((-1000 * Math.log(1 - random())) / rate)
        writes.push(write(n))
      }
      await Promise.all(writes)
    },
    /** Also waits a second for the last marks and deletes. */
    allHandled: () =>
      until(
        () => finished === events.filter(({ failed }) => !failed).length * handlers * consumerQueues(wiring).length,
      ).then(() => clock.sleep(1000)),
  }
}
