import { shellQuote } from '../../base/words.ts'
import { keyOf, numberOf, type RowImage, textOf } from '../../table/read-row.ts'
import { rowNames, rowState } from '../../table/row.ts'
import { readSent } from '../../table/sent.ts'
import { LOST_AFTER_MS } from '../wiring/classify-unfinished.ts'

/*
 * Have the workers of a source stopped? They leave no heartbeat, so the scanned rows must tell. A source is *idle* if
 * both rules apply:
 *
 *   1. A row that a worker could start has been due for six hours. That is an ungrouped row, or the first waiting row of
 *      a group. A running worker postpones such a row if it has to wait, but leaves the group's later rows alone.
 *   2. No row of the source was finished in those six hours. A worker that is only behind does not count.
 */

/** The row of a source that has been due for longest. Its key is left out, because the verifier stores this. */
export type OverdueRow = { readonly source: string; readonly shard: string; readonly due: number }

type SeenSource = { readonly source: string; overdue?: OverdueRow; isActive?: true }

/** What a scan has seen of workers so far. It is plain JSON, so that a checkpoint can store it. */
export type WorkerWatch = {
  /** The sources with a row that waits for a worker, or that a worker has finished. */
  readonly sources: SeenSource[]
  /** Whether the partition of the last scanned row has had a waiting row. */
  hasWaitingRow: boolean
}

export function newWorkerWatch(): WorkerWatch {
  return { sources: [], hasWaitingRow: false }
}

type Step = {
  /** When the scan began, in epoch milliseconds. */
  readonly began: number
  /** The partition in which the previous step has ended. */
  readonly afterPk: string | undefined
}

/** Adds the next rows of the scan to `watch`. */
export function watchWorkers(watch: WorkerWatch, images: readonly RowImage[], { began, afterPk }: Step): void {
  const since = began - LOST_AFTER_MS
  let pk = afterPk
  for (const image of images) {
    const key = keyOf(image)
    if (key?.pk !== pk) watch.hasWaitingRow = false
    pk = key?.pk
    const source = key && rowNames(key)?.source
    if (source === undefined) continue

    // A worker's mark names no destination.
    const sent = readSent(image)
    if (sent?.to.length === 0) {
      const seen = entryOf(watch, source)
      if (sent.at > since) seen.isActive = true
    }

    const shard = textOf(image['shard'])
    if (shard === undefined || rowState(shard) !== 'worker' || watch.hasWaitingRow) continue
    watch.hasWaitingRow = true
    const seen = entryOf(watch, source)
    const due = numberOf(image['due']) ?? began
    if (due <= (seen.overdue?.due ?? since)) seen.overdue = { source, shard, due }
  }
}

/** Adds the entry if it is missing. */
function entryOf({ sources }: WorkerWatch, source: string): SeenSource {
  const known = sources.find((one) => one.source === source)
  const entry = known ?? { source }
  if (known === undefined) sources.push(entry)
  return entry
}

/** Returns one row for each idle source. The scan must be complete. */
export function idleRows({ sources }: WorkerWatch): readonly OverdueRow[] {
  return sources.flatMap(({ overdue, isActive }) => (isActive ? [] : (overdue ?? [])))
}

export function idleText({ source }: Pick<OverdueRow, 'source'>): string {
  return `the events of ${shellQuote(source)}: they have waited for a worker for over six hours. Check whether one is running`
}
