import { holdsAmong } from '../../base/held-group.ts'
import { pluralize } from '../../base/words.ts'
import { rowKey } from '../../table/row.ts'
import { findFollowers } from '../holds/parked-followers.ts'
import { readHoldsOfSources } from '../holds/worker-holds.ts'
import { pauseWarnings } from '../pause/paused-letters.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { type DeadLetter, readStoredLetters } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem } from '../system.ts'

/** `counts` has the number of parked events in each released group. `handlers` are known to get such events. */
type Release = { readonly counts: readonly number[]; readonly handlers: readonly string[] }

/** Says how many parked events run if these events are discarded, and which pauses delay them. Returns nothing if none does. */
export async function foreseeRelease(
  system: CheckedSystem,
  discarded: readonly DeadItem[],
): Promise<readonly string[]> {
  const { message = [], row = [] } = Object.groupBy(discarded, ({ where }) => where)
  const releases = await Promise.all([releaseInLedgers(system, message), releaseInOutbox(system, row)])
  const counts = releases.flatMap((one) => one.counts)
  if (counts.length === 0) return []

  const events = counts.reduce((sum, parked) => sum + parked, 0)
  const handlers = releases.flatMap((one) => one.handlers)
  return [
    `This releases ${pluralize(counts.length, 'held group')}: ${pluralize(events, 'parked event')} will run.`,
    ...(await pauseWarnings(system, handlers, 'Its parked events, and those behind them,')),
  ]
}

async function releaseInLedgers(system: CheckedSystem, discarded: readonly DeadItem[]): Promise<Release> {
  if (discarded.length === 0) return { counts: [], handlers: [] }

  const keyOf = ({ queueUrl, handler, id }: DeadItem): string => `${queueUrl} ${handler} ${id}`
  const keys = new Set(discarded.map(keyOf))
  const isDiscarded = ({ item }: DeadLetter): boolean => keys.has(keyOf(item))

  const { letters } = await readStoredLetters(system, { unchecked: new Set() })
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
  const holds = await readHoldsOfSources(system, grouped.map(rowKey), [...sources])
  const released = holds.filter(({ parked }) => parked > 0)
  return { counts: released.map(({ parked }) => parked), handlers: discarded.map(({ handler }) => handler) }
}
