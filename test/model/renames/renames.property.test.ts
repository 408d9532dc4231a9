import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { permanentError } from '../../../src/index.ts'
import { discard, redrive } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { runs } from '../runs.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import type { FaultPlan } from '../simulator/simulator.ts'
import { RUNNERS } from '../simulator/site.ts'
import { type Deployments, openDeployments } from './deployments.ts'

/** Three names of the work `book`. `mail` keeps its name, and its retries deliver the events again. */
const NAMES = ['book', 'book-load', 'record'] as const
type Name = (typeof NAMES)[number]
const versionOf = (name: Name): readonly string[] => [`${name}:book`, 'mail']

const OPERATIONS = {
  consumer: ['BatchExecuteStatement', 'TransactWriteItems', 'BatchGetItem', 'UpdateItem', 'UpdateItem', 'any'],
}

const name = fc.constantFrom(...NAMES)
const step = fc.record({
  /** One name is a rename or a rollback, and two are a canary. */
  deploy: fc.option(fc.uniqueArray(name, { minLength: 1, maxLength: 2 }), { freq: 3 }),
  groups: fc.array(fc.constantFrom('g', 'h', undefined), { maxLength: 4 }),
  /** Which earlier event the relay sends again. */
  duplicate: fc.option(fc.nat(), { freq: 2 }),
  seconds: fc.constantFrom(1, 4, 9, 12, 40, 70, 70, 200, 2100, 3400),
  redrives: fc.constantFrom(false, false, false, true),
})
const plan = fc.record({
  faultPlan: fc.record<FaultPlan>({
    seed: fc.nat(),
    faults: faultsOf(OPERATIONS, [1, 4, 12, 70]),
    outages: outagesOf('dynamo'),
  }),
  steps: fc.array(step, { minLength: 2, maxLength: 7 }),
  /** What the handlers do in each successive run. Once the list is used up, they commit. */
  acts: fc.array(fc.constantFrom('ok', 'ok', 'throw', 'throw', 'refuse', 'die', 'slow'), {
    maxLength: 24,
    size: 'max',
  }),
})

/** The redrives of "Rename a handler" in docs/guides/changes.md, for each other name. */
async function redriveTo(site: Deployments, current: Name): Promise<void> {
  const others = NAMES.filter((one) => one !== current).map((one) => `c/${one}`)
  for (const handler of others) {
    // `--as` always runs an event, so the operator discards those that a third name has finished.
    const finished = site
      .rows()
      .filter(({ name, status, closed }) => others.includes(name) && status === 'done' && !closed)
    const ids = finished.map(({ id }) => id)
    await site
      .operate(async (system) => {
        if (ids.length > 0) await discard(system, { by: 'ann', reason: 'booked', select: { ids, handler } })
        await redrive(system, { by: 'ann', select: { handler }, as: `c/${current}` })
      })
      .catch(unlessFaultsAreOn(site))
  }
  await site.redriveAll().catch(unlessFaultsAreOn(site))
}

const unlessFaultsAreOn = (site: Deployments) => (error: unknown) => {
  if (site.faultsAreOff()) throw error
}

it.each(RUNNERS)(
  'in a %s, each effect happens once or is listed, through renames, canaries, rollbacks and faults',
  { timeout: 900_000 },
  async (runner) => {
    const property = fc.asyncProperty(plan, async ({ faultPlan, steps, acts }) => {
      const site = openDeployments({ runner, first: versionOf('book'), ...faultPlan })
      const script = [...acts]
      site.act = async ({ process }) => {
        const act = script.shift()
        if (act === 'throw') throw new Error('broken')
        if (act === 'refuse') throw permanentError('refused')
        if (act === 'die') process.kill('by its handler')
        if (act === 'slow') await process.clock.sleep(15_000)
      }
      const written: ReturnType<Deployments['write']>[] = []
      const missing = () =>
        written.filter((event) => ['book', 'mail'].some((work) => !site.effects.includes(`${work} ${event.name}`)))
      const check = (): void => {
        expect(site.violations, site.transcript.text()).toEqual([])
        expect(site.effects, site.transcript.text()).toEqual([...new Set(site.effects)])
      }

      // Only a version that has listed itself is protected, so the first one handles events until it has.
      while (!site.ledger.items().some(({ sk }) => sk?.S?.startsWith('! versions'))) {
        written.push(site.write())
        await site.pass(15_000)
      }

      let current: Name = 'book'
      for (const { deploy, groups, duplicate, seconds, redrives } of steps) {
        if (deploy !== null) site.deploy(...deploy.map(versionOf))
        current = deploy?.at(-1) ?? current
        written.push(...groups.map((group) => site.write(group)))
        const again = duplicate === null ? undefined : written[duplicate % written.length]
        if (again !== undefined) site.duplicate(again)
        await site.pass(seconds * 1000)
        if (redrives) await redriveTo(site, current)
      }

      site.stopFaults()
      script.length = 0
      site.deploy(versionOf(current))
      written.push(site.write())
      await site.until(() => missing().length === 0, 25 * MINUTE)
      check()
      const dead = await site.deadLetters()
      const isListed = ({ id, group }: (typeof written)[number]): boolean =>
        dead.some((letter) => letter.id === id || (group !== undefined && letter.group === group))
      expect(
        missing().filter((event) => !isListed(event)),
        site.transcript.text(),
      ).toEqual([])
      // The alarm of a consumer watches its DLQ. That of a worker counts the dead rows, which are listed above.
      const { visible, invisible } = site.deadLetterQueue.depth()
      if (runner !== 'worker' && missing().length > 0)
        expect(visible + invisible, site.transcript.text()).toBeGreaterThan(0)

      for (const end = site.scheduler.now() + 2 * HOUR; missing().length > 0 && site.scheduler.now() < end;) {
        await redriveTo(site, current)
        await site.until(() => missing().length === 0, 12 * MINUTE)
      }
      await site.pass(2 * MINUTE)
      check()
      expect(missing(), site.transcript.text()).toEqual([])
      for (const prefix of ['book g', 'book h', 'mail g', 'mail h']) {
        const places = site.effects
          .filter((one) => one.startsWith(prefix))
          .map((one) => Number(one.slice(prefix.length)))
        expect(places, site.transcript.text()).toEqual(places.toSorted((a, b) => a - b))
      }
    })
    await fc.assert(property, { ...runs(runner === 'worker' ? 25 : 100), endOnFailure: true })
  },
)
