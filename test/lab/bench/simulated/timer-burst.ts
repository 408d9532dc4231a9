import { MINUTE } from '../../../support/durations.ts'
import type { Figure } from '../figure.ts'
import { type Setup, simulate } from './system.ts'

export type Burst = {
  readonly timers: number
  /** The timers are spread evenly over this many groups. With 0, they have none. */
  readonly groups: number
  /** How long after a sweep they are due. */
  readonly afterSweepMs?: number
  /** How many calls a second a producer makes to the first group meanwhile. */
  readonly callsPerSecond?: number
}

const PER_CALL = 25

/**
 * Fires timers that are all due at once, and sends them. The write units include setting them, but not those of other
 * calls. The requests are those of relay and sweeper, to DynamoDB and SQS.
 */
export function timerBurst(setup: Setup, { timers, groups, afterSweepMs = 20_000, callsPerSecond = 0 }: Burst) {
  return simulate(setup, async (system) => {
    const { clock, usage, invocations, sent, events } = system
    const write = system.writer()
    const due = clock.now() + 3 * MINUTE + afterSweepMs
    system.start('relay', 'sweeper')
    const names = Array.from({ length: timers }, (_, n) => ({
      deliverAt: new Date(due),
      ...(groups > 0 && { group: `customer-${n % groups}` }),
    }))
    for (let n = 0; n < timers; n += PER_CALL) await write(...names.slice(n, n + PER_CALL))

    await clock.sleep(due - MINUTE - clock.now())
    const earlier = { invocations: invocations.length, transactions: usage.transactions }
    await clock.sleep(MINUTE)
    const calls = 10 * callsPerSecond
    await system.arrive(callsPerSecond, calls, () => system.writer()({ group: 'customer-0' }))
    const failedCalls = events.filter(({ failed }) => failed).length
    await system.until(() => sent.filter(({ isNew }) => isNew).length >= timers + calls - failedCalls)
    const seconds = (clock.now() - due) / 1000

    await clock.sleep(1000)
    const requests = invocations.slice(earlier.invocations).reduce((sum, one) => sum + one.requests, 0)
    const transactions = usage.transactions - earlier.transactions
    return { writeUnits: usage.writeUnits / timers, requests, transactions, seconds, failedCalls }
  })
}

/** Compares 10,000 timers with 1,000, in one group and with a group each. */
export async function groupedTimers(setup: Setup): Promise<readonly Figure[]> {
  const figures: Figure[] = []
  for (const isShared of [true, false]) {
    const burst = (timers: number) => timerBurst(setup, { timers, groups: isShared ? 1 : timers })
    const [few, many] = [await burst(1000), await burst(10_000)]
    const key = isShared ? 'timersOfOneGroup' : 'timersOfOwnGroups'
    const label = `10,000 timers ${isShared ? 'in one group' : 'with a group each'}`
    figures.push(
      { key: `${key}Seconds`, label: `${label}: seconds`, value: many.seconds },
      { key: `${key}Units`, label: '  write units for each', value: many.writeUnits, bound: { atMost: 11.5 } },
      {
        key: `${key}Growth`,
        label: '  requests, against 1,000 timers',
        value: many.requests / few.requests,
        bound: { atMost: 11 },
      },
    )
  }
  return figures
}
