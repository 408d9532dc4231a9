import { GRACE_MS } from '../../../src/table/row.ts'
import { REGION, type Stage } from '../stage/stage.ts'
import { committedOf } from './books.ts'
import type { Plan } from './plan.ts'
import { destinationsOf } from './row-rules.ts'

/** How long an event may wait if its stream record arrives, and if only a sweeper finds it. ms */
const BY_STREAM_MS = 90_000
const BY_SWEEPER_MS = GRACE_MS + 110_000

/**
 * What can make progress does so in bounded time: a healthy queue is offered each of its events, also while another queue
 * is down. A crash or a wrong clock may delay any event, so only plans without them are judged.
 */
export function watchProgress({ outbox, scheduler, story, breach }: Stage, plan: Plan) {
  const offers = new Set<string>()
  const down = new Set(plan.chapters.flatMap(({ outages }) => outages.map(({ target }) => target)))
  const isJudged = plan.faults.length === 0 && !down.has('dynamo') && !Object.values(plan.skews).some(Boolean)
  const hasFlood = plan.chapters.some(({ steps }) => steps.some((step) => step.do === 'flood'))
  const losesHints = plan.stream.drops > 0 || hasFlood || plan.hints === 'lossy' || plan.hints === 'lost'
  const bound = losesHints ? BY_SWEEPER_MS : BY_STREAM_MS

  outbox.onChange(({ before, after, at }) => {
    const row = before === undefined && after !== undefined ? committedOf(after, at) : undefined
    if (!isJudged || row?.region !== REGION) return
    scheduler.in(bound, () => {
      const starved = destinationsOf(row).filter((queue) => !down.has(queue) && !offers.has(`${queue} ${row.body}`))
      if (starved.length > 0)
        breach(`${starved} is healthy, but was not offered ${story.nameOf(row.id)} within ${bound / 1000} s`)
    })
  })
  return { offered: (queue: string, body: string): void => void offers.add(`${queue} ${body}`) }
}
