import type { Logger } from '../../base/telemetry.ts'
import { parseTime } from '../../base/time.ts'
import type { NewEvent } from '../../event/event.ts'
import type { CommitResult, EnqueuedEvent } from '../../outbox/commit.ts'

const DROPPED =
  'ctx.commit dropped a deliverAt, because the key of its event was used or canceled before. To move or repeat an event, give it a `timer` instead of a `key`'
const SUPERSEDED = 'ctx.commit did not set the timer again, because it was moved or cleared after it fired'

/**
 * Logs each event of a `ctx.commit` that will not be delivered at its requested `deliverAt`, for example because its
 * key was used before. The result of `ctx.commit` reports this too, but few handlers check it.
 */
export function warnDropped(logger: Logger, events: readonly NewEvent[], result: CommitResult): void {
  for (const [n, written] of result.events.entries()) {
    const fields = { path: `events[${n}]`, state: written.state }
    if (written.state === 'superseded') logger.info(SUPERSEDED, fields)
    else if (isDropped(events[n]?.deliverAt, written)) logger.warn(DROPPED, fields)
  }
}

function isDropped(wanted: NewEvent['deliverAt'], { inserted, state, deliverAt }: EnqueuedEvent): boolean {
  if (wanted === undefined) return false
  return inserted ? state === 'canceled' : parseTime(wanted)?.at !== parseTime(deliverAt)?.at
}
