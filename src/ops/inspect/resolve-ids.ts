import { OutboxError } from '../../errors.ts'
import { invalidSetting, isText } from '../../options.ts'
import { readEverywhere } from '../ledger/read-event.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { eventIdOf, mayHaveOtherId, onlyId } from './find-event.ts'
import {
  type Known,
  type Search,
  type SearchOptions,
  searchIndex,
  searchLedgers,
  searchOutbox,
  searchQueues,
} from './search.ts'

const BEGINNING = /^[0-9a-f][0-9a-f-]{5,34}$/

/**
 * Turns what a person has typed into whole ids: the first characters of an id (at least 6), or the id that another
 * program gave its event or row. Other text is returned unchanged. Throws `INVALID_SETTING` if several events fit, or
 * none fits a beginning, and errors of the AWS SDK unchanged.
 */
export async function resolveIds(
  system: OutboxSystem,
  typed: readonly string[],
  options: SearchOptions = {},
): Promise<readonly string[]> {
  const checked = checkSystem('resolveIds', system)
  if (!Array.isArray(typed) || !typed.every(isText))
    throw invalidSetting('resolveIds', 'must be given a list of event ids, or of their first characters')
  const ids: string[] = []
  for (const text of typed) ids.push(await resolveId(checked, text, { ...options, unchecked: new Set() }))
  return ids
}

async function resolveId(system: CheckedSystem, text: string, search: Search): Promise<string> {
  if (!mayHaveOtherId({ id: text }) || (await readEverywhere(system, text)).handlings.length > 0) return text
  const isBeginning = BEGINNING.test(text)
  const isExact = ({ id, event }: Known): boolean =>
    id === text || event?.id === text || id === `${event?.source}/${text}`
  const fits = (known: Known): boolean => isExact(known) || (isBeginning && known.id.startsWith(text))
  const ofRow = (row: Parameters<typeof eventIdOf>[0]): Known => ({ id: eventIdOf(row), event: { id: row.summary.id } })
  const places: readonly (() => Promise<readonly Known[]>)[] = [
    async () => {
      const { found } = await searchLedgers(system, fits, search)
      const rows = await searchIndex(system, ({ id }) => id === undefined || fits({ id }))
      // A foreign row that a handler has seen is in both tables, under two ids.
      return [...found, ...rows.filter((row) => fits(row) && !found.some(({ event }) => event?.id === row.id))]
    },
    async () => (await searchQueues(system, fits, search)).map(({ letter }) => letter),
    async () => ((await searchOutbox(system, (row) => fits(ofRow(row)), search)) ?? []).map(ofRow),
  ]
  for (const place of places) {
    const found = await place()
    const exact = found.filter(isExact)
    const id =
      onlyId(exact, 'have this id', 'Use one of these') ??
      onlyId(found, `have an id that starts with ${text}`, 'Use more characters')
    if (id !== undefined) return id
  }
  if (!isBeginning) return text
  throw new OutboxError(
    'INVALID_SETTING',
    `No open event has an id that starts with ${text}. For a finished event, use its whole id, or its source and key.`,
  )
}
