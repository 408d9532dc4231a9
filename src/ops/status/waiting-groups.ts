import { shellQuote } from '../../base/words.ts'
import { isOrderedKey, keyText } from '../../table/row.ts'
import { formatDuration } from '../format.ts'
import type { InternalConcern } from '../notice.ts'
import type { IndexedRow } from '../store/dynamo-outbox-rows.ts'

/** The rows of a worker source that are late only because they wait behind the postponed first row of their group. */
export type WaitingGroups = { readonly source: string; readonly waitedMs: number }

/**
 * Returns the earliest `due` among the rows that a worker could start: ungrouped rows, and the first row of each group.
 * A worker postpones only that row, so the `due` of the later ones says nothing about the worker's health.
 */
export function earliestStart(rows: readonly IndexedRow[]): number {
  const firsts = new Map<string, IndexedRow>()
  for (const row of rows) {
    const name = isOrderedKey(row) ? row.pk : keyText(row)
    if (row.sk <= (firsts.get(name) ?? row).sk) firsts.set(name, row)
  }
  return [...firsts.values()].reduce((earliest, { due }) => Math.min(earliest, due), Number.POSITIVE_INFINITY)
}

/** Reports the waiting groups, unless one of the other concerns already names a pause, a retry or a hold as their reason. */
export function waitingGroupConcerns(
  groups: readonly WaitingGroups[],
  others: readonly InternalConcern[],
  now: number,
): InternalConcern[] {
  if (others.some(({ kind }) => kind === 'paused' || kind === 'retrying' || kind === 'held')) return []
  return groups.map(({ source, waitedMs }) => ({
    kind: 'retrying',
    text: `an event for the workers of ${shellQuote(source)} has waited ${formatDuration(waitedMs)} for an earlier event of its group, which is running or postponed`,
    since: now - waitedMs,
    command: `list --state worker --worker-source=${shellQuote(source)}`,
  }))
}
