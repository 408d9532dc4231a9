import type { Cancel, TimerKey } from '../event/event.ts'
import { invalidEvent, type ValidEvent } from '../event/validate.ts'
import { timerRowKey } from '../table/timer-row.ts'

/**
 * A named timer that a call sets or clears. `draftIndex` is the index in `drafts` of the event to schedule, and is missing
 * if the timer is cleared. `path` locates the timer in the caller's input, such as `events[1]`.
 */
export type TimerUse = TimerKey & { readonly path: string; readonly draftIndex?: number }

/**
 * Lists the named timers that a call sets or clears. Throws `INVALID_EVENT` if the call sets the same timer twice, or
 * both sets and clears it.
 */
export function timersOf(
  drafts: readonly { readonly event: ValidEvent; readonly path: string }[],
  cancels: readonly Cancel[],
): readonly TimerUse[] {
  if (cancels.length === 0 && drafts.every(({ event }) => event.timer === undefined)) return []

  const uses = new Map<string, TimerUse>()
  const add = (use: TimerUse): void => {
    const { pk } = timerRowKey(use)
    const before = uses.get(pk)
    if (before?.draftIndex !== undefined)
      throw invalidEvent(
        `${use.path}.timer`,
        `is also the timer of ${before.path}. Name each timer once: setting it cancels its waiting event`,
      )
    uses.set(pk, before ?? use)
  }

  for (const [draftIndex, draft] of drafts.entries()) {
    const { source, timer } = draft.event
    if (timer !== undefined) add({ source, timer, path: draft.path, draftIndex })
  }
  for (const [n, cancel] of cancels.entries()) if ('timer' in cancel) add({ ...cancel, path: `cancels[${n}]` })

  return [...uses.values()]
}
