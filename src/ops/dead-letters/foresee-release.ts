import { pluralize } from '../../base/words.ts'
import { rowKey } from '../../table/row.ts'
import { findFollowers } from '../holds/parked-followers.ts'
import { readHoldsOfSources } from '../holds/worker-holds.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { type DeadLetter, readStoredLetters } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem } from '../system.ts'

/** Says how many parked events run if these events are discarded. Returns nothing if none does. */
export async function foreseeRelease(
  system: CheckedSystem,
  discarded: readonly DeadItem[],
): Promise<readonly string[]> {
  const { message = [], row = [] } = Object.groupBy(discarded, ({ where }) => where)
  const counts = (await Promise.all([countInLedgers(system, message), countInOutbox(system, row)])).flat()
  if (counts.length === 0) return []

  const events = counts.reduce((sum, parked) => sum + parked, 0)
  return [`This releases ${pluralize(counts.length, 'held group')}: ${pluralize(events, 'parked event')} will run.`]
}

async function countInLedgers(system: CheckedSystem, discarded: readonly DeadItem[]): Promise<readonly number[]> {
  if (discarded.length === 0) return []

  const keyOf = ({ queueUrl, handler, id }: DeadItem): string => `${queueUrl} ${handler} ${id}`
  const keys = new Set(discarded.map(keyOf))
  const isDiscarded = ({ item }: DeadLetter): boolean => keys.has(keyOf(item))

  const { letters } = await readStoredLetters(system, { unchecked: new Set() })
  const relevant = letters.filter((letter) => letter.item.state !== 'parked' || !isDiscarded(letter))
  return findFollowers(relevant, { isSent: isDiscarded, isPassed: () => false }).counts
}

async function countInOutbox(system: CheckedSystem, discarded: readonly DeadItem[]): Promise<readonly number[]> {
  const grouped = discarded.flatMap(({ source, group, sequence }) =>
    source === undefined || group === undefined || sequence === undefined ? [] : { source, group, sequence },
  )
  const sources = new Set(grouped.map(({ source }) => source))
  const holds = await readHoldsOfSources(system, grouped.map(rowKey), [...sources])
  return holds.map(({ parked }) => parked).filter((parked) => parked > 0)
}
