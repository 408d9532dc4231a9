import { type HandleFunction, on, permanentError, retryLater } from '../../../src/consumer/index.ts'

import { isClaimed, type LedgerState, stateOf } from '../../../src/ledger/format/state.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { rowOf } from '../simulator/edges.ts'
import { count, nameOf, openSite, type Site } from '../simulator/site.ts'
import { type Group, LANES, type Lane, type Plan, type Script } from './plan.ts'

export type Written = ReturnType<Site['write']> & { readonly secret: string }
/** One event for one handler. `name` is that of its effect, such as `strict g1`. */
export type Job = { readonly event: Written; readonly handler: string; readonly lane: Lane; readonly name: string }
export type World = ReturnType<typeof openWorld>

const KEEP_RELAYED_MS = 21 * DAY

export const laneOf = (handler: string): Lane => (handler.endsWith('loose') ? 'loose' : 'strict')
export const jobOf = (handler: string, event: Written): Job => ({
  event,
  handler,
  lane: laneOf(handler),
  name: `${handler.slice('c/'.length)} ${event.name}`,
})

/** A consumer that can be stalled and deployed anew, and the model's own record of what people have asked for. */
export function openWorld({ seed, batch }: Plan) {
  const deployed = { strict: 'strict', hasLoose: true, isStalled: false }
  const record = {
    written: [] as Written[],
    /** `lane event` for each handler that was deployed when the event was written. */
    owed: new Set<string>(),
    /** `lane event`: an operator has selected it in its state, and the dry run has counted it. */
    givenUp: new Set<string>(),
    /** Jobs that the running `discard` may end. */
    mayDiscard: new Set<string>(),
    /** Jobs that were discarded before they had an effect. */
    discarded: new Set<string>(),
    /** Jobs that were reported as redriven, and have not run since. */
    redriven: new Set<string>(),
    /** Jobs that have been dead. */
    died: new Set<string>(),
    forgetting: new Set<Written>(),
    /** How often a replay was started, by `lane group`. */
    replays: new Map<string, number>(),
    /** The events that were written under the old name. */
    beforeRename: new Set<string>(),
  }
  const scripts = new Map<string, Script[number][]>()
  const handleAs =
    (handler: string): HandleFunction =>
    async (event, context) => {
      const run = site.faultsAreOff() ? undefined : scripts.get(`${laneOf(handler)} ${nameOf(event)}`)?.shift()
      site.transcript.tell('handler', `runs ${handler} ${nameOf(event)}: ${run ?? 'ok'}`)
      if (run === 'later') throw retryLater({ seconds: 100 })
      if (run !== undefined) throw run === 'throw' ? new Error(String(event.data)) : permanentError(String(event.data))
      await count(handler, event, context)
    }
  const options = { maxAttempts: 2, backoff: { firstSeconds: 100 } }
  const site: Site = openSite({
    seed,
    batch,
    runner: 'Lambda consumer',
    isStalled: () => deployed.isStalled,
    handlers: () => [
      on('t', deployed.strict, handleAs(deployed.strict), { ...options, onDeadLetter: 'hold' }),
      ...(deployed.hasLoose ? [on('t', 'loose', handleAs('loose'), { ...options, onDeadLetter: 'continue' })] : []),
    ],
  })
  const { ledger, outbox, queue, scheduler, until, pass, violation } = site
  const isQuiet = (): boolean => queue.depth().visible + queue.depth().invisible === 0
  const isRunning = (): boolean => ledger.items().some((item) => isClaimed(rowOf(item)))

  return {
    ...site,
    deployed,
    record,
    handlerOf: (lane: Lane): string => `c/${lane === 'loose' ? lane : deployed.strict}`,
    stateOf: ({ event, handler }: Job): LedgerState => stateOf(rowOf(ledger.get(event.id, handler))),
    writeScripted: (group: Group, plans: Partial<Record<Lane, Script>>): void => {
      const secret = `secret-${record.written.length}-`
      const event = { ...site.write(group, { data: secret }), secret }
      const expires = { N: String(Math.floor((scheduler.now() + KEEP_RELAYED_MS) / 1000)) }
      outbox.put({ ...outbox.get(event.key.pk, event.key.sk), expires })
      record.written.push(event)
      for (const lane of LANES) scripts.set(`${lane} ${event.name}`, [...(plans[lane] ?? [])])
      for (const lane of deployed.hasLoose ? LANES : ['strict']) record.owed.add(`${lane} ${event.name}`)
    },
    /** Stops the consumer, and waits for its invocations. So a dry run sees what the command then sees. */
    stall: async (): Promise<void> => {
      deployed.isStalled = true
      await pass(5000)
      await until(() => !isRunning(), MINUTE)
    },
    /** Everything that can make progress does so in bounded time. */
    settle: async (): Promise<void> => {
      deployed.isStalled = false
      if (!(await until(isQuiet, 120 * MINUTE))) violation('stuck: events still wait after two hours without faults')
      await pass(5000)
    },
    age: async (days: number): Promise<void> => {
      await site.restart(days * DAY)
      for (const { pk, sk, expires } of outbox.items())
        if (Number(expires?.N) * 1000 <= scheduler.now()) outbox.delete(pk?.S ?? '', sk?.S)
    },
  }
}
