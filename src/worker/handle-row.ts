import { given } from '../base/options.ts'
import { withinTime } from '../base/within-time.ts'
import type { Answer, Destination } from '../engine/run.ts'
import { decodeRerun } from '../event/codec.ts'
import { type Event, uniqueId } from '../event/event.ts'
import type { Registry } from '../handler/handler.ts'
import { beginInvocation } from '../handler/invocation.ts'
import { HANDLER_MISSING_MS, planJobs } from '../handler/jobs.ts'
import type { Job, RunOutcome } from '../handler/run.ts'
import { runHandler } from '../handler/run-handler.ts'
import { nameEvent } from '../ledger/ledger-row.ts'
import type { Unavailable } from '../ledger/unavailable.ts'
import { roundFrom } from '../old-formats/hashed-id.ts'
import type { PendingRow } from '../table/read-row.ts'
import { createGate } from './gate.ts'
import type { WorkerTable } from './table.ts'

/** The shortest delay before a row is looked at again. */
const SOON_MS = 250
/** How long this worker ignores an event that it cannot handle now. Other workers can take it at once. */
const IGNORE_MS = 5000
/** How long to wait for the ledger. A client without timeouts would otherwise keep its place without end. */
const LEDGER_MS = 30_000

export type Handling = WorkerTable & {
  readonly registry: Registry
  /** Aborts when no more handlers may start. */
  readonly stop: AbortSignal
}

/** An event, and its handlers that the row does not name as finished. */
type Task = {
  readonly row: PendingRow
  readonly id: string
  readonly event: Event | undefined
  /** Only with a hashed id: where its rounds begin. */
  readonly life: number | undefined
  readonly jobs: readonly Job[]
}

/** How each handler has ended, by its name. */
type Ends = Map<string, RunOutcome>

/**
 * Creates a destination that runs the handlers in this process. It accepts a row when all handlers have finished it.
 */
export function createHandling(handling: Handling): Destination {
  const { ledger, clock, logger, leaseMs, stop } = handling
  const gate = createGate()
  return {
    paused: () => false,
    send: async (row) => {
      if (stop.aborted) return { status: 'unsent' }
      const content = handling.contentOf(row)
      const event = content.ok ? content.event : undefined
      const id = event === undefined ? row.id : uniqueId(event)
      const rerun = decodeRerun(row.note ?? '')
      const life = rerun?.round ?? event?.life
      const jobs = planJobs({ content, ...(rerun && { rerun }) }, handling.registry).filter(
        ({ name }) => !row.accepted.has(name),
      )
      const task = { row, id, event, life, jobs }
      const isNew = Math.abs(clock.now() - (row.created ?? 0)) < HANDLER_MISSING_MS
      if (isNew && jobs.some(({ metric }) => metric !== undefined)) {
        logger.warn('no handler takes this type; the event waits 10 minutes for a new version of the worker', {
          eventId: id,
        })
        return postpone(handling, row, clock.now() + IGNORE_MS)
      }
      // A read first: it shows most events that other workers are handling, and saves a write. It asks for round 0, so
      // that after a redrive only handlers run that have not finished.
      const first = { id, round: roundFrom(life, 0), lease: clock.now() + leaseMs, alone: false }
      const requests = jobs.map((job) => ({ ...job, ...first, about: { event: event && nameEvent(event) } }))
      const decisions = await withinTime(clock, LEDGER_MS, ledger.look(requests), () => NO_ANSWER)
      if ('status' in decisions) return postpone(handling, row, unavailable(handling, id, decisions))
      const ends: Ends = new Map()
      for (const [n, { name }] of jobs.entries()) {
        const decision = decisions[n]
        if (decision?.status === 'done') ends.set(name, decision)
        if (decision?.status === 'deferred') ends.set(name, { status: 'retry', due: decision.until })
      }
      const open = jobs.filter(({ name }) => !ends.has(name))
      const alone = decisions.some(({ status }) => status === 'suspect')
      const run = async (): Promise<void> => {
        for (const job of open) {
          // After a stop, the next worker runs the other handlers. The stop can also come during the read.
          if (stop.aborted || !(await handling.isCurrent(row)) || stop.aborted) return
          ends.set(job.name, await runJob(handling, task, job, alone))
        }
      }
      if (open.length > 0) await (alone ? gate.alone(run) : gate.beside(run))
      return settle(handling, task, ends)
    },
  }
}

const NO_ANSWER = { status: 'unavailable', reason: 'TimeoutError' } as const

/** Reports that the ledger did not answer. Returns when to try again. */
function unavailable(
  { telemetry, logger, ledger, clock }: Handling,
  eventId: string,
  { reason, detail }: Unavailable,
): number {
  telemetry.count('ledgerUnavailable')
  logger.warn('ledger unavailable', { eventId, reason, ...given({ detail }), table: ledger.tableName })
  return clock.now() + IGNORE_MS
}

/** Runs one handler. If it has not ended after `leaseSeconds`, its attempt has failed, and the worker goes on. */
async function runJob(
  handling: Handling,
  { row, id, event, life }: Task,
  job: Job,
  alone: boolean,
): Promise<RunOutcome> {
  const { clock, leaseMs } = handling
  const run: Job['run'] = (context) =>
    withinTime(clock, leaseMs, job.run(context), () => {
      const late = `the handler has not ended after ${leaseMs / 1000} s`
      context.logger.error(`${late} and may still be running; use ctx.signal, or raise leaseSeconds`, {})
      throw Object.assign(new Error(`${late} (leaseSeconds)`), { name: 'TimeoutError' })
    })
  const invocation = beginInvocation(clock, leaseMs)
  const round = roundFrom(life, row.redrives)
  const delivery = { id, event, round, receiveCount: 1, redriven: row.redrives > 0 }
  const running = runHandler(handling, { ...delivery, ...invocation, job: { ...job, run }, alone })
  const giveUp = (): RunOutcome => ({ status: 'retry', due: unavailable(handling, id, NO_ANSWER) })
  const outcome = await withinTime(clock, leaseMs + LEDGER_MS, running, giveUp).finally(invocation.end)
  if (outcome.status !== 'retry') return outcome
  // During a pause, an event waits as long as it is old. So its row is read less and less often.
  const doubled = 2 * clock.now() - (row.created ?? 0)
  return { ...outcome, due: Math.max(outcome.due, Math.min(doubled, handling.ledger.pauses?.until(job.name) ?? 0)) }
}

/** The row is accepted when all handlers are done. It becomes dead when all have ended and one has given up. */
async function settle(handling: Handling, { row, id, life, jobs }: Task, ends: Ends): Promise<Answer> {
  const { clock, ledger, telemetry } = handling
  const finished = [...ends].flatMap(([name, { status }]) => (status === 'handled' || status === 'done' ? [name] : []))
  if (finished.length === jobs.length) {
    // The event may have been dead because it had no handler. If that ledger row stays open, it only expires later.
    const unhandled = { id, name: `${handling.registry.name}/-` }
    const closing = row.redrives > 0 && ledger.letters?.closeMoved(unhandled, roundFrom(life, row.redrives))
    if (closing) await withinTime(clock, LEDGER_MS, closing, () => {}).catch(() => {})
    return { status: 'accepted' }
  }
  // A row that waits or is dead can live longer than the ledger remembers who has finished it.
  const isNoted = finished.length === 0 || (await handling.noteFinished(row, finished))
  const dues = [...ends.values()].flatMap((end) =>
    end.status === 'retry' ? [end.due] : end.status === 'suspect' ? [0] : [],
  )
  if (!isNoted || ends.size < jobs.length) dues.push(0)
  if (dues.length > 0) return postpone(handling, row, Math.min(...dues))
  const refusals: Answer[] = []
  for (const [name, end] of ends) {
    if (end.status === 'dead') refusals.push(gaveUp(name))
    if (end.status !== 'exhausted') continue
    // The row keeps the event until it is marked as dead. So nothing is lost if the process crashes here.
    const marked = await withinTime(clock, LEDGER_MS, ledger.markDead(end.exhausted), () => NO_ANSWER)
    if (marked.status !== 'written')
      return postpone(handling, row, marked.status === 'stale' ? 0 : unavailable(handling, id, marked))
    telemetry.count('deadLettered')
    handling.logger.error('event became a dead letter', {
      eventId: id,
      handler: name,
      attempts: end.exhausted.attempts,
    })
    refusals.unshift(gaveUp(name, end.exhausted.failure))
  }
  return refusals[0] ?? { status: 'unsent' }
}

/** Makes a row dead. The text of an error may contain data of the event, so it is stored and not logged. */
export function gaveUp(handler: string, failure = 'gave up; `show` has the error'): Answer {
  return { status: 'refused', reason: `${handler}: ${failure}`, logged: `${handler} gave up` }
}

async function postpone(handling: Handling, row: PendingRow, due: number): Promise<Answer> {
  await handling.postpone(row, Math.max(due, handling.clock.now() + SOON_MS))
  return { status: 'failed' }
}
