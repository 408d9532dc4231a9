import { permanentError } from '../../../src/base/errors.ts'
import { type HandlerContext, on, retryLater } from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite, type Site } from '../simulator/site.ts'
import { HANDLERS, LATER_SECONDS, MAX_ATTEMPTS, type Plan } from './plan.ts'

/** A process reads pauses every 10 s, and a read takes a moment. */
const PAUSE_READ_MS = 15_000

export type Written = ReturnType<Site['write']> & { readonly secret: string }
export type World = ReturnType<typeof openWorld>

/** The consumer with its scripted handlers, and what operators were told. A job is `handler event`. */
export function openWorld(plan: Plan) {
  const told = {
    /** Events that an operator has tried to discard or forget. They need not have an effect. */
    givenUp: new Set<string>(),
    /** Jobs that were reported as discarded. */
    discarded: new Set<string>(),
    /** Events whose `forget` has begun, and not ended. */
    forgetting: new Set<Written>(),
    /** When each secret was reported as forgotten. */
    forgotten: new Map<string, number>(),
    /** Events of which `forget` has reported that nothing remains. */
    gone: new Set<string>(),
    pausedAt: undefined as number | undefined,
  }
  const scripts = new Map<string, string[]>()
  const failures = new Map<string, number>()
  const notBefore = new Map<string, { readonly at: number; readonly process: Process }>()
  let stops = 0

  const checkStart = (process: Process, job: string, attempt: number): void => {
    const now = site.scheduler.now()
    const isFaultFree = (one: Process): boolean => site.wire.met(one).length === 0 && one.isAlive()
    if (attempt - 1 > (failures.get(job) ?? 0) + stops && plan.outages.length + plan.faults.length === 0)
      site.violation(`deadUnrun: ${job} is in attempt ${attempt}`)
    if (job.startsWith('strict') && now > (told.pausedAt ?? now) + PAUSE_READ_MS && isFaultFree(process))
      site.violation(`early: ${job} runs although it is paused`)
    const wait = notBefore.get(job)
    if (wait !== undefined && now < wait.at && [wait.process, process].every(isFaultFree))
      site.violation(`early: ${job} has not waited`)
  }
  const handle = async (process: Process, handler: string, event: Event, context: HandlerContext): Promise<void> => {
    const job = `${handler} ${nameOf(event)}`
    const run = site.faultsAreOff() ? undefined : scripts.get(job)?.shift()
    const reason = String(event.data)
    site.transcript.tell(process.name, `runs ${job}: ${run ?? 'ok'}`)
    checkStart(process, job, context.attempt)
    if (told.gone.has(nameOf(event)) && site.wire.met(process).length === 0)
      site.violation(`untrue: nothing remained of ${nameOf(event)}, and ${handler} gets it`)
    if (run === 'permanent' || run === 'throw') {
      failures.set(job, (failures.get(job) ?? 0) + 1)
      throw run === 'throw' ? new Error('broken', { cause: new Error(reason) }) : permanentError(reason)
    }
    if (run === 'later' || run === 'all later') {
      notBefore.set(job, { at: site.scheduler.now() + LATER_SECONDS * 1000, process })
      throw retryLater({ seconds: LATER_SECONDS, all: run === 'all later', reason })
    }
    if (run === 'die') return new Promise(() => process.kill('by its handler'))
    if (run === 'slow') await process.clock.sleep(20_000)
    await count(handler, event, context)
    if (run === 'commit, die') return new Promise(() => process.kill('by its handler, afterwards'))
  }

  const site: Site = openSite({
    ...plan,
    handlers: (process) =>
      HANDLERS.map((name) =>
        on('t', name, (event, context) => handle(process, name, event, context), {
          maxAttempts: MAX_ATTEMPTS,
          onDeadLetter: name === 'strict' && plan.runner !== 'worker' ? 'hold' : 'continue',
        }),
      ),
    // A process that had begun before may still send what it has read.
    onAccept: ({ queue, entry, by }) => {
      for (const [secret, at] of told.forgotten)
        if (by !== undefined && by.born > at && JSON.stringify(entry).includes(secret))
          site.violation(`reappeared: ${by.name} sent ${secret} to ${queue}`)
    },
  })
  site.onStop(() => (stops += 1))

  const written: Written[] = []
  for (const [n, event] of plan.events.entries())
    site.scheduler.in(event.at * 1000, () => {
      const secret = `secret-${n}`
      const one = { ...site.write(event.group, { data: secret }), secret }
      written.push(one)
      for (const handler of HANDLERS) scripts.set(`${handler} ${one.name}`, [...event[handler]])
    })
  return { ...site, plan, told, written }
}
