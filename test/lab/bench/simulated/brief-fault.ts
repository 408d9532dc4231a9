import { traffic } from './overload.ts'
import { type Setup, simulate } from './system.ts'
import { consumerQueues, withConsumers } from './wiring.ts'

const BEFORE_SECONDS = 2
const AFTER_SECONDS = 5

/** The longest delay of an event on its way to each queue. */
type Delays = { readonly failingSeconds: number; readonly healthySeconds: number }

/** One of two queues throttles for some seconds, at 20 events a second. Both queues get every event. */
export function briefFault(setup: Setup, seconds: number): Promise<Delays> {
  const wiring = withConsumers(setup.wiring, 2)
  return simulate({ ...setup, wiring, shards: 1, retriesStream: true }, async (system) => {
    const { scheduler, throttled, sent, events } = system
    const [failing = '', healthy = ''] = consumerQueues(wiring)
    scheduler.in(BEFORE_SECONDS * 1000, () => throttled.add(failing))
    scheduler.in((BEFORE_SECONDS + seconds) * 1000, () => throttled.clear())
    system.start('relay', 'sweeper')
    await traffic(system, 'brief', { rate: 20, seconds: Math.ceil(BEFORE_SECONDS + seconds + AFTER_SECONDS) })
    await system.until(() => sent.filter(({ isNew }) => isNew).length === 2 * events.length)
    const longest = (name: string): number => {
      const arrivals = sent.filter(({ queue, isNew }) => queue === name && isNew)
      return Math.max(...arrivals.map(({ at, body }) => at - (events[JSON.parse(body).data.n]?.called ?? 0))) / 1000
    }
    return { failingSeconds: longest(failing), healthySeconds: longest(healthy) }
  })
}
