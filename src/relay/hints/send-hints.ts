import { chunksOf } from '../../base/chunks.ts'
import { errorName } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { FAST_FAILURE_MS, type TimeBudget } from '../../base/time-budget.ts'
import type { DispatchRun } from '../../dispatch/run.ts'
import { sha256 } from '../../event/event.ts'
import type { IndexEntry } from '../../table/queries.ts'
import { GRACE_MS, type RowKey } from '../../table/row.ts'
import type { Hint, Hints, RetryMark } from './hint.ts'

/**
 * The context of a relay or sweeper invocation, plus the internal SQS queues for busy groups and timers (`hints`).
 * `timeIsUp()` is true when the Lambda timeout is near. The inherited `over()` is true then too, but also when all
 * destinations are down.
 */
export type HintingRun = DispatchRun &
  Pick<TimeBudget, 'call'> & { readonly hints: Hints; readonly timeIsUp: () => boolean }

/**
 * A timer that is due within this many milliseconds gets a delayed SQS message, which invokes the relay at the due
 * time. The sweeper looks for such timers every 60 s, and the extra 10 s allow for a sweep that starts late.
 */
export const NEAR_MS = 70_000
/**
 * After a hint has failed slowly, hints of its kind are not sent for this many milliseconds. Otherwise every batch
 * could have to wait for the send to time out.
 */
const PAUSE_MS = 30_000
/**
 * These pauses are short, because a timer or a retry needs its hint. A stream invocation can send a group itself, but
 * would cause duplicates if it kept doing so while retries hand that group over.
 */
const PAUSE_AFTER_FAST_FAILURE_MS = {
  'hand-over': 1_000,
  'wake-up': 1_000,
  timers: 1_000,
  retry: 0,
  'retry-hand-over': 0,
}
/** Each hint of a retry has its own pause, so that its failure delays no other kind of hint. */
const RETRY_KINDS = { 'wake-up': 'retry', 'hand-over': 'retry-hand-over' } as const
/**
 * The maximum number of row keys in one of the delayed SQS messages that invoke the relay. With the longest
 * possible keys, the message is about 200 KB.
 */
const WAKE_UP_KEYS = 100
const CONCURRENT_REQUESTS = 10
/**
 * The delays of a row's retries. Each is about twice the one before plus 5, so a fault of T seconds delays the row by
 * about 2T + 5 at most.
 */
const RETRY_SECONDS = [2, 7, 18, 41, 88]
const LAST_SCHEDULING_HOP = 10

/**
 * Asks another relay invocation to send these rows of a group, through the relay's SQS queue for busy groups. Returns
 * false if that was not possible.
 */
export async function handOver(
  run: HintingRun,
  pk: string,
  sequences: readonly number[],
  retry?: RetryMark,
): Promise<boolean> {
  const send = run.hints.handOver
  if (send === undefined) return false
  return sendHint(run, { kind: 'hand-over', pk, sequences, retry }, (body, signal) =>
    send({ body, groupId: sha256(pk), deduplicationId: run.clock.id() }, signal),
  )
}

/**
 * Asks another relay invocation to fire up to 100 due timers of the group `pk`. They have their own message group, so
 * they need not wait until the group's backlog is sent. Returns false if that was not possible.
 */
export async function handOverTimers(run: HintingRun, pk: string, timers: readonly RowKey[]): Promise<boolean> {
  const send = run.hints.handOver
  if (send === undefined) return false
  if (timers.length === 0) return true
  return sendHint(run, { kind: 'timers', keys: timers.map(({ pk, sk }) => ({ pk, sk })) }, (body, signal) =>
    send({ body, groupId: `timers-${sha256(pk)}`, deduplicationId: run.clock.id() }, signal),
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

/**
 * Returns the delays of the retries that an invocation may schedule, in seconds. `hop` is its position in its chain.
 *
 * Lambda stops a chain of about 16 invocations as a recursive loop. Ours normally ends after four: stream, hand-over,
 * retry, hand-over. It grows only if a timer or a hand-over fails in a batch that also has a retry. A long chain means
 * that the fault is no longer new, so it leaves out the early retries. It then grows ever more slowly, and ends at 12.
 */
export function retryDelays(hop: number): readonly number[] {
  return hop > LAST_SCHEDULING_HOP ? [] : RETRY_SECONDS.slice(Math.max(0, Math.floor((hop - 3) / 2)))
}

/**
 * Schedules all retries of these rows at once. If each retry sent the next, the chain would grow with each. Returns
 * false if none was scheduled.
 */
export async function sendRetries(run: HintingRun, keys: readonly RowKey[], hop: number): Promise<boolean> {
  const { wakeUp } = run.hints
  const [first, ...others] = retryDelays(hop).flatMap((delaySeconds, n, delays) =>
    chunksOf(keys, WAKE_UP_KEYS).map((page) => ({ page, delaySeconds, nextSeconds: delays[n + 1] })),
  )
  if (wakeUp === undefined || first === undefined) return false

  const send = ({ page, delaySeconds, nextSeconds }: typeof first): Promise<boolean> => {
    const isLast = nextSeconds === undefined
    // Stopping halfway to the next retry leaves time for the last requests and marks.
    const until = run.clock.now() + (isLast ? GRACE_MS : ((delaySeconds + nextSeconds) / 2) * 1000)
    const hint = { kind: 'wake-up', keys: page, retry: { hop, until, isLast } } as const
    return sendHint(run, hint, (body, signal) => wakeUp({ body, delaySeconds }, signal))
  }

  // The first message goes alone. If it fails, Lambda may retry the rows, and no wake-up must send them too.
  if (!(await send(first))) return false
  await forEachConcurrently(others, CONCURRENT_REQUESTS, async (message) => void (await send(message)))
  return true
}

async function sendHint(
  run: HintingRun,
  hint: Hint,
  send: (body: string, signal: AbortSignal) => Promise<unknown>,
): Promise<boolean> {
  const { pausedUntil } = run.hints
  const kind = hint.retry === undefined || hint.kind === 'timers' ? hint.kind : RETRY_KINDS[hint.kind]
  const begun = run.clock.now()
  if (begun < pausedUntil[kind] || run.timeIsUp()) return false

  try {
    await run.call((signal) => send(JSON.stringify(hint), signal))
    return true
  } catch (error) {
    const now = run.clock.now()
    pausedUntil[kind] = now + (now - begun > FAST_FAILURE_MS ? PAUSE_MS : PAUSE_AFTER_FAST_FAILURE_MS[kind])
    run.telemetry.count('hintFailed')
    run.logger.warn('hint could not be sent; events may be late', { hint: kind, reason: errorName(error) })
    return false
  }
}
