import { chunksOf } from '../base/chunks.ts'
import { errorName } from '../base/errors.ts'
import { openLane, relayRows } from '../engine/relay-rows.ts'
import { ROWS_PER_WRITE, writeBatch } from '../engine/write-batch.ts'
import type { ExpectedRow } from '../table/guard.ts'
import { keyOf, numberOf, type RowImage, storedIdOf, textOf } from '../table/read-row.ts'
import { isOrderedKey, type RowKey, rowState } from '../table/row.ts'
import { pendingFrom } from '../table/transitions.ts'
import { createRowPages } from './row-pages.ts'
import type { RelayRun } from './run.ts'

/** A wake-up may come this much too early, because clocks differ. Then the relay waits. ms */
const EARLY_MS = 1_000

/** `due`: in ms, if the index has shown it. */
type TimerKey = RowKey & { readonly due?: number }
type Timer = ExpectedRow & { readonly due: number; readonly image: RowImage }

/**
 * Makes those of the rows pending whose time has come, and sends them. A pending event can no longer be canceled. If the
 * process crashes in between, the sweeper finds a pending row.
 *
 * Returns how late the most overdue one was, in ms, whether or not it could be fired. Never rejects.
 */
export async function fireTimers(run: RelayRun, keys: readonly TimerKey[]): Promise<number> {
  let overdueMs = 0
  const pages = createRowPages<TimerKey>(async (page) => {
    const readAt = run.clock.now()
    const images = await readPage(run, page)
    const timers = (images ?? []).flatMap((image) => dueTimer(run, image) ?? [])
    for (const { due = readAt } of images === undefined ? page : timers) overdueMs = Math.max(overdueMs, readAt - due)
    await Promise.all(chunksOf(timers, ROWS_PER_WRITE).map((some) => fire(run, some, readAt)))
    return images ?? []
  })
  await pages.add(keys)
  await pages.idle()
  return overdueMs
}

/** The read is consistent, because a row may have been written a moment ago. Undefined if it is not made, or fails. */
async function readPage(run: RelayRun, keys: readonly RowKey[]): Promise<readonly RowImage[] | undefined> {
  // Do not use `over` here. Events must become pending at their time even if no destination answers, so that the alarms
  // notice them.
  if (run.timeIsUp()) return undefined
  return run
    .ask((store, signal) => store.readRows(keys, signal, 'consistent'))
    .catch((error: unknown) => void warn(run, keys.length, errorName(error)))
}

/** A foreign row without a Region is fired too. It then becomes dead, with this reason. */
function dueTimer({ regions, clock }: RelayRun, image: RowImage): Timer | undefined {
  const key = keyOf(image)
  const shard = textOf(image['shard'])
  const region = textOf(image['region'])
  const due = numberOf(image['due']) ?? 0
  if (key === undefined || rowState(shard) !== 'waiting' || due > clock.now() + EARLY_MS) return undefined
  return region === undefined || regions.has(region)
    ? { ...key, shard, storedId: storedIdOf(image), due, image }
    : undefined
}

async function fire(run: RelayRun, timers: readonly Timer[], readAt: number): Promise<void> {
  await untilDue(run, Math.max(...timers.map(({ due }) => due)))
  const at = run.clock.now()
  const reasons = new Set<string>()
  const answers = await writeBatch(
    run.clock,
    timers,
    (open, explain) => run.ask((store, signal) => store.fire(open, at, signal, explain)),
    (reason) => reasons.add(reason),
  )
  const failed = [...answers.values()].filter((answer) => answer !== 'written' && answer !== 'stale')
  if (failed.length > 0) warn(run, failed.length, [...reasons].join('; '))
  // Only a foreign row can have both a time and a group. The sweeper sends it in its turn.
  const fired = timers.filter((timer) => answers.get(timer) === 'written' && !isOrderedKey(timer))
  const readings = fired.map((timer) => run.read({ ...timer.image, ...pendingFrom(timer, at) }))
  await Promise.all(readings.map((reading) => relayRows(run, openLane(), { readings: [reading], readAt })))
}

/** Waits until a time, in ms. A sleep may end a little early, so the clock is checked again. */
export async function untilDue({ clock }: RelayRun, due: number): Promise<void> {
  while (clock.now() < due) await clock.sleep(due - clock.now())
}

function warn({ logger }: RelayRun, rows: number, reason: string): void {
  logger.warn('an event could not be sent at its time; the next run tries again', { rows, reason })
}
