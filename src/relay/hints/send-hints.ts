import { chunksOf } from '../../base/chunks.ts'
import { errorName } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { TimeBudget } from '../../base/time-budget.ts'
import type { Run } from '../../dispatch/run.ts'
import { sha256 } from '../../event/event.ts'
import type { IndexEntry } from '../../table/queries.ts'
import type { Hint, Hints } from './hint.ts'

/**
 * The context of a relay or sweeper invocation, plus the internal SQS queues for busy groups and timers (`hints`).
 * `timeIsUp()` is true when the Lambda timeout is near. The inherited `over()` is true then too, but also when all
 * destinations are down.
 */
export type HintingRun = Run & Pick<TimeBudget, 'call'> & { readonly hints: Hints; readonly timeIsUp: () => boolean }

/**
 * A timer that is due within this many milliseconds gets a delayed SQS message, which invokes the relay at the due
 * time. The sweeper looks for such timers every 60 s, and the extra 10 s allow for a sweep that starts late.
 */
export const NEAR_MS = 70_000
/**
 * After a send to one of the relay's internal queues fails, that queue is skipped for this many milliseconds. Otherwise
 * every batch could have to wait for the send to time out.
 */
const PAUSE_MS = 30_000
/**
 * The maximum number of timer row keys in one of the delayed SQS messages that invoke the relay. With the longest
 * possible keys, the message is about 200 KB.
 */
const WAKE_UP_KEYS = 100
const CONCURRENT_REQUESTS = 10

/**
 * Asks another relay invocation to send these rows of a group, through the relay's SQS queue for busy groups. Returns
 * false if that was not possible, and the caller must then send the rows itself.
 */
export async function handOver(run: HintingRun, pk: string, sequences: readonly number[]): Promise<boolean> {
  const send = run.hints.handOver
  if (send === undefined) return false
  return sendHint(run, { kind: 'hand-over', pk, sequences }, (body, signal) =>
    send({ body, groupId: sha256(pk), deduplicationId: run.clock.id() }, signal),
  )
}

/**
 * Sends delayed SQS messages that invoke the relay when the timers are due. Timers that are due in the same second
 * share a message. Returns the timers for which no message could be sent.
 */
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
