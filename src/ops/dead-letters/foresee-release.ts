import { holdsAmong, summarizeHold } from '../../base/held-group.ts'
import { pluralize } from '../../base/words.ts'
import { rowKey } from '../../table/row.ts'
import { findFollowers } from '../holds/parked-followers.ts'
import { type Audience, distinctReleases, releaseCommand, releaseOf, releaseText } from '../holds/release-advice.ts'
import { readRowsOfSources, readWorkerHolds } from '../holds/worker-holds.ts'
import type { Notice } from '../notice.ts'
import { pauseWarnings } from '../pause/paused-letters.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { type DeadLetter, readStoredLetters } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, consumerPart } from '../system.ts'
import { readCurrentNames } from '../wiring/current-names.ts'

/** `counts` has the number of parked events in each released group. `handlers` are known to get such events. */
type Release = { readonly counts: readonly number[]; readonly handlers: readonly string[] }

/** The held groups that still wait for an absent handler after the discard. */
type StillHeld = {
  /** Their ids. */
  readonly holds: ReadonlySet<string | undefined>
  /** How many of them begin with a parked event. A discard wakes those, but they cannot go on. */
  readonly wokenInVain: number
  readonly notices: readonly Notice[]
}

/**
 * Says how many parked events run if these events are discarded, and which pauses delay them. For groups that stay held
 * by an absent handler, it says what releases them. Returns nothing if no group is affected.
 */
export async function foreseeRelease(
  system: CheckedSystem,
  discarded: readonly DeadItem[],
  audience?: Audience,
): Promise<readonly Notice[]> {
  const { message = [], row = [] } = Object.groupBy(discarded, ({ where }) => where)
  const letters = await readLetters(system, message)
  const stillHeld = await findStillHeld(system, letters, message, audience)
  const free = letters.filter(({ hold }) => !stillHeld.holds.has(hold))

  const releases = [releaseInLedgers(free, message), await releaseInOutbox(system, row)]
  const counts = releases.flatMap((one) => one.counts)
  if (counts.length === 0) return stillHeld.notices

  const events = counts.reduce((sum, parked) => sum + parked, 0)
  const handlers = releases.flatMap((one) => one.handlers)
  const texts = [
    `This releases ${pluralize(counts.length, 'held group')}: ${pluralize(events, 'parked event')} will run.`,
    ...(await pauseWarnings(system, handlers, 'Its parked events, and those behind them,')),
  ]
  return [...texts.map((text) => ({ kind: 'released', text })), ...stillHeld.notices]
}

/** After a discard, says what releases the groups that an absent handler still holds. */
export async function reportStillHeld(system: CheckedSystem, discarded: readonly DeadItem[]): Promise<StillHeld> {
  const grouped = discarded.filter(({ where, group }) => where === 'message' && group !== undefined)
  return findStillHeld(system, await readLetters(system, grouped), grouped)
}

async function readLetters(system: CheckedSystem, discarded: readonly DeadItem[]): Promise<readonly DeadLetter[]> {
  return discarded.length === 0 ? [] : (await readStoredLetters(system, { unchecked: new Set() })).letters
}

function isAmong(discarded: readonly DeadItem[]): (letter: DeadLetter) => boolean {
  const keyOf = ({ queueUrl, handler, id }: DeadItem): string => `${queueUrl} ${handler} ${id}`
  const keys = new Set(discarded.map(keyOf))
  return ({ item }) => keys.has(keyOf(item))
}

/** An event that is already discarded is no longer in its hold, so its group finds that. */
async function findStillHeld(
  system: CheckedSystem,
  letters: readonly DeadLetter[],
  discarded: readonly DeadItem[],
  audience?: Audience,
): Promise<StillHeld> {
  const groupOf = ({ handler, source, group, id }: DeadItem): string =>
    JSON.stringify([consumerPart(handler), source, group ?? id])
  const groups = new Set(discarded.map(groupOf))
  const touched = new Set(letters.flatMap(({ item, hold }) => (groups.has(groupOf(item)) ? hold : [])))
  const isDiscarded = isAmong(discarded)
  const remaining = holdsAmong(letters.filter((letter) => touched.has(letter.hold) && !isDiscarded(letter)))
  if (remaining.length === 0) return { holds: new Set(), wokenInVain: 0, notices: [] }

  const names = await readCurrentNames(system)
  const blocked = remaining.filter((hold) => 'handler' in releaseOf(summarizeHold(hold), names))
  const notices = distinctReleases(blocked.map(summarizeHold), names).map((release, n) => {
    const verdict = n === 0 ? `${pluralize(blocked.length, 'group stays', 'groups stay')} held. ` : ''
    const text = `${verdict}${releaseText(release, audience)}.`
    return { kind: 'still-held', text, command: releaseCommand(release) }
  })
  const wokenInVain = blocked.filter(({ head }) => head.item.state === 'parked').length
  return { holds: new Set(blocked.map(({ id }) => id)), wokenInVain, notices }
}

function releaseInLedgers(letters: readonly DeadLetter[], discarded: readonly DeadItem[]): Release {
  const isDiscarded = isAmong(discarded)
  const relevant = letters.filter((letter) => letter.item.state !== 'parked' || !isDiscarded(letter))
  const { counts } = findFollowers(relevant, { isSent: isDiscarded, isPassed: () => false })
  const inHolds = holdsAmong(relevant).flatMap(({ members }) => (members.some(isDiscarded) ? members : []))
  return { counts, handlers: inHolds.flatMap(({ item }) => (item.state === 'parked' ? item.handler : [])) }
}

async function releaseInOutbox(system: CheckedSystem, discarded: readonly DeadItem[]): Promise<Release> {
  const grouped = discarded.flatMap(({ source, group, sequence }) =>
    source === undefined || group === undefined || sequence === undefined ? [] : { source, group, sequence },
  )
  const sources = new Set(grouped.map(({ source }) => source))
  const holds = await readWorkerHolds(system, await readRowsOfSources(system, grouped.map(rowKey), [...sources]))
  const released = holds.filter(({ parked }) => parked > 0)
  return { counts: released.map(({ parked }) => parked), handlers: discarded.map(({ handler }) => handler) }
}
