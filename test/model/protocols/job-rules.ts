import type { HandlerOptions } from '../../../src/consumer/index.ts'
import type { LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import { isClaimed, isClosed, isDone, isGivenUp, stateOf } from '../../../src/ledger/format/state.ts'
import { peakOf } from '../../support/starts.ts'
import { rowOf } from '../simulator/edges.ts'
import { placesOf } from '../simulator/places.ts'
import type { Process } from '../simulator/process.ts'
import type { Site } from '../simulator/site.ts'
import { watchTimeouts } from '../simulator/timeouts.ts'

/** A handler can still start if an operator has closed its row this recently: docs/internals/early-claims.md. */
const NOTICE_MS = 400

type Jobs = {
  readonly events: readonly ReturnType<Site['write']>[]
  readonly handlers: readonly string[]
  readonly pages: number
  readonly options: Pick<HandlerOptions, 'maxAttempts' | 'onDeadLetter' | 'rateLimit'>
}

/** The rules for handlers. A job is `handler event`, and the effect of one of its commits is `job.page`. */
export function watchJobs(site: Site, { events, handlers, pages, options }: Jobs) {
  const { ledger, data, effects, scheduler, violation } = site
  const { maxAttempts = 1, onDeadLetter, rateLimit } = options
  const jobs = events.flatMap((event) =>
    handlers.map((handler) => ({ event, handler, job: `${handler} ${event.name}` })),
  )
  const byName = (job: string) => jobs.find((one) => one.job === job) as (typeof jobs)[number]
  const rowFor = (job: string): LedgerRow | undefined =>
    rowOf(ledger.get(byName(job).event.id, `c/${byName(job).handler}`))
  const told = {
    /** Jobs whose handler has returned without a commit. */
    returned: new Set<string>(),
    /** Events that an operator has tried to stop, and those that a command has reported as stopped or forgotten. */
    abandoned: new Set<string>(),
    stopped: new Set<string>(),
    forgotten: new Set<string>(),
  }
  /** Jobs that have been dead letters. Unless the handler holds its group, they have no place in the order. */
  const displaced = new Set<string>()
  /** The tokens of the claims under which a handler has started, and of those under which it has failed. */
  const [started, failed] = [new Set<string>(), new Set<string>()]
  const interrupted = new Set<Process>()
  const starts: number[] = []
  const crashed = new Set<Process>()
  const timeouts = watchTimeouts(site)
  site.onStop((process, why) => {
    interrupted.add(process)
    if (timeouts.mayCount(process, why)) crashed.add(process)
  })
  const mayHaveCrashed = ({ token }: LedgerRow): boolean => [...crashed].some(({ owns }) => owns(token))

  const checkOrder = (job: string): void => {
    const { event, handler } = byName(job)
    for (const earlier of jobs) {
      if (event.group === undefined || earlier.event.group !== event.group || earlier.event.sequence >= event.sequence)
        continue
      const isHeld = onDeadLetter === 'hold' && earlier.handler === handler
      const isForgotten = told.abandoned.has(earlier.event.name) && rowFor(earlier.job) === undefined
      if (!isDone(rowFor(earlier.job)) && !isForgotten && (isHeld || !displaced.has(earlier.job)))
        violation(`reordered: ${job} runs before ${earlier.job} is finished`)
    }
  }
  const checkStart = (process: Process, job: string, fails: boolean): void => {
    checkOrder(job)
    starts.push(scheduler.now())
    if (rateLimit && peakOf(starts, rateLimit.perSeconds * 1000) > rateLimit.runs)
      violation(`early: ${job} exceeds its rate limit`)
    const row = rowFor(job)
    if (row !== undefined && isClaimed(row) && process.owns(row.token)) {
      if (started.has(row.token)) violation(`doubled: ${job} starts twice under one claim`)
      started.add(row.token)
      if (fails) failed.add(row.token)
    } else if (!interrupted.has(process) && !(isClosed(row) && scheduler.now() - (row?.changed ?? 0) < NOTICE_MS))
      violation(`doubled: ${job} starts without a claim, and is ${stateOf(row)}`)
  }

  data.onChange(({ after, by }) => {
    const effect = after?.pk?.S ?? ''
    const [job = '', page] = effect.split('.')
    const row = rowFor(job)
    const { name } = byName(job).event
    if (after?.n?.N !== '1') violation(`doubled: ${effect}`)
    if (page !== '1' && !effects.includes(`${job}.${Number(page) - 1}`)) violation(`reordered: ${effect} skips a page`)
    if (told.stopped.has(name)) violation(`stopped: ${job} commits`)
    if (!isClaimed(row) || !by?.owns(row?.token ?? '')) violation(`stale: ${job} commits without its claim`)
    checkOrder(job)
  })
  ledger.onChange(({ before, after, by, at }) => {
    const [from, to] = [rowOf(before), rowOf(after)]
    const job = jobs.find(({ event, handler }) => event.id === after?.pk?.S && `c/${handler}` === after.sk?.S)
    if (job === undefined) return
    const wrong = (text: string): void => violation(`${text} (${job.job}: ${stateOf(from)} → ${stateOf(to)})`)
    if (isGivenUp(to)) displaced.add(job.job)
    if (from === undefined) return
    if (isDone(from) && stateOf(to) !== stateOf(from)) wrong('doubled: a finished row has changed its state')
    if (to !== undefined && to.round < from.round) wrong('stale: the round goes back')
    const actions = (item: typeof after): string => item?.history?.L?.map(({ M }) => M?.action?.S).join() ?? ''
    // A command adds its action to the history, and takes it back if it fails.
    const isContinued = actions(after).startsWith(actions(before)) || actions(before).startsWith(actions(after))
    if (!isContinued && actions(after) !== 'forget') wrong('stale: a command has overwritten another')
    if (by?.role !== 'consumer') return
    if (isClaimed(from) && !by.owns(from.token) && from.lease > at)
      wrong('stale: the claim of another process is changed')
    if (to === undefined) return
    if (isClaimed(to) && to.token !== from.token) {
      if (to.runs !== from.runs + 1) wrong('stale: a claim builds on an outdated row')
      if (to.attempts >= maxAttempts) wrong('doubled: a claim follows the last attempt')
      if (stateOf(from) === 'retrying' && from.due > at) wrong('early: a claim does not wait for its backoff')
    }
    // Guarantees, "Crashes": a crash counts only in isolation. A handler that was frozen can also time out.
    const maySpend =
      failed.has(from.token) ||
      (mayHaveCrashed(from) && (from.status === 'alone' || (started.has(from.token) && by.owns(from.token))))
    const spends = to.attempts > from.attempts || (isGivenUp(to) && !isGivenUp(from))
    if (spends && !maySpend && !told.abandoned.has(job.event.name))
      wrong('deadUnrun: an attempt is spent without a failed run')
  })
  ledger.onChange(({ before, after }) => {
    if (['head', 'tail'].some((end) => Number(after?.[end]?.N) < Number(before?.[end]?.N)))
      violation('stale: a hold goes back to an earlier position')
    const isStored = before?.data === undefined && after?.data !== undefined
    if (isStored && ledger.get(after.pk?.S ?? '', '! forgotten')?.forgotten !== undefined)
      violation('reappeared: the message of a forgotten event is stored')
  })

  const checkEnd = (): void => {
    for (const { job, event } of jobs) {
      const row = rowFor(job)
      const isStopped = isClosed(row) || told.forgotten.has(event.name)
      if (
        !effects.includes(`${job}.${pages}`) &&
        !told.returned.has(job) &&
        !(isStopped && told.abandoned.has(event.name))
      )
        violation(`lost: ${job} is ${stateOf(row)}, and has no effect`)
      if (row !== undefined && !isDone(row)) violation(`stuck: ${job} is ${stateOf(row)}`)
    }
    for (const item of ledger.items()) if (item.data !== undefined) violation(`stuck: ${item.sk?.S} is still stored`)
    for (const name of told.forgotten)
      for (const place of placesOf(site, `secret-${name}`)) violation(`reappeared: ${name} in ${place}`)
  }
  const memory = (): unknown => [
    [...Object.values(told), displaced].map((names) => [...names]),
    site
      .rows()
      .filter(isClaimed)
      .map((row) => [started.has(row.token), failed.has(row.token), mayHaveCrashed(row)]),
    rateLimit && starts,
  ]
  return { ...told, starts: checkStart, checkEnd, memory }
}
