import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { chunksOf } from '../../base/chunks.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { ALL_DEAD_SHARDS, keyText, type RowKey } from '../../table/row.ts'
import { wrongCursor } from '../paging.ts'
import type { RowSummary } from '../row-summary.ts'
import { type IndexedRow, indexedRows, readSummaries } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'

const CONCURRENT_SHARDS = 4

/** Reads the outbox rows that are dead letters, 100 at a time, ordered by group and sequence number. */
export async function eachDeadRow(
  system: CheckedSystem,
  visit: (rows: readonly RowSummary[]) => Promise<void>,
  signal?: AbortSignal,
): Promise<void> {
  // Read all keys before calling `visit`, because `visit` may remove rows from the GSI that is being paged through.
  const keys: RowKey[] = []
  await forEachConcurrently(ALL_DEAD_SHARDS, CONCURRENT_SHARDS, async (shard) => {
    for await (const rows of indexedRows(system, shard)) {
      keys.push(...rows.map(({ pk, sk }) => ({ pk, sk })))
      if (signal?.aborted) return
    }
  })
  keys.sort(byGroupAndNumber)

  for (const page of chunksOf(keys, KEYS_PER_READ)) {
    if (signal?.aborted) return
    const rows = await readSummaries(system, page)
    await visit(rows.filter(({ state }) => state === 'dead').sort(byGroupAndNumber))
  }
}

function byGroupAndNumber(a: RowKey, b: RowKey): number {
  if (a.pk === b.pk) return a.sk < b.sk ? -1 : Number(a.sk > b.sk)
  return a.pk < b.pk ? -1 : 1
}

/** Lazily yields the dead outbox rows of one shard, each with its pagination cursor. */
export async function* deadRowsOf(
  system: CheckedSystem,
  shard: string,
  limit: number,
  position?: string,
): AsyncGenerator<readonly [RowSummary, string]> {
  const after = position === undefined ? undefined : parsePosition(position)
  for await (const page of indexedRows(system, shard, { limit, after })) {
    const rows = new Map((await readSummaries(system, page)).map((row) => [keyText(row), row]))
    for (const { pk, sk, due } of page) {
      const row = rows.get(keyText({ pk, sk }))
      if (row?.state === 'dead') yield [row, JSON.stringify({ pk, sk, due })]
    }
  }
}

function parsePosition(position: string): IndexedRow {
  try {
    return JSON.parse(position)
  } catch {
    throw wrongCursor()
  }
}
