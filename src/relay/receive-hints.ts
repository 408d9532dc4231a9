import { arrangeRetries, STREAM_HOP } from './arrange-retries.ts'
import type { UnsettledRow } from './decide-retry.ts'
import { fireTimers } from './fire-timers.ts'
import { type HandedGroup, mergeHints, type RetryMark, readHint } from './hints/hint.ts'
import { retryRows } from './retry-rows.ts'
import type { RelayRun } from './run.ts'
import { takeOver } from './take-over.ts'
import { createTimerLines } from './timer-lines.ts'

const REMEMBER_MS = 30_000

/**
 * Processes messages from the relay's internal SQS queues. It sends the busy groups that a stream invocation has passed
 * on, fires the timers that are due, and retries rows after a brief fault.
 *
 * Never rejects, so that SQS does not redeliver a message. A failed message would block its message group for minutes,
 * and the sweeper finds any unsent rows anyway.
 */
export async function receiveHints(run: RelayRun, bodies: readonly string[]): Promise<void> {
  const hints = bodies.flatMap((body) => readHint(body) ?? [])
  if (hints.length < bodies.length)
    run.logger.error('messages that are not hints were dropped', { messages: bodies.length - hints.length })
  if (hints.length === 0) return

  run.marker.outlastThrottling()
  for (const [pk, until] of run.hints.nearUntil) if (until <= run.clock.now()) run.hints.nearUntil.delete(pk)
  for (const [pk, at] of run.hints.failedAt) if (at < run.clock.now() - REMEMBER_MS) run.hints.failedAt.delete(pk)

  const { groups, timers, handedTimers, retries } = mergeHints(hints)
  // One group cannot open a breaker, because it always fails with the same event. If each of its hand-overs tried that
  // event three times, they would queue up, and delay the group at the healthy destinations.
  if (groups.length > 0) for (const sender of run.senders) sender.giveUpEarly()

  // AWS does not say how it counts a batch whose messages come from different chains, so assume the longest.
  const hop = 1 + Math.max(STREAM_HOP, ...hints.map(({ retry }) => retry?.hop ?? 0))
  const sendTimersAndGroups = async (): Promise<void> => {
    const unsentTimers: UnsettledRow[] = []
    const [, ...left] = await Promise.all([
      fireTimers({ ...run, unsentTimers }, timers, createTimerLines(run, 'wake-up')),
      ...groups.map((group) => receiveGroup(run, group)),
    ])
    const { sweeper } = await arrangeRetries(run, [...unsentTimers, ...left.flat()], hop)
    if (sweeper !== undefined) run.telemetry.count('leftToSweeper', sweeper.length)
  }
  await Promise.all([
    sendTimersAndGroups(),
    fireTimers(run, handedTimers, createTimerLines(run, 'hand-over')),
    retryRows(run, retries, hop),
  ])
}

/** Sends a group, and returns the rows that stay pending and have not been given retries yet. */
async function receiveGroup(run: RelayRun, { pk, sequences, marks }: HandedGroup): Promise<readonly UnsettledRow[]> {
  const failedAt = run.hints.failedAt.get(pk) ?? 0
  // If the group has failed while a retry was queued, that was its try. Otherwise slow errors would let retries pile up
  // in front of the group's new events.
  const wasTried = (mark: RetryMark | undefined): boolean => !mark?.isLast && failedAt > (mark?.sentAt ?? failedAt)
  if ([...marks.values()].every(wasTried)) return []

  const left = await takeOver(run, pk, sequences)
  if (left.length > 0 && run.counted('sendFailed') > 0) run.hints.failedAt.set(pk, run.clock.now())

  const givenUp = left.filter(({ key }) => marks.get(Number(key.sk))?.isLast)
  if (givenUp.length > 0) run.telemetry.count('leftToSweeper', givenUp.length)
  return left.filter(({ key }) => marks.get(Number(key.sk)) === undefined)
}
