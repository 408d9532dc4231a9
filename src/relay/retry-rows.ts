import { nextImmediate } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import { forEachConcurrently } from '../base/pool.ts'
import { LONGEST_CALL_MS } from '../base/time-budget.ts'
import { relayUngrouped } from '../dispatch/relay-rows.ts'
import type { PendingRow, RowImage } from '../table/read-row.ts'
import { isOrderedKey, keyText } from '../table/row.ts'
import type { RetriedKey } from './hints/hint.ts'
import { handOver } from './hints/send-hints.ts'
import { isNearlyDue } from './pending-reasons.ts'
import { readImages } from './read-images.ts'
import { createRowPages } from './row-pages.ts'
import type { RelayRun } from './run.ts'

const CONCURRENT_GROUPS = 100

/**
 * Sends the rows that retries name, if they are still pending. The read is consistent, because a row may just have been
 * sent, discarded or forgotten. Never rejects.
 */
export async function retryRows(run: RelayRun, keys: readonly RetriedKey[], hop: number): Promise<void> {
  const groups = new Map<string, RetriedKey[]>()

  const retry = async (key: RetriedKey, image: RowImage | undefined, readAt: number): Promise<void> => {
    const parsed = image && run.read(image)
    if (parsed?.kind !== 'pending') return
    const { row } = parsed
    if (isNearlyDue(row, readAt) || isStopped(run, row)) return countIfLast(run, key)

    const until = Math.min(key.until, (row.due ?? 0) - LONGEST_CALL_MS)
    if (isOrderedKey(key)) {
      const earlier = groups.get(key.pk) ?? []
      groups.set(key.pk, [...earlier, { ...key, until }])
      return
    }

    const { isSettled } = await relayUngrouped({ ...run, sendsUntil: until }, parsed, readAt)
    if (!isSettled) countIfLast(run, key)
    // This row's next retry can begin before the batch ends. So mark it now, with the others of its request.
    await nextImmediate().then(run.marker.flush)
  }

  const pages = createRowPages<RetriedKey>(async (page) => {
    const readAt = run.clock.now()
    if (run.timeIsUp()) return []
    try {
      const images = await readImages(run, page, 'consistent')
      await Promise.all(page.map((key) => retry(key, images.get(keyText(key)), readAt)))
      return [...images.values()]
    } catch (error) {
      run.logger.warn('rows could not be read', { rows: page.length, reason: errorName(error) })
      return []
    }
  })

  await pages.add(keys.filter(({ until }) => until > run.clock.now()))
  await pages.idle()
  await forEachConcurrently([...groups], CONCURRENT_GROUPS, ([pk, rows]) => retryGroup(run, pk, rows, hop))
}

/**
 * Hands the group over, so that only one invocation sends it. If that fails, the group waits: a busy group has many
 * retries at once, and each of them would send its whole backlog.
 */
async function retryGroup(run: RelayRun, pk: string, rows: readonly RetriedKey[], hop: number): Promise<void> {
  const sequences = rows.map(({ sk }) => Number(sk)).sort((a, b) => a - b)
  const until = Math.max(...rows.map((row) => row.until))
  const isLast = rows.some((row) => row.isLast)
  const isHandedOver = await handOver(run, pk, sequences, { hop, until, isLast, sentAt: run.clock.now() })
  if (!isHandedOver) countIfLast(run, { isLast })
}

/** Whether breakers stop every destination that still needs the row. */
function isStopped(run: RelayRun, row: PendingRow): boolean {
  const waiting = run.destinationsOf(row)?.filter((name) => !row.accepted.has(name)) ?? []
  return waiting.length > 0 && waiting.every((name) => run.destinations.get(name)?.paused(row))
}

function countIfLast(run: RelayRun, { isLast }: Pick<RetriedKey, 'isLast'>): void {
  if (isLast) run.telemetry.count('leftToSweeper')
}
