import { messagesIn } from '../../ops/status/status-facts.ts'
import { totalsOf } from '../../ops/status/totals.ts'
import type { ApiResponses } from './api.ts'

/* The numbers of the overview and of the navigation. This file also runs in the browser. */

type Status = ApiResponses['status']

/** `count` is undefined if it could not be read. `more`: there are more. `fewer`: there may be fewer. */
export type Figure = {
  readonly name: string
  readonly count: number | undefined
  readonly more?: boolean | undefined
  readonly fewer?: boolean
  readonly bad?: boolean
}

export function figuresOf(status: Status): readonly Figure[] {
  const { pending, scheduled, workers, consumers, dead, paused, planned = [] } = status
  const totals = totalsOf(status)
  const queues = consumers.map(({ queue }) => queue)
  const { count: unstarted = 0, bound } = paused?.unstarted ?? {}
  // `status` counts neither of these as waiting.
  const backlog = {
    name: 'in backlogs',
    count: planned.reduce((sum, { count }) => sum + count, 0),
    more: planned.some(({ capped }) => capped),
  }
  const forPause = {
    name: 'paused, not started',
    count: unstarted,
    more: bound === 'at-least',
    fewer: bound === 'at-most',
  }

  return [
    { name: 'pending', count: pending.count, more: pending.capped },
    ...workers.map(({ source, count, capped }) => ({ name: `pending for workers of ${source}`, count, more: capped })),
    { name: 'in queues', count: queues.some(({ unread }) => unread) ? undefined : messagesIn(queues) },
    { name: 'retrying', count: totals.retrying, bad: true },
    { name: 'waiting', count: totals.waiting },
    ...(planned.length === 0 ? [] : [backlog]),
    ...(paused === undefined ? [] : [forPause]),
    { name: 'dead', count: totals.dead, more: dead.capped, bad: true },
    { name: 'parked', count: totals.parked, bad: true },
    { name: 'scheduled', count: scheduled.count, more: scheduled.capped },
  ]
}

/**
 * Returns the count shown next to *Retries* in the navigation. An event that is merely waiting for a rate limit or for
 * its handler's next page (`planned`) is not counted. It is counted if the handler has already failed on it, or
 * deferred it with `retryLater` (`putOff`). A redriven dead letter that waits for a pause is in another list.
 */
export function retriesIn({ handlers, planned = [] }: Status): number {
  return [
    ...handlers.map(({ retrying, waiting, paused = 0 }) => retrying + waiting - paused),
    ...planned.map(({ failed, putOff = 0 }) => (failed?.count ?? 0) - (failed?.putOff ?? 0) + putOff),
  ].reduce((sum, events) => sum + events, 0)
}
