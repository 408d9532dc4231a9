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

/** The shortest delay before a row is looked at again. */
const SOON_MS = 250
/** How long this worker ignores an event that it cannot handle now. Other workers can take it at once. */
const IGNORE_MS = 5000
/** How long to wait for the ledger. A client without timeouts would otherwise keep its place without end. */
const LEDGER_MS = 30_000

export type Worker = WorkerTable & {
  readonly registry: Registry
  /** Aborts when no more handlers may start. */
  readonly stop: AbortSignal
  /** Whether another event waits for a place. */
  readonly isWanted: () => boolean
  /** Told when an event comes back for its turn under a rate limit, in ms since 1970. */
  readonly onTurn: (due: number) => void
}

/** An event, and its handlers that the row does not name as finished. */
type OpenEvent = {
  readonly row: PendingRow
  readonly id: string
  readonly event: Event | undefined
  /** Only with a hashed id: where its rounds begin. */
  readonly life: number | undefined
  readonly jobs: readonly Job[]
}

/** How each handler has ended, by its name. */
type Outcomes = Map<string, TaskOutcome>

/**
 * Creates a destination that runs the handlers in this process. It accepts a row when all handlers have finished it.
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
      // A read first: it shows most events that other workers are handling, and saves a write. It asks for round 0, so
      // that after a redrive only handlers run that have not finished.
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
          // After a stop, the next worker runs the other handlers. The stop can also come during the read.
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

/** Reports that the ledger did not answer. Returns when to try again. */
function dueAfterNoAnswer(worker: Worker, eventId: string, failure: Unavailable): number {
  reportUnavailable(worker, failure, { eventId })
  return worker.clock.now() + IGNORE_MS
}

/** Runs one handler. If it has not ended after `leaseSeconds`, its attempt has failed, and the worker goes on. */
async function runJob(
  worker: Worker,
  { row, id, event, life }: OpenEvent,
  job: Job,
  alone: boolean,
): Promise<TaskOutcome> {
  const { clock, leaseMs } = worker
  const { lease, deadline, signal, sleepMs, end } = beginInvocation(clock, leaseMs)
  // A handler that has been claimed still runs after a stop, unless it has to wait for a slot first.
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
  // During a pause, an event waits as long as it is old. So its row is read less and less often.
  const age = clock.now() - (row.created ?? 0)
  const pauseEnd = worker.ledger.pauses.until(job.name)
  return { ...outcome, due: Math.max(outcome.due, Math.min(clock.now() + age, pauseEnd)) }
}

/** Nothing ends a worker's process as Lambda would. So it stops waiting for a handler at the end of the lease. */
function withinLease({ clock, leaseMs }: Worker, job: Job): Job {
  if (job.kind !== 'run') return job
  const end = clock.now() + leaseMs
  // The wait for a slot is a part of the lease.
  const run: typeof job.run = (context) =>
    withinTime(clock, job.rate === undefined ? leaseMs : end - clock.now(), job.run(context), () => {
      const late = `the handler has not ended after ${leaseMs / 1000} s`
      context.logger.error(`${late} and may still be running; use ctx.signal, or raise leaseSeconds`, {})
      throw Object.assign(new Error(`${late} (leaseSeconds)`), { name: 'TimeoutError' })
    })
  return { ...job, run }
}

/** The row is accepted when all handlers are done. It becomes dead when all have ended and one has given up. */
async function settle(worker: Worker, { row, id, life, jobs }: OpenEvent, ends: Outcomes): Promise<DeliveryResult> {
  const { clock, ledger, telemetry } = worker
  const finished = [...ends].flatMap(([name, { status }]) => (status === 'handled' || status === 'done' ? [name] : []))
  if (finished.length === jobs.length) {
    // The event may have been dead because it had no handler. If that ledger row stays open, it only expires later.
    const unhandled = { id, name: `${worker.registry.name}/-` }
    const closing = row.redrives > 0 && ledger.letters.closeMoved(unhandled, roundFrom(life, row.redrives))
    if (closing) await withinTime(clock, LEDGER_MS, closing, () => {}).catch(() => {})
    return { status: 'accepted' }
  }
  // A row that waits or is dead can live longer than the ledger remembers who has finished it.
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
    // The row keeps the event until it is marked as dead. So nothing is lost if the process crashes here.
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

/** Makes a row dead. The text of an error may contain data of the event, so it is stored and not logged. */
export function gaveUp(handler: string, failure = 'gave up; `show` has the error'): DeliveryResult {
  // The handler's name must not push the root cause out of the stored reason.
  const [error = '', ...causes] = (handler + AFTER_HANDLER + failure).split(CAUSED_BY)
  const reason = reasonWithCause(causes.length === 0 ? [error] : [error, causes.join(CAUSED_BY)])
  return { status: 'refused', reason, logged: `${handler} gave up` }
}

async function postpone(worker: Worker, row: PendingRow, due: number): Promise<DeliveryResult> {
  await worker.postpone(row, Math.max(due, worker.clock.now() + SOON_MS))
  return { status: 'failed' }
}
