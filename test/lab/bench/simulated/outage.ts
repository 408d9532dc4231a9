import type { Figure, Part } from '../figure.ts'
import { allSent, LOADED, traffic } from './overload.ts'
import { simulate } from './system.ts'
import { consumerQueues, readWiring, type Wiring, withConsumers } from './wiring.ts'

const SEEDS = 10
const BOUND_SECONDS = 45
/** For how many seconds the destination hangs. */
const HANGS = { outageRecoverySeconds: 15, longOutageRecoverySeconds: 60 }

/** How soon the relay catches up after one of two destinations has hung, in virtual time. Each figure is the worst of its seeds. */
export const measureOutage: Part = async (say) => {
  const wiring = withConsumers(readWiring({ reservedConcurrency: 10 }), 2)
  const figures: Figure[] = []
  let sentAgain = 0
  for (const [key, hangSeconds] of Object.entries(HANGS)) {
    let worst = 0
    for (let seed = 1; seed <= SEEDS; seed++) {
      const result = await outage(wiring, hangSeconds, seed)
      say(`a hang of ${hangSeconds} s, seed ${seed} of ${SEEDS}: ${result.seconds.toFixed(1)} s`)
      worst = Math.max(worst, result.seconds)
      sentAgain = Math.max(sentAgain, result.sentAgainPercent)
    }
    const label = `a destination hangs for ${hangSeconds} s: seconds to recover, worst of ${SEEDS} seeds`
    figures.push({ key, label, value: worst, bound: { atMost: BOUND_SECONDS } })
  }
  return [
    ...figures,
    { key: 'outageSentAgainPercent', label: '  % sent again, worst', value: sentAgain, bound: { atMost: 0 } },
  ]
}

/** `seconds`: from the end of the outage until the last event arrived that took more than two seconds. */
export function outage(wiring: Wiring, hangSeconds: number, seed: number) {
  return simulate({ ...LOADED, wiring, seed: `outage-${seed}` }, async (system) => {
    const { hanging, scheduler } = system
    const [down = ''] = consumerQueues(wiring)
    const end = scheduler.now() + 1000 * hangSeconds
    hanging.add(down)
    scheduler.at(end, () => hanging.clear())
    system.start('relay', 'sweeper')
    // A group that is still behind when the events end waits for the sweeper, which is far beyond the bound.
    await traffic(system, `customer${seed}`, { rate: 60, seconds: hangSeconds + BOUND_SECONDS + 5, groups: 50 })
    const arrivals = await allSent(system)
    const late = (arrivals[0] ?? []).filter(({ waitMs }) => waitMs > 2000)
    return {
      seconds: (late.reduce((last, { at }) => Math.max(last, at), end) - end) / 1000,
      sentAgainPercent: 100 * (system.sent.length / arrivals.flat().length - 1),
    }
  })
}
