import { reasonWithCause } from '../base/errors.ts'
import { AFTER_HANDLER, CAUSED_BY } from '../base/stored-texts.ts'
import { withinTime } from '../base/within-time.ts'
import type { DeliveryResult, Destination } from '../engine/run.ts'
import { type DecodedBody, decodeRerun } from '../event/codec.ts'
import { type Event, uniqueId } from '../event/event.ts'
import { runAttempt } from '../handler/attempt.ts'
import { beginInvocation } from '../handler/invocation.ts'
import { HANDLER_MISSING_MS, type Job, planJobs } from '../handler/jobs.ts'
import { reportUnavailable } from '../handler/ledger-writes.ts'
import { dueBetweenPages } from '../handler/pages.ts'
import { isTurnLost } from '../handler/rate-limit.ts'
import type { Registry } from '../handler/registry.ts'
import { RESULT_LOGS } from '../handler/result-logs.ts'
import { claimRequest, rateOf, type Task, type TaskOutcome } from '../handler/task.ts'
import type { Unavailable } from '../ledger/unavailable.ts'
import { roundFrom } from '../old-formats/hashed-id.ts'
import type { PendingRow } from '../table/read-row.ts'
import { createLock } from './lock.ts'
import type { WorkerTable } from './table.ts'
import { SLICE_MS } from './time-slices.ts'

/** The minimum delay before a postponed outbox row is checked again. */
const SOON_MS = 250
/** How long this worker ignores an event that it cannot handle now. Other workers can take it at once. */
const IGNORE_MS = 5000
/**
 * The timeout for ledger calls. Without it, a request from a client that has no timeouts could occupy a concurrency
 * slot forever.
 */
const LEDGER_MS = 30_000

export type Worker = WorkerTable & {
  readonly registry: Registry
  /** Aborts when no more handlers may start. */
  readonly stop: AbortSignal
  /** Whether another event is waiting for a concurrency slot. */
  readonly isWanted: () => boolean
  /** Called when the rate limit postpones an event, with its due time in epoch milliseconds. */
  readonly onTurn: (due: number) => void
}

/** An event to process. `jobs` has one entry for each handler that still has to run, according to the outbox row. */
type OpenEvent = {
  readonly row: PendingRow
  readonly id: string
  readonly event: Event | undefined
  /**
   * For a legacy event whose id is a hash of its key: its creation time. A later event can reuse the key and thus the
   * id, so the ledger uses this time to tell them apart. Undefined for other events.
   */
  readonly life: number | undefined
  readonly jobs: readonly Job[]
}

/** Maps each handler name to its outcome. */
type Outcomes = Map<string, TaskOutcome>

/**
 * Creates a destination that runs the handlers in this process, so that a worker can reuse the relay's delivery code.
 * Its `send` returns `accepted` once all handlers have finished the event.
 */
export function createHandlerDestination(worker: Worker): Destination {
  const { ledger, clock, logger, leaseMs, stop } = worker
  const lock = createLock()
  return {
    paused: () => false,
    send: async (row) => {
      if (stop.aborted) return { status: 'unsent' }
      const content = worker.contentOf(row)
      const event = content.ok ? content.event : undefined
      const id = event === undefined ? row.id : uniqueId(event)
      const rerun = decodeRerun(row.note ?? '')
      const life = rerun?.round ?? event?.life
      const plan = (content: DecodedBody): readonly Job[] =>
        planJobs({ content, ...(rerun && { rerun }) }, worker.registry)
      const jobs = plan(content).filter(({ name }) => !row.accepted.has(name))
      const open = { row, id, event, life, jobs }
      const isNew = Math.abs(clock.now() - (row.created ?? 0)) < HANDLER_MISSING_MS
      if (isNew && jobs.some(({ kind }) => kind === 'no-handler')) {
        logger.warn('no handler takes this type; the event waits 10 minutes for a new version of the worker', {
          eventId: id,
        })
        return postpone(worker, row, clock.now() + IGNORE_MS)
      }
      // Read the ledger before claiming, which usually saves a failed write if another worker is handling the event.
      // Ignore the row's redrive count here (round 0), so that handlers that succeeded before a redrive still count as
      // done.
      const time = { lease: clock.now() + leaseMs, deadline: 0, signal: stop }
      const arrival = { id, event, round: roundFrom(life, 0), redriven: false }
      const taskOf = (job: Job): Task => ({ job, arrival, time, alone: false })
      const requests = jobs.map((job) => claimRequest(taskOf(job)))
      const decisions = await withinTime(clock, LEDGER_MS, ledger.look(requests), () => NO_ANSWER)
      if ('status' in decisions) return postpone(worker, row, dueAfterNoAnswer(worker, id, decisions))
      const ends: Outcomes = new Map()
      for (const [n, job] of jobs.entries()) {
        const decision = decisions[n]
        if (decision?.status === 'done') ends.set(job.name, decision)
        if (decision?.status !== 'deferred') continue
        const { until, turnGivenAt } = decision
        const lost =
          turnGivenAt && withinTime(clock, LEDGER_MS, isTurnLost(worker, taskOf(job), turnGivenAt), () => false)
        if (!lost || !(await lost))
          ends.set(job.name, { status: 'retry', due: until, because: turnGivenAt ? 'turn' : 'row' })
      }
      let next: readonly Job[] = jobs.filter(({ name }) => !ends.has(name))
      let alone = decisions.some(({ status }) => status === 'suspect')
      const runNext = async (): Promise<void> => {
        for (const { name } of next) ends.delete(name)
        for (const job of next) {
          // On shutdown, leave the remaining handlers to another worker. Check the signal twice, because it can abort
          // during the read.
          if (stop.aborted || !(await worker.isCurrent(row)) || stop.aborted) return
          ends.set(job.name, await runJob(worker, open, job, alone))
        }
      }
      const begun = clock.now()
      while (next.length > 0) {
        await (alone ? lock.alone(runNext) : lock.beside(runNext))
        if (clock.now() - begun >= SLICE_MS && worker.isWanted()) break
        next = dueBetweenPages(ends, clock.now(), () => plan(worker.contentOf(row)))
        alone = false
      }
      return settle(worker, open, ends)
    },
  }
}

const NO_ANSWER = { status: 'unavailable', reason: 'TimeoutError' } as const

/** Reports that the ledger is unavailable, and returns when to retry the event, in epoch milliseconds. */
function dueAfterNoAnswer(worker: Worker, eventId: string, failure: Unavailable): number {
  reportUnavailable(worker, failure, { eventId })
  return worker.clock.now() + IGNORE_MS
}

/** Runs one handler. If it takes longer than `leaseSeconds`, the attempt fails and the worker stops waiting for it. */
async function runJob(
  worker: Worker,
  { row, id, event, life }: OpenEvent,
  job: Job,
  alone: boolean,
): Promise<TaskOutcome> {
  const { clock, leaseMs } = worker
  const { lease, deadline, signal, sleepMs, end } = beginInvocation(clock, leaseMs)
  // On shutdown, a claimed event normally still runs. Stop early only if its handler has a rate limit, because waiting
  // for that limit would delay the shutdown.
  const isStopped = (): boolean => rateOf(job) !== undefined && worker.stop.aborted
  const time = { lease, deadline, signal, sleepMs, isStopped }
  const arrival = { id, event, round: roundFrom(life, row.redrives), redriven: row.redrives > 0 }
  const running = runAttempt(worker, { job: withinLease(worker, job), arrival, time, alone })
  const giveUp = (): TaskOutcome => ({
    status: 'retry',
    due: dueAfterNoAnswer(worker, id, NO_ANSWER),
    because: 'ledger',
  })
  const outcome = await withinTime(clock, leaseMs + LEDGER_MS, running, giveUp).finally(end)
  if (outcome.status !== 'retry' || outcome.because === 'page') return outcome
  // If the handler is paused, back off exponentially: an event that is 10 s old is checked again in 10 s, then in 20 s,
  // and so on, until the pause ends.
  const age = clock.now() - (row.created ?? 0)
  const pauseEnd = worker.ledger.pauses.until(job.name)
  return { ...outcome, due: Math.max(outcome.due, Math.min(clock.now() + age, pauseEnd)) }
}

/**
 * Wraps a job so that it fails with a timeout when its lease expires. Unlike on Lambda, no function timeout would stop
 * a hanging handler.
 */
function withinLease({ clock, leaseMs }: Worker, job: Job): Job {
  if (job.kind !== 'run') return job
  const end = clock.now() + leaseMs
  // Time spent waiting for the rate limit counts against the lease.
  const run: typeof job.run = (context) =>
    withinTime(clock, job.rate === undefined ? leaseMs : end - clock.now(), job.run(context), () => {
      const late = `the handler has not ended after ${leaseMs / 1000} s`
      context.logger.error(`${late} and may still be running; use ctx.signal, or raise leaseSeconds`, {})
      throw Object.assign(new Error(`${late} (leaseSeconds)`), { name: 'TimeoutError' })
    })
  return { ...job, run }
}

/**
 * Combines the handlers' outcomes into a result for the outbox row. The row is accepted if all handlers are done,
 * postponed if any needs a retry, and otherwise becomes a dead letter.
 */
async function settle(worker: Worker, { row, id, life, jobs }: OpenEvent, ends: Outcomes): Promise<DeliveryResult> {
  const { clock, ledger, telemetry } = worker
  const finished = [...ends].flatMap(([name, { status }]) => (status === 'handled' || status === 'done' ? [name] : []))
  if (finished.length === jobs.length) {
    // A redriven event may have been a dead letter because no handler took its type. The ledger lists such events under
    // `<consumer>/-`, so close that entry. Ignore errors, because the entry expires anyway.
    const unhandled = { id, name: `${worker.registry.name}/-` }
    const closing = row.redrives > 0 && ledger.letters.closeMoved(unhandled, roundFrom(life, row.redrives))
    if (closing) await withinTime(clock, LEDGER_MS, closing, () => {}).catch(() => {})
    return { status: 'accepted' }
  }
  // Also record the finished handlers on the outbox row. Their ledger rows have a TTL, and can expire while the event
  // is still postponed or dead. Without this record, those handlers would then run again.
  const isNoted = finished.length === 0 || (await worker.noteFinished(row, finished))
  const dues = [...ends.values()].flatMap((end) =>
    end.status === 'retry' ? [end.due] : end.status === 'suspect' ? [0] : [],
  )
  if (!isNoted || ends.size < jobs.length) dues.push(0)
  for (const end of ends.values()) if (end.status === 'retry' && end.because === 'turn') worker.onTurn(end.due)
  if (dues.length > 0) return postpone(worker, row, Math.min(...dues))
  const refusals: DeliveryResult[] = []
  for (const [name, end] of ends) {
    if (end.status === 'dead') refusals.push(gaveUp(name))
    if (end.status !== 'exhausted') continue
    // A crash here loses nothing, because the outbox row stays pending until it is marked as dead too.
    const marked = await withinTime(clock, LEDGER_MS, ledger.markDead(end.exhausted), () => NO_ANSWER)
    if (marked.status !== 'written')
      return postpone(worker, row, marked.status === 'stale' ? 0 : dueAfterNoAnswer(worker, id, marked))
    telemetry.count('deadLettered')
    worker.logger.error(RESULT_LOGS.dead, {
      eventId: id,
      handler: name,
      attempts: end.exhausted.attempts,
    })
    refusals.unshift(gaveUp(name, end.exhausted.failure))
  }
  return refusals[0] ?? { status: 'unsent' }
}

/**
 * Returns the result that makes an outbox row a dead letter. The error message may contain event data, so it is stored
 * but not logged.
 */
export function gaveUp(handler: string, failure = 'gave up; `show` has the error'): DeliveryResult {
  // The stored reason has a size limit, and the handler's name makes it longer. Split off the cause, so that truncation
  // does not remove it.
  const [error = '', ...causes] = (handler + AFTER_HANDLER + failure).split(CAUSED_BY)
  const reason = reasonWithCause(causes.length === 0 ? [error] : [error, causes.join(CAUSED_BY)])
  return { status: 'refused', reason, logged: `${handler} gave up` }
}

async function postpone(worker: Worker, row: PendingRow, due: number): Promise<DeliveryResult> {
  await worker.postpone(row, Math.max(due, worker.clock.now() + SOON_MS))
  return { status: 'failed' }
}
