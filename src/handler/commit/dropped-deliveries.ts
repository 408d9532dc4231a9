import type { Logger } from '../../base/telemetry.ts'
import { parseTime } from '../../base/time.ts'
import type { NewEvent } from '../../event/event.ts'
import type { CommitResult, EnqueuedEvent } from '../../transaction/commit.ts'

const USE_TIMER =
  'give it a `timer` and a `deliverAt` instead of a `key`, and cancel the old key in the same commit. Code that cancels the event must then cancel both the old key and the timer'
const DROPPED = `ctx.commit dropped a deliverAt, because the key of its event was used or canceled before. To move or repeat an event, ${USE_TIMER}`
/** Only a replay gets this far. Any other commit fails with `EVENT_CONFLICT`. */
const CANCELED =
  'ctx.commit dropped an event, because a scheduled event with its key was canceled before. It is never sent. Unless it repeats the canceled event, give it another `key`'
const STILL_WAITING = `ctx.commit did not send an event now, because an event with its key is scheduled for later. To move an event, ${USE_TIMER}`
const SUPERSEDED = 'ctx.commit did not set the timer again, because it was moved or cleared after it fired'

/**
 * Logs each event of a `ctx.commit` that will not be delivered when the handler asked for it, for example because its
 * key was used before. The result of `ctx.commit` reports this too, but few handlers check it.
 */
export function logDroppedDeliveries(logger: Logger, events: readonly NewEvent[], result: CommitResult): void {
  for (const [n, written] of result.events.entries()) {
    const fields = { path: `events[${n}]`, state: written.state }
    const warning = warningFor(events[n]?.deliverAt, written)
    if (written.state === 'superseded') logger.info(SUPERSEDED, fields)
    else if (warning !== undefined) logger.warn(warning, fields)
  }
}

function warningFor(wanted: NewEvent['deliverAt'], { inserted, state, deliverAt }: EnqueuedEvent): string | undefined {
  if (wanted === undefined) {
    if (state === 'canceled') return CANCELED
    return state === 'scheduled' ? STILL_WAITING : undefined
  }
  const isDropped = inserted ? state === 'canceled' : parseTime(wanted)?.at !== parseTime(deliverAt)?.at
  return isDropped ? DROPPED : undefined
}
