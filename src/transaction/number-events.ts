import { invalidEvent } from '../event/validate.ts'
import type { GroupEnd } from '../table/dynamo-group-end.ts'
import { type Draft, groupOf, OWN_NUMBERS } from './call.ts'

/** The sequence numbers to use for a group's new events that have `sequence: 'auto'`. */
export type Numbering = {
  /** The sequence number of the first new event. Further events are numbered consecutively. */
  readonly next: number
  /** The group's highest stored sequence number, or 0 if there is none. */
  readonly highest: number
  /**
   * Sequence numbers that must be unused for the transaction to succeed. Usually empty. Automatic numbers jump to a new
   * range at midnight UTC. Around that time, a concurrent producer with a skewed clock could choose one of these
   * numbers instead of `next`, and the two writes would not conflict.
   */
  readonly others: readonly number[]
}

/** The maximum clock skew between two producers that is tolerated, in milliseconds. */
const CLOCK_DIFFERENCE_MS = 5 * 60_000

/**
 * A sequence number below this must have been supplied by the caller. Automatic numbers encode the date, and are higher
 * than this for every day since 1997.
 */
const LOWEST_AUTO = 1e13

/**
 * Chooses a group's next sequence number: the highest stored number plus one, but at least today's first number. Each
 * day starts a higher range, so numbers are never reused even after a group's rows have expired.
 *
 * Around midnight UTC, two concurrent producers may therefore choose different numbers, so that their writes would not
 * conflict. To prevent that, each transaction also checks that the other day's number is unused. Only one succeeds:
 *
 *     A, 23:59  reads: highest 57 ── writes 58, if the new day's first number is unused ───────▶ fails, reads again
 *     B, 00:01  reads: highest 57 ───── writes the new day's first number, if 58 is unused ──▶ committed
 */
export function numberingAfter(highest: number | undefined, now: number): Numbering {
  if (highest !== undefined && highest < LOWEST_AUTO)
    throw invalidEvent(
      'events',
      'cannot have "auto" numbers in this group, because its earlier events have numbers of your own. Give a sequence',
    )

  // A day's first sequence number is (days since the Unix epoch) × 10⁹ + 1.
  const nextAt = (time: number) => Math.max((highest ?? 0) + 1, Math.floor(time / 86_400_000) * 1e9 + 1)
  const next = nextAt(now)
  const others = [now - CLOCK_DIFFERENCE_MS, now + CLOCK_DIFFERENCE_MS].map(nextAt).filter((other) => other !== next)
  return { next, highest: highest ?? 0, others }
}

/** Returns why a timer cannot join the group that has this end, or undefined if it can. */
export function whyNoTimer(end: GroupEnd | undefined): string | undefined {
  if (end === undefined) return undefined
  if (end.highest < LOWEST_AUTO) return OWN_NUMBERS
  // Workers look only at the row before theirs. Behind a row that the relay has sent, they would no longer see a hold.
  return end.awaitsWorkers ? "workers handle the group's events" : undefined
}

/** An event's position in its group: its sequence number, and the previous event's sequence number if that is known. */
export type GroupPosition = { readonly sequence: number; readonly prev?: number }

/**
 * Returns each event's position in its group, in the order of `drafts`. Events with `sequence: 'auto'` get their
 * group's next sequence numbers. The entry is undefined for an event that takes no place in a group now, or
 * whose index is not in `placed`.
 */
export function assignPositions(
  drafts: readonly Draft[],
  numberings: ReadonlyMap<string, Numbering>,
  placed: readonly number[],
): (GroupPosition | undefined)[] {
  /** The most recently assigned sequence number in each group. */
  const last = new Map<string, number>()
  return drafts.map((draft, n) => {
    const group = groupOf(draft)
    if (group === undefined || !placed.includes(n)) return undefined

    const { next = Number.NaN, highest } = numberings.get(group) ?? {}
    const before = last.get(group)
    const { sequence: given } = draft.event
    const automatic = before === undefined ? next : before + 1
    const sequence = typeof given === 'number' ? given : automatic
    if (!Number.isSafeInteger(sequence))
      throw invalidEvent(
        'events',
        `cannot be numbered: the group has reached the highest number, ${Number.MAX_SAFE_INTEGER}. Use another group`,
      )

    last.set(group, sequence)
    const prev = before ?? highest
    return prev === undefined || prev >= sequence ? { sequence } : { sequence, prev }
  })
}
