import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { chunksOf } from '../../base/chunks.ts'
import { type HeldGroup, summarizeWorkerHold } from '../../base/held-group.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { pluralize } from '../../base/words.ts'
import { isOrderedKey, type RowKey, rowNames } from '../../table/row.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import type { RowSummary } from '../row-summary.ts'
import { countHeldRows } from '../store/dynamo-held-rows.ts'
import { readSummaries } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'

const CONCURRENT_GROUPS = 16
const MAX_UNGROUPED_ROWS = 1000

/** Returns the groups that these outbox rows hold, oldest first. Only a worker's dead letter can hold one. */
export async function readWorkerHolds(
  system: CheckedSystem,
  rows: readonly RowSummary[],
): Promise<readonly HeldGroup[]> {
  const holding = rows.filter(({ holds }) => holds)
  const holds: HeldGroup[] = []
  await forEachConcurrently(holding, CONCURRENT_GROUPS, async (row) => {
    const parked = await countHeldRows(system, row)
    if (parked !== undefined) holds.push(summarizeWorkerHold(row, parked, handlerInFailure(row.failure)))
  })
  return holds.sort((a, b) => a.since - b.since || a.id.localeCompare(b.id))
}

/**
 * Reads those of the dead rows that belong to the workers' sources. Each row of a group may hold it, so all of those are
 * read. Of the others, only the first 1,000 are.
 */
export async function readRowsOfSources(
  system: CheckedSystem,
  dead: readonly RowKey[],
  sources: readonly string[],
  unchecked?: Unchecked,
): Promise<readonly RowSummary[]> {
  const own = dead.filter((key) => sources.includes(rowNames(key)?.source ?? ''))
  const keys = [...own.filter(isOrderedKey), ...own.filter((key) => !isOrderedKey(key)).slice(0, MAX_UNGROUPED_ROWS)]
  if (keys.length < own.length)
    unchecked?.add(
      `the handlers of ${pluralize(own.length - keys.length, 'dead row')}: \`dead-letters\` reads them all`,
    )

  const rows: RowSummary[] = []
  for (const page of chunksOf(keys, KEYS_PER_READ)) rows.push(...(await readSummaries(system, page)))
  return rows
}
