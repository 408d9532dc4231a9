import { GRACE_MS } from '../../../src/table/row.ts'
import { REGION, type Simulator } from '../simulator/simulator.ts'
import { committedOf } from './observations.ts'
import type { Plan } from './plan.ts'
import { destinationsOf } from './row-rules.ts'

/** How soon an event must be sent if its stream record arrives. `BY_SWEEPER_MS` applies if it may need the sweeper. */
const BY_STREAM_MS = 90_000
const BY_SWEEPER_MS = GRACE_MS + 110_000

/**
 * Checks that each event is sent to a healthy queue within a time limit, even while another queue is down. Plans with
 * request faults, a DynamoDB outage or clock skew are not checked, because those can delay any event.
 */
export function watchProgress({ outbox, scheduler, transcript, violation }: Simulator, plan: Plan) {
  const offers = new Set<string>()
  const down = new Set(plan.phases.flatMap(({ outages }) => outages.map(({ target }) => target)))
  const isJudged = plan.faults.length === 0 && !down.has('dynamo') && !Object.values(plan.skews).some(Boolean)
  const hasFlood = plan.phases.some(({ steps }) => steps.some((step) => step.do === 'flood'))
  const losesHints = plan.stream.drops > 0 || hasFlood || plan.hints === 'lossy' || plan.hints === 'lost'
  const bound = losesHints ? BY_SWEEPER_MS : BY_STREAM_MS

  outbox.onChange(({ before, after, at }) => {
    const row = before === undefined && after !== undefined ? committedOf(after, at) : undefined
    if (!isJudged || row?.region !== REGION) return
    scheduler.in(bound, () => {
      const starved = destinationsOf(row).filter((queue) => !down.has(queue) && !offers.has(`${queue} ${row.body}`))
      if (starved.length > 0)
        violation(
          `${starved} is healthy, but ${transcript.nameOf(row.id)} was not sent to it within ${bound / 1000} s of its commit`,
        )
    })
  })
  return { offered: (queue: string, body: string): void => void offers.add(`${queue} ${body}`) }
}
