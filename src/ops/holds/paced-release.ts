import { countParked, holdsAmong } from '../../base/held-group.ts'
import { pluralize } from '../../base/words.ts'
import type { Pace } from '../pace.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'

/*
 * How does a redrive keep its rate if one message releases a whole group? It counts the group's parked events as sent,
 * and waits that much longer before the next group. Within a group, the consumer or worker sets the speed.
 */

export type ReleasePace = {
  /** Call this once a group is released. It delays whatever is sent next. */
  readonly count: (parked: number) => void
  /** Says which groups had more parked events than one second allows. */
  readonly warnings: () => readonly string[]
}

export function createReleasePace(pace: Pace, perSecond: number): ReleasePace {
  let tooLong = 0
  let longest = 0
  return {
    count: (parked) => {
      if (parked > perSecond) tooLong += 1
      longest = Math.max(longest, parked)
      pace.spend(parked)
    },
    warnings: () => {
      if (tooLong === 0) return []
      const groups = pluralize(tooLong, 'held group has', 'held groups have')
      return [
        `${groups} more parked events than the limit of ${perSecond} a second, up to ${longest.toLocaleString('en')}. The limit delays the next group, but each group runs its own events without a pause. To limit those, give the handler a \`rateLimit\`.`,
      ]
    },
  }
}

/** The number of parked events in each hold that has any, by the hold's id. */
export function parkedByHold(letters: readonly DeadLetter[]): ReadonlyMap<string | undefined, number> {
  const counts = holdsAmong(letters).map(
    ({ id, members }) => [id, countParked(members.map(({ item }) => item))] as const,
  )
  return new Map(counts.filter(([, parked]) => parked > 0))
}
