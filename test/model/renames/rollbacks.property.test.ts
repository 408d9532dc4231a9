import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { type OutboxSystem, redrive, verify } from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { encodeSent, queueHash } from '../../../src/table/sent.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { runs } from '../runs.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import { type FaultPlan, REGION } from '../simulator/simulator.ts'
import { RUNNERS } from '../simulator/site.ts'
import { type Deployments, openDeployments } from './deployments.ts'

const OLDER = ['pay']
const NEWER = ['pay', 'stock']

const OPERATIONS = {
  consumer: ['BatchExecuteStatement', 'TransactWriteItems', 'BatchGetItem', 'UpdateItem', 'UpdateItem', 'any'],
  operator: ['UpdateItem', 'any'],
}

const ANN = { by: 'ann', reason: 'rolled back' }
const CHECK = { afterSeconds: 0, onEstimate: () => true }
const COMMANDS: Readonly<Record<'redrive' | 'setAside' | 'repair', (system: OutboxSystem) => Promise<unknown>>> = {
  redrive: (system) => redrive(system, { ...ANN, select: { all: true }, outOfOrder: true }),
  setAside: (system) => redrive(system, { ...ANN, select: { handler: 'c/stock' }, setAside: true }),
  repair: (system) => verify(system, { ...CHECK, repair: ANN, force: true, outOfOrder: true }),
}

const step = fc.record({
  /** Two versions are a canary. */
  deploy: fc.constantFrom(undefined, [OLDER], [OLDER], [NEWER], [NEWER, OLDER], [OLDER, NEWER]),
  groups: fc.array(fc.constantFrom('g', 'h', undefined), { maxLength: 4 }),
  seconds: fc.constantFrom(1, 4, 12, 40, 70, 200, 700),
  hours: fc.constantFrom(0, 0, 0, 3),
  command: fc.constantFrom(undefined, undefined, ...Object.values(COMMANDS)),
})
const plan = fc.record({
  faultPlan: fc.record<FaultPlan>({
    seed: fc.nat(),
    faults: faultsOf(OPERATIONS, [1, 4, 12, 70]),
    outages: outagesOf('dynamo'),
  }),
  steps: fc.array(step, { minLength: 2, maxLength: 6 }),
  /** What the handlers do in each successive run. Once the list is used up, they commit. */
  acts: fc.array(fc.constantFrom('ok', 'ok', 'ok', 'throw', 'refuse', 'die', 'slow'), { maxLength: 24, size: 'max' }),
})

/** Writes an event. For a queue, it also records where it was sent, as the relay would. */
function write(site: Deployments, group?: string) {
  const event = site.write(group)
  const item = site.outbox.items().find(({ pk, sk }) => pk?.S === event.key.pk && sk?.S === event.key.sk)
  const sent = { S: encodeSent({ at: site.scheduler.now(), to: [queueHash(site.queue.url, REGION)] }) }
  if (item?.['shard'] === undefined) site.outbox.put({ ...item, sent })
  return event
}

/** The metric behind the alarm Unverified. The verifier does not know a worker's ledger. */
async function unverified(site: Deployments): Promise<number> {
  const run = { until: site.scheduler.now() + 10 * MINUTE, queueUrls: [site.queue.url] }
  return (await site.operate((system) => runVerifier({ ...system, ledgerTables: [] }, run))).unaccounted
}

it.each(RUNNERS)(
  'in a %s, a handler that is rolled back does its work once, or the event is listed with an alarm on',
  { timeout: 900_000 },
  async (runner) => {
    const property = fc.asyncProperty(plan, async ({ faultPlan, steps, acts }) => {
      const site = openDeployments({ runner, first: OLDER, ...faultPlan })
      const hasStored = (versions: number): boolean =>
        (runner === 'worker' ? site.outbox : site.ledger).items().filter((item) => 'outline' in item).length >= versions
      // A handler owes nothing until its version has stored its handlers.
      for (const [n, version] of [OLDER, NEWER].entries())
        for (let tries = 0; !hasStored(n + 1); tries++) {
          expect(tries, 'the version has never stored its handlers').toBeLessThan(200)
          // Frozen workers survive a deployment, and may leave no place for a new one.
          site.deploy(version)
          write(site)
          await site.pass(15_000)
        }

      const script = [...acts]
      site.act = async ({ process }) => {
        const act = script.shift()
        if (act === 'throw') throw new Error('broken')
        if (act === 'refuse') throw permanentError('refused')
        if (act === 'die') process.kill('by its handler')
        if (act === 'slow') await process.clock.sleep(15_000)
      }
      const written: ReturnType<typeof write>[] = []
      const missing = () =>
        written.filter(({ name }) => NEWER.some((work) => !site.effects.includes(`${work} ${name}`)))
      const expectNoRepeat = (): void => {
        expect(site.violations, site.transcript.text()).toEqual([])
        expect(site.effects, site.transcript.text()).toEqual([...new Set(site.effects)])
      }

      for (const { deploy, groups, seconds, hours, command } of steps) {
        if (deploy !== undefined) site.deploy(...deploy)
        written.push(...groups.map((group) => write(site, group)))
        await site.pass(seconds * 1000)
        if (hours > 0) await site.restart(hours * HOUR)
        await site.operate(async (system) => command?.(system)).catch(() => {})
      }

      // The last rollback stays for hours.
      site.stopFaults()
      script.length = 0
      site.deploy(OLDER)
      await site.restart(3 * HOUR)
      written.push(write(site, 'g'), write(site))
      await site.pass(20 * MINUTE)
      await site.restart(7 * HOUR)
      expectNoRepeat()

      const [dead, { events }] = [await site.deadLetters(), await site.verify()]
      const isDead = ({ id, group }: (typeof written)[number]): boolean =>
        dead.some((letter) => letter.id === id || (group !== undefined && letter.group === group))
      const lost = missing().filter((event) => !isDead(event))
      const unlisted = lost.filter(({ id }) => !events.some((event) => event.id === id))
      expect(unlisted, site.transcript.text()).toEqual([])
      expect(await unverified(site), site.transcript.text()).toBeGreaterThanOrEqual(lost.length)

      await site.operate(COMMANDS.setAside)
      await site.pass(2 * MINUTE)
      site.deploy(NEWER)
      write(site)
      await site.pass(MINUTE)
      // A repaired event becomes a dead letter if its last attempt had already failed.
      for (const command of [COMMANDS.redrive, COMMANDS.repair, COMMANDS.redrive]) {
        await site.operate(command)
        await site.until(() => missing().length === 0, 3 * MINUTE)
      }
      await site.pass(MINUTE)
      expectNoRepeat()
      expect(missing(), site.transcript.text()).toEqual([])
      await site.restart(DAY)
      expect(await unverified(site), site.transcript.text()).toBe(0)
    })
    await fc.assert(property, { ...runs(runner === 'worker' ? 25 : 50), endOnFailure: true })
  },
)
