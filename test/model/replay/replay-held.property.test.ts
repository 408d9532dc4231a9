import * as fc from 'fast-check'
import { it } from 'vitest'
import { type HandleFunction, on, permanentError } from '../../../src/consumer/index.ts'
import { listDeadLetters, type OutboxSystem, redrive, replay } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { faultsOf } from '../simulator/fault-arbitraries.ts'
import { holds } from '../simulator/holds.ts'
import type { Process } from '../simulator/process.ts'
import { count, openSite, type Site } from '../simulator/site.ts'

/**
 * The handler's behavior on each successive run of one event. Once the list is used up, the handler commits normally.
 */
const script = fc.array(fc.constantFrom('ok', 'permanent', 'permanent', 'die', 'commit, die'), { maxLength: 3 })

const plans = fc.record({
  seed: fc.nat(),
  batch: fc.constantFrom(1, 10),
  faults: faultsOf({ consumer: ['TransactWriteItems', 'TransactWriteItems', 'BatchGetItem', 'any'] }, [4, 12, 30]),
  /** Events that have succeeded when the replays begin. */
  old: fc.array(script, { minLength: 1, maxLength: 3 }),
  /** New events that are written at about the time when the replays begin. */
  fresh: fc.array(fc.record({ ms: fc.nat(3000), script }), { minLength: 1, maxLength: 3 }),
  replays: fc.constantFrom(1, 2),
  redrives: fc.array(fc.nat(120_000), { maxLength: 4 }),
})

it("a group's newest event is always handled last, even if a replay causes dead letters", { timeout: 600_000 }, () =>
  holds(plans, 120, async ({ old, fresh, replays, redrives, ...faultPlan }) => {
    const scripts = new Map<number | undefined, string[]>()
    const handleIn =
      (process: Process): HandleFunction =>
      async (event, context) => {
        const run = site.faultsAreOff() ? undefined : scripts.get(event.sequence)?.shift()
        site.transcript.tell(process.name, `runs ${event.sequence}: ${run ?? 'ok'}`)
        await process.clock.sleep(2000)
        if (run === 'permanent') throw permanentError('no')
        if (run !== 'die') await count('h', event, context)
        if (run?.endsWith('die')) await new Promise(() => process.kill('by its handler'))
      }
    const site: Site = openSite({
      ...faultPlan,
      runner: 'Lambda consumer',
      handlers: (process) => [on('t', 'h', handleIn(process), { onDeadLetter: 'hold' })],
    })
    const { scheduler, violation, operate, pass } = site
    const write = (runs: readonly string[]) => void scripts.set(site.write('g').sequence, [...runs])
    const redriveAll = (system: OutboxSystem) => redrive(system, { select: { all: true }, by: 'me' })

    for (const runs of old) scheduler.in(0, () => write(['ok', ...runs]))
    await pass(MINUTE)
    for (const { ms, script } of fresh) scheduler.in(ms, () => write(script))
    for (const ms of redrives) scheduler.in(ms, () => redriveAll(site.systemOf(site.spawn('operator'))).catch(() => {}))
    await pass(1500)
    for (let n = 0; n < replays; n++)
      await operate((system) =>
        replay(system, { force: true, source: 'shop', group: 'g', handlers: ['c/h'], by: 'me', again: true }),
      ).catch((error) => /holds group/.test(error.message) || violation(`replay threw ${error}`))
    await pass(5 * MINUTE)
    await site.stopFaults()
    await pass(10 * MINUTE)
    await operate(redriveAll)
    await pass(10 * MINUTE)

    const order = site.effects.map((effect) => Number(effect.slice('h g'.length)))
    if ([...new Set(order)].join() !== [...scripts.keys()].join()) violation(`reordered: the first runs of ${order}`)
    if (order.at(-1) !== scripts.size) violation(`reordered: ${order} ends with an old event`)
    for (const [sequence, { length }] of Map.groupBy(order, (one) => one))
      if (length > 1 + replays) violation(`doubled: ${sequence} in ${order}`)
    for (const { state } of (await operate(listDeadLetters)).items) violation(`stuck: an event is listed as ${state}`)
    for (const { sk, data } of site.ledger.items()) if (data !== undefined) violation(`stuck: ${sk?.S} is still stored`)
    return site
  }),
)
