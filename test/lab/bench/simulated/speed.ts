import { sqsRecord } from '../../../model/simulator/sqs-record.ts'
import { SOURCE } from '../events.ts'
import { type Setup, type System, simulate } from './system.ts'
import { consumerQueues } from './wiring.ts'

const HOT = { group: 'hot' }
const BURST = 1000
const PER_TRANSACTION = 25

export function quantile(values: readonly number[], share: number): number {
  return values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1] ?? Number.NaN
}

export const p99 = (values: readonly number[]): number => quantile(values, 0.99)

/** Writes events to one group, at most `rate` a second. */
export async function flood({ writer, clock }: System, count: number, rate = Number.POSITIVE_INFINITY): Promise<void> {
  const write = writer()
  for (let n = 0; n < count; n += PER_TRANSACTION)
    await Promise.all([write(...Array(PER_TRANSACTION).fill(HOT)), clock.sleep((1000 * PER_TRANSACTION) / rate)])
}

/** One group gets a burst, or a `rate` for some minutes. Other events of its stream shard arrive meanwhile. */
export function busyGroup(setup: Setup, lasting?: { readonly rate: number; readonly seconds: number }) {
  return simulate({ ...setup, shards: 1 }, async (system) => {
    const { events, sent, scheduler } = system
    const begun = scheduler.now()
    const write = system.writer()
    system.start('relay', 'sweeper', 'consumer')
    await Promise.all([
      flood(system, lasting ? lasting.rate * lasting.seconds : BURST, lasting?.rate),
      system.arrive(300 / (lasting?.seconds ?? 15), 300, () => write({})),
    ])
    await system.allHandled()
    const { hot = [], others = [] } = Object.groupBy(events, ({ group }) => (group ? 'hot' : 'others'))
    if (hot.some(({ started }, n) => started < (hot[n - 1]?.started ?? 0))) throw new Error('the group lost its order')
    return {
      othersP99Ms: p99(others.map(({ called, started }) => started - called)),
      seconds: ((sent.findLast(({ group }) => group === `${SOURCE}/${HOT.group}`)?.at ?? Number.NaN) - begun) / 1000,
      twice: sent.filter(({ isNew }) => !isNew).length,
    }
  })
}

/** The most events a second of one group, for relay and consumer on their own. The handler takes no time. */
export function groupLimits(setup: Setup) {
  return simulate(setup, async (system) => {
    const perSecond = (times: readonly number[]): number => (1000 * BURST) / (Math.max(...times) - Math.min(...times))
    system.start('relay')
    await flood(system, BURST)
    await system.until(() => system.sent.length >= BURST)
    system.start('consumer')
    await system.allHandled()
    return {
      relay: perSecond(system.sent.map(({ at }) => at)),
      consumer: perSecond(system.events.map(({ started }) => started)),
    }
  })
}

/** The requests of a warm consumer for one batch of one group, whose messages have waited `ageMs` in the queue. */
export function batchRequests(setup: Setup, size: number, ageMs = 0): Promise<number> {
  return simulate(setup, async (system) => {
    system.start('relay')
    await system.writer()(...Array(1 + size).fill(HOT))
    await system.until(() => system.sent.length > size)
    await system.clock.sleep(ageMs)
    const queue = system.queue(consumerQueues(setup.wiring)[0])
    let requests = 0
    const consume = system.side.start(
      'consumer',
      system.clients(() => (requests += 1)),
      queue.name,
    )
    // The first batch also stores the manifest and reads the pauses.
    for (const count of [1, size]) {
      requests = 0
      const Records = queue.receive(count).map((message) => sqsRecord(message, queue.arn))
      await consume({ Records } as never, { getRemainingTimeInMillis: () => 30_000 })
      for (const { receiptHandle } of Records) queue.delete(receiptHandle)
    }
    await system.allHandled()
    return requests
  })
}

/** Writers of one group with `auto` numbers: calls `atOnce` in one process, or at a `rate`, each from its own process. */
export function writers(setup: Setup, load: { readonly atOnce: number } | { readonly rate: number }) {
  return simulate(setup, async ({ writer, arrive, events, usage, scheduler }) => {
    const begun = scheduler.now()
    const shared = writer()
    if ('rate' in load) await arrive(load.rate, 100 * load.rate, () => writer()(HOT))
    else await Promise.all(Array.from({ length: load.atOnce }, () => shared(HOT)))
    return {
      failed: events.filter(({ failed }) => failed).length,
      transactions: usage.transactions / events.length,
      perSecond: (1000 * events.length) / (scheduler.now() - begun),
      p99Ms: p99(events.map(({ called, returned }) => returned - called)),
    }
  })
}

/** The p99 of the time from `deliverAt` to the start of the handler, in ms. */
export function timerLateness(setup: Setup, aheadMs: number): Promise<number> {
  return simulate(setup, async (system) => {
    const write = system.writer()
    system.start('relay', 'sweeper', 'consumer')
    await system.arrive(0.5, 300, () => write({ deliverAt: new Date(system.clock.now() + aheadMs) }))
    await system.allHandled()
    const lateness = system.events.map(({ deliverAt, started }) => started - Number(deliverAt))
    if (Math.min(...lateness) < 0) throw new Error('a timer was early')
    return p99(lateness)
  })
}
