import type { Logger } from '../base/telemetry.ts'
import { parseTime } from '../base/time.ts'
import type { NewEvent } from '../event/event.ts'
import type { CommitResult, EnqueuedEvent } from './commit.ts'

const DROPPED =
  'dropped a deliverAt, because the key of its event was used or canceled before. To move or repeat an event, give it a `timer` instead of a `key`'
const CANCELED =
  'dropped an event, because a scheduled event with its key was canceled before. It is never sent, so give it another `key`'
const STILL_WAITING =
  'did not send an event now, because an event with its key is scheduled for later. To move an event, give it a `timer` instead of a `key`'
const SUPERSEDED = 'did not set the timer again, because it was moved or cleared after it fired'

/**
 * Logs each event of a commit that will not be delivered when the caller asked for it, for example because its key was
 * used before. The result reports this too, but few callers check it.
 */
export function logDroppedDeliveries(
  logger: Logger,
  caller: 'ctx.commit' | 'transact',
  events: readonly NewEvent[],
  result: CommitResult,
): void {
  for (const [n, written] of result.events.entries()) {
    const fields = { path: `events[${n}]`, state: written.state }
    const warning = warningFor(events[n]?.deliverAt, written)
    if (written.state === 'superseded') logger.info(`${caller} ${SUPERSEDED}`, fields)
    else if (warning !== undefined) logger.warn(`${caller} ${warning}`, fields)
  }
}

function warningFor(wanted: NewEvent['deliverAt'], { inserted, state, deliverAt }: EnqueuedEvent): string | undefined {
  if (wanted === undefined) {
    if (state === 'canceled') return CANCELED
    return state === 'waiting' ? STILL_WAITING : undefined
  }
  const isDropped = inserted ? state === 'canceled' : parseTime(wanted)?.at !== parseTime(deliverAt)?.at
  return isDropped ? DROPPED : undefined
}
