import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { chunksOf } from '../../base/chunks.ts'
import { type HeldGroup, summarizeWorkerHold } from '../../base/held-group.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { type RowKey, rowNames } from '../../table/row.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import type { RowSummary } from '../row-summary.ts'
import { countHeldRows } from '../store/dynamo-held-rows.ts'
import { readSummaries } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'

const CONCURRENT_GROUPS = 16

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

/** Reads those of the dead rows that belong to the workers' sources. */
export async function readRowsOfSources(
  system: CheckedSystem,
  dead: readonly RowKey[],
  sources: readonly string[],
): Promise<readonly RowSummary[]> {
  const keys = dead.filter((key) => sources.includes(rowNames(key)?.source ?? ''))
  const rows: RowSummary[] = []
  for (const page of chunksOf(keys, KEYS_PER_READ)) rows.push(...(await readSummaries(system, page)))
  return rows
}
