import { chunksOf } from '../../base/chunks.ts'
import { errorName } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { TimeBudget } from '../../base/time-budget.ts'
import type { Run } from '../../engine/run.ts'
import { sha256 } from '../../event/event.ts'
import type { IndexEntry } from '../../table/queries.ts'
import type { Hint, Hints } from './hint.ts'

/** `timeIsUp`: unlike `over`, it does not become true because no destination answers. */
export type HintingRun = Run & Pick<TimeBudget, 'call'> & { readonly hints: Hints; readonly timeIsUp: () => boolean }

/** A timer gets its wake-up at most this long before its time, in ms: until the next sweep, even if that starts late. */
export const NEAR_MS = 70_000
/** A queue that has failed gets no hint for this long, so that not every batch waits for its timeout. ms */
const PAUSE_MS = 30_000
/** How many rows a wake-up names. With the longest keys of this package, it has about 200 KB. */
const WAKE_UP_KEYS = 100
const CONCURRENT_REQUESTS = 10

/** Asks another invocation to send these rows of a group. If it returns false, the caller has to send them. */
export async function handOver(run: HintingRun, pk: string, sequences: readonly number[]): Promise<boolean> {
  const send = run.hints.handOver
  if (send === undefined) return false
  return sendHint(run, { kind: 'hand-over', pk, sequences }, (body, signal) =>
    send({ body, groupId: sha256(pk), deduplicationId: run.clock.id() }, signal),
  )
}

/** Sends a delayed message for each second in which timers are due. Returns the timers that got none. */
export async function sendWakeUps(run: HintingRun, timers: readonly IndexEntry[]): Promise<readonly IndexEntry[]> {
  const send = run.hints.wakeUp
  if (send === undefined) return timers
  const now = run.clock.now()
  const seconds = Map.groupBy(
    timers.toSorted((a, b) => a.due - b.due),
    ({ due }) => Math.ceil((due - now) / 1000),
  )
  const pages = [...seconds.values()].flatMap((some) => chunksOf(some, WAKE_UP_KEYS))
  const left: IndexEntry[] = []
  await forEachConcurrently(pages, CONCURRENT_REQUESTS, async (page) => {
    const delaySeconds = Math.max(0, Math.ceil(((page.at(-1)?.due ?? 0) - run.clock.now()) / 1000))
    const hint = { kind: 'wake-up', keys: page.map(({ pk, sk }) => ({ pk, sk })) } as const
    if (!(await sendHint(run, hint, (body, signal) => send({ body, delaySeconds }, signal)))) left.push(...page)
  })
  return left
}

async function sendHint(
  run: HintingRun,
  hint: Hint,
  send: (body: string, signal: AbortSignal) => Promise<unknown>,
): Promise<boolean> {
  const { pausedUntil } = run.hints
  if (run.clock.now() < pausedUntil[hint.kind] || run.timeIsUp()) return false
  try {
    await run.call((signal) => send(JSON.stringify(hint), signal))
    return true
  } catch (error) {
    pausedUntil[hint.kind] = run.clock.now() + PAUSE_MS
    run.telemetry.count('hintFailed')
    run.logger.warn('hint could not be sent; events may be late', { hint: hint.kind, reason: errorName(error) })
    return false
  }
}
