import { holdsAmong } from '../../base/held-group.ts'
import { pluralize, shellQuote } from '../../base/words.ts'
import { listGroups } from '../format.ts'
import { stateNameInListing } from '../state-names.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'

/*
 * What happens to the holds that a redrive touches? Their parked events run in order, whether or not the operator has
 * selected them, up to the first dead letter that stays. Such a *blocker* can be the same event in another handler.
 */

export type Followers = {
  /** For each released hold, the number of parked events that follow its dead letter. */
  readonly counts: readonly number[]
  readonly blockers: readonly DeadLetter[]
}

export const NO_FOLLOWERS: Followers = { counts: [], blockers: [] }

type Passage = {
  readonly isSent: (letter: DeadLetter) => boolean
  /** Whether a release passes this dead letter although it is not sent. */
  readonly isPassed: (letter: DeadLetter) => boolean
}

export function findFollowers(letters: readonly DeadLetter[], { isSent, isPassed }: Passage): Followers {
  const counts: number[] = []
  const blockers: DeadLetter[] = []
  const isParked = ({ item }: DeadLetter): boolean => item.state === 'parked'
  const blocks = (one: DeadLetter): boolean => stateNameInListing(one.item) === 'dead' && !isSent(one) && !isPassed(one)

  for (const { members } of holdsAmong(letters)) {
    if (!members.some(isSent)) continue
    const blocker = members.find(blocks)
    const end = blocker === undefined ? members.length : members.indexOf(blocker)

    const running = members.slice(0, end)
    const following = new Set(running.filter(isParked).map(({ id }) => id))
    if (following.size > 0 && running.some((one) => isSent(one) && !isParked(one))) counts.push(following.size)
    if (blocker !== undefined && members.slice(end).some((one) => isParked(one) || one.id !== blocker.id))
      blockers.push(blocker)
  }

  return { counts, blockers }
}

export function followerNotes({ counts }: Followers): readonly string[] {
  if (counts.length === 0) return []

  const events = counts.reduce((sum, amount) => sum + amount, 0)
  const after = counts.length === 1 ? 'the dead letter of the group is' : 'the dead letters of their groups are'
  return [`${pluralize(events, 'parked event follows', 'parked events follow')} in order, once ${after} handled.`]
}

/** `maxIds` limits how many dead letters the warning names. */
export function blockerWarnings({ blockers }: Followers, maxIds: number | undefined): readonly string[] {
  if (blockers.length === 0) return []

  const named = blockers.map(({ id, name }) => `${shellQuote(id)} of ${name}`)
  const which = blockers.length === 1 ? 'that dead letter' : 'those dead letters'
  return [`Parked events do not run before ${listGroups(named, maxIds)}. Redrive or discard ${which}.`]
}
