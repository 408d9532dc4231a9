import { performance } from 'node:perf_hooks'
import { nextImmediate } from '../../base/clock.ts'
import { isOutboxError, OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import { parseTime } from '../../base/time.ts'
import type { Committed } from '../../handler/task/local-report.ts'
import { arrangeRetries, STREAM_HOP } from '../../relay/arrange-retries.ts'
import type { UnsettledRow } from '../../relay/decide-retry.ts'
import { openHints } from '../../relay/hints/hint.ts'
import { beginRun, type RelayOptions, wireRelay } from '../../relay/run.ts'
import { sweepTimers } from '../../relay/sweep/sweep-timers.ts'
import { SCHEDULED_PREFIX } from '../../table/row.ts'
import type { AdvancingClock } from '../clocks.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import { createDateShift } from '../shifted-date.ts'
import { type IdleProbe, type Source, timeoutOf, type WaitOptions, waitFor, waitUntilIdle } from '../wait.ts'
import { createExpiry } from './expired-items.ts'
import type { Progress } from './progress.ts'
import { readDueTimes } from './start-parts.ts'

/** The kit's two ways to advance the clock. `LocalAws` describes them. */
type LocalTime = {
  readonly advanceTime: (ms: number, options?: WaitOptions) => Promise<void>
  readonly skipToNextEvent: (options?: WaitOptions) => Promise<boolean>
  /** Restores `Date`. */
  readonly stop: () => void
}

type Kit = Required<IdleProbe> & {
  readonly connection: LocalAwsConnection & { readonly clock: AdvancingClock }
  readonly idle: (options?: WaitOptions) => Promise<void>
  /** The options of the relay that was started last. */
  readonly relay: () => RelayOptions | undefined
  readonly isStopped: () => boolean
  readonly progress: Progress
}

/** One call of `advanceTime`. `deadline` and `lastAdvanceAt` are values of `performance.now()`. */
type Advance = {
  readonly ms: number
  readonly timeoutMs: number
  readonly deadline: number
  advanced: number
  steps: number
  lastAdvanceAt: number
}

const NEVER = Number.POSITIVE_INFINITY
const TEN_YEARS_MS = 3653 * 86_400_000
/** How long sending due timers may take, in milliseconds of real time. It is generous to allow for slow machines. */
const SENDING_MS = 60_000
/** How far before the kit's clock a new timer may be without a warning. */
const TOLERATED_LAG_MS = 60_000

export function createLocalTime(kit: Kit): LocalTime {
  const { dynamo, outboxTable, clock, address } = kit.connection
  const { speed } = address.scale
  const shift = createDateShift()
  const expireBefore = createExpiry(kit.connection)

  const nextTimer = async (): Promise<number> =>
    Math.min(...(await readDueTimes(dynamo, outboxTable, SCHEDULED_PREFIX)))

  const shiftBy = (ms: number): void => {
    shift.add(ms)
    clock.wake()
  }

  const checkRunning = (): void => {
    if (kit.isStopped()) throw new OutboxError('INVALID_USE', STOPPED)
  }

  const relayFor = (method: string): RelayOptions => {
    const relay = kit.relay()
    if (relay === undefined) throw new OutboxError('INVALID_USE', `${method} ${NEEDS_RELAY}`)
    return relay
  }

  /** Fires the timers that are due by `end`. Returns false if some could not be read. */
  const fireUntil = async (relay: RelayOptions, end: number): Promise<boolean> => {
    const run = beginRun(await wireRelay('startRelay', relay)(), SENDING_MS * speed)
    const unsentTimers: UnsettledRow[] = []
    // Without hints, the sweep fires the timers itself. On AWS the relay would fire them, so they get its retries.
    const { unread } = await sweepTimers({ ...run, hints: openHints(), end, unsentTimers })
    await arrangeRetries(run, unsentTimers, STREAM_HOP + 1)
    return unread === 0
  }

  /** Waits until nothing runs, and returns when the next timer is due. */
  const settle = async (call: Advance): Promise<number> => {
    let timer = NEVER
    // The timers are read as part of the check. An invocation could begin during a later read.
    const timers = {
      pending: () => [],
      catchUp: async () => {},
      remaining: async () => {
        // A kit in which nothing was started, as for `runHandler`, delivers no event.
        if (kit.sources().length > 0) timer = await nextTimer()
        return []
      },
    }

    // Let the sources that an advance has woken begin their invocations.
    await nextImmediate()
    const sources = () => [...kit.sources().map(withoutWaits), timers]
    await waitUntilIdle({ sources, activity: kit.activity }, { timeoutMs: timeLeft(call) })
    checkRunning()
    return timer
  }

  /** Advances to the next due time. Returns false if it has advanced by the rest of the time instead. */
  const step = async (call: Advance): Promise<boolean> => {
    const timer = await settle(call)
    const next = Math.min(timer, ...kit.sources().map((source) => source.nextDue?.() ?? NEVER))
    const gap = Math.max(0, Math.ceil(next - clock.now()))
    const left = call.ms - call.advanced
    const isDue = gap <= left
    if (isDue && timeLeft(call) === 0) throw new OutboxError('TIMED_OUT', 'More timers or retries are due.')
    const relay = isDue && timer === next ? relayFor('advanceTime') : undefined

    const ms = Math.min(gap, left)
    await expireBefore(ms)
    shiftBy(ms)
    call.advanced += ms
    call.steps += 1
    if (ms > 0) call.lastAdvanceAt = performance.now()

    if (relay !== undefined) await fireUntil(relay, timer)
    return isDue
  }

  return {
    advanceTime: async (ms, options = {}) => {
      const call = beginAdvance(ms, options)
      if (speed !== 1) throw new OutboxError('INVALID_USE', WITH_SPEED)
      if (clock.hasAdvanced()) throw new OutboxError('INVALID_USE', DATE_IS_BEHIND)

      const endTurn = await waitFor(shift.takeTurn, {
        timeoutMs: call.timeoutMs,
        describe: () => 'another call of advanceTime to end',
      })
      try {
        checkRunning()
        shiftBy(0)
        while (await step(call));
        await settle(call)
      } catch (error) {
        checkRunning()
        if (!isOutboxError(error, 'TIMED_OUT')) throw error
        const lines = [describeTimeout(call, kit.progress, error.message), ...(await kit.explain().catch(() => []))]
        throw new OutboxError('TIMED_OUT', lines.join('\n'))
      } finally {
        endTurn()
      }
    },
    skipToNextEvent: async (wait) => {
      await kit.idle(wait)
      const next = await nextTimer()
      if (next === NEVER) return false

      const relay = relayFor('skipToNextEvent')
      await expireBefore(Math.max(0, next - clock.now()))
      if (shift.isHeld()) shiftBy(Math.max(0, next - clock.now()))
      else clock.advanceTo(next)

      await waitFor(async () => (await fireUntil(relay, next)) && (await nextTimer()) > next, {
        ...omitUndefined({ timeoutMs: wait?.timeoutMs }),
        describe: () => 'the next event to be sent',
      })
      await kit.idle(wait)
      return true
    },
    stop: shift.release,
  }
}

function beginAdvance(ms: number, options: WaitOptions): Advance {
  if (!Number.isInteger(ms) || ms < 0 || ms > TEN_YEARS_MS)
    throw invalidSetting(
      'advanceTime: ms',
      'must be a whole number of milliseconds from 0 to ten years. Pass a duration, such as 60_000, not a timestamp',
    )
  checkOptions('advanceTime', options, { timeoutMs: true } satisfies Record<keyof WaitOptions, true>)
  const timeoutMs = timeoutOf(options)

  const now = performance.now()
  return { ms, timeoutMs, deadline: now + timeoutMs, advanced: 0, steps: 0, lastAdvanceAt: now }
}

const timeLeft = ({ deadline }: Advance): number => Math.max(0, Math.ceil(deadline - performance.now()))

/** A view of the source that leaves out the work that only waits for its time. */
function withoutWaits(source: Omit<Source, 'stop'>): Omit<Source, 'stop'> {
  return source.running === undefined ? source : { pending: source.running, catchUp: source.catchUp }
}

function describeTimeout(call: Advance, progress: Progress, unfinished: string): string {
  const { ms, timeoutMs, advanced, steps } = call
  return `advanceTime timed out after ${timeoutMs} ms. It has advanced ${advanced} of ${ms} ms in ${steps} ${steps === 1 ? 'step' : 'steps'}. ${adviceFor(call, progress, unfinished)}`
}

/** Chooses the advice by what has happened in the second half of the call. */
function adviceFor({ timeoutMs, lastAdvanceAt }: Advance, progress: Progress, unfinished: string): string {
  const isRecent = (at: number): boolean => performance.now() - at <= timeoutMs / 2
  const isFinishing = isRecent(progress.finishedAt())
  if (isRecent(lastAdvanceAt))
    return isFinishing
      ? `${STILL_FINISHING} Each timer and each retry takes a step. Advance less time if events never stop, or cancel recurring timers.`
      : 'Each timer and each retry takes a step. Advance less time, cancel recurring timers, or raise timeoutMs.'
  return isFinishing || isRecent(progress.returnedAt())
    ? `${STILL_FINISHING} If they never stop, look for a handler that keeps publishing events, or that schedules a time in the past.\n${unfinished}`
    : `Time cannot move while something runs or is due. Look for a handler that does not end, or that schedules a time in the past.\n${unfinished}`
}

/** Returns a warning if a handler has computed a timer from a `Date` that is behind the kit's time, `now`. */
export function describeLaggingTimer(handler: string, { events }: Committed, now: number): string | undefined {
  const times = events.flatMap(({ deliverAt }) => parseTime(deliverAt)?.at ?? [])
  if (!times.some((at) => at > Date.now() && at < now - TOLERATED_LAG_MS)) return undefined
  return `The handler ${handler} has scheduled an event for a time that aws.clock has already passed, because skipToNextEvent and speed leave Date.now() behind. Use aws.advanceTime(ms) instead, which also moves Date.`
}

const STILL_FINISHING = 'Events were still finishing, so raise timeoutMs, or test with fewer events.'
const NEEDS_RELAY =
  'needs to know where the relay sends events. First call deliverTo, or startRelay with queue or routes.'
const WITH_SPEED = 'advanceTime cannot be combined with speed. Remove that option from startLocalAws.'
const DATE_IS_BEHIND =
  'advanceTime cannot follow a skipToNextEvent that has left Date behind. Replace that call with advanceTime, or call advanceTime(0) before it.'
const STOPPED = 'advanceTime needs a running test kit. Await it before you call stop.'
