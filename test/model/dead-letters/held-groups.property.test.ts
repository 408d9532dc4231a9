import { createHash } from 'node:crypto'
import * as fc from 'fast-check'
import { it } from 'vitest'
import { type HandlerContext, on, permanentError } from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { hasLetter, stateOf } from '../../../src/ledger/format/state.ts'
import { discard, type OutboxSystem, redrive } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { rowOf } from '../simulator/edges.ts'
import { faultsOf } from '../simulator/fault-arbitraries.ts'
import { holds } from '../simulator/holds.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite, type Site } from '../simulator/site.ts'

/** The handlers with default options, by type. `note` also gets every event, with `'continue'`, and never fails. */
const HANDLERS = { placed: ['open', 'mail'], paid: ['mail', 'ship'], canceled: ['cancel'] } as const
const TYPES = Object.keys(HANDLERS) as (keyof typeof HANDLERS)[]

/** Large enough to be parked with a shared body. */
const LARGE = createHash('shake256', { outputLength: 1200 }).digest('base64')

const by = 'me'
const COMMANDS = {
  'redrive all': (system: OutboxSystem) => redrive(system, { by, select: { all: true } }),
  'redrive mail': (system: OutboxSystem) => redrive(system, { by, select: { handler: 'c/mail' } }),
  'redrive ship': (system: OutboxSystem) => redrive(system, { by, select: { handler: 'c/ship' } }),
  'redrive by id': (system: OutboxSystem, id: string) => redrive(system, { by, select: { ids: [id] } }),
  'discard all': (system: OutboxSystem) => discard(system, { by, reason: 'a test', select: { all: true } }),
  'discard parked mail': (system: OutboxSystem, id: string) =>
    discard(system, { by, reason: 'a test', parked: true, select: { ids: [id], handler: 'c/mail' } }),
  'discard by id': (system: OutboxSystem, id: string) =>
    discard(system, { by, reason: 'a test', select: { ids: [id] } }),
}

/** What a handler does in its first runs for an event. After its script, it commits. */
const script = fc.array(fc.constantFrom('die', 'die', 'die', 'throw', 'crash', 'commit, crash'), { maxLength: 2 })
const write = fc.record({
  group: fc.constantFrom('g', 'g', 'g', 'h'),
  type: fc.constantFrom(...TYPES),
  isLarge: fc.boolean(),
  scripts: fc.array(fc.oneof(fc.constant([]), script), { minLength: 2, maxLength: 2 }),
})
const command = fc.record({
  command: fc.constantFrom(...(Object.keys(COMMANDS) as (keyof typeof COMMANDS)[])),
  event: fc.nat({ max: 4 }),
})
const step = fc.tuple(fc.oneof({ weight: 2, arbitrary: write }, command), fc.constantFrom(0, 0, 30, 2000, 40_000))

const OPERATIONS = ['TransactWriteItems', 'BatchGetItem', 'any']
const plans = fc.record({
  seed: fc.nat(),
  faults: faultsOf(
    {
      consumer: [...OPERATIONS, 'BatchExecuteStatement', 'SendMessage'],
      operator: [...OPERATIONS, 'SendMessageBatch'],
    },
    [1, 4, 12, 70],
  ),
  batch: fc.constantFrom(1, 3, 10),
  steps: fc.array(step, { minLength: 4, maxLength: 20, size: 'max' }),
})
type Plan = typeof plans extends fc.Arbitrary<infer Value> ? Value : never

it('dead letters, redrives and discards leave the effects of all handlers of a group once and in commit order', {
  timeout: 600_000,
}, async () => {
  await holds(plans, 100, play)
})

/** A job is `handler event`. */
async function play(plan: Plan): Promise<Site> {
  const scripts = new Map<string, string[]>()
  const handle = async (process: Process, name: string, event: Event, context: HandlerContext): Promise<void> => {
    const job = `${name} ${nameOf(event)}`
    const run = scripts.get(job)?.shift() ?? 'commit'
    site.transcript.tell(process.name, `runs ${job}: ${run}`)
    if (run === 'die') throw permanentError('no')
    if (run === 'throw') throw new Error('broken')
    if (run.startsWith('commit')) await count(name, event, context)
    if (run.endsWith('crash')) await new Promise(() => process.kill('by its handler'))
  }
  const site: Site = openSite({
    ...plan,
    outages: [],
    runner: 'Lambda consumer',
    functionMs: MINUTE,
    handlers: (process) =>
      TYPES.flatMap((type) => [
        ...HANDLERS[type].map((name) => on(type, name, (event, context) => handle(process, name, event, context))),
        on(type, 'note', (event, context) => handle(process, 'note', event, context), { onDeadLetter: 'continue' }),
      ]),
  })

  const events: (ReturnType<Site['write']> & { readonly jobs: readonly string[] })[] = []
  const discarded = new Set<string>()
  const isOver = (job: string): boolean => site.effects.includes(job) || discarded.has(job)
  site.ledger.onChange(({ after }) => {
    const row = rowOf(after)
    if (row !== undefined && stateOf(row) === 'discarded')
      discarded.add(`${row.name.slice(2)} ${events.find(({ id }) => id === row.id)?.name}`)
  })
  site.data.onChange(({ after }) => {
    const job = after?.pk?.S ?? ''
    if (after?.n?.N !== '1') site.violation(`doubled: ${job}`)
    const own = events.find(({ jobs }) => jobs.includes(job))
    const earlier = events.filter(({ group, sequence }) => group === own?.group && sequence < (own?.sequence ?? 0))
    for (const other of earlier.flatMap(({ jobs }) => jobs))
      if (!isOver(other)) site.violation(`reordered: ${job} commits before ${other}`)
  })

  for (const [step, pauseMs] of plan.steps) {
    if ('group' in step) {
      const event = site.write(step.group, { type: step.type, data: step.isLarge ? LARGE : null })
      const jobs = HANDLERS[step.type].map((name) => `${name} ${event.name}`)
      for (const [n, job] of jobs.entries()) scripts.set(job, [...(step.scripts[n] ?? [])])
      events.push({ ...event, jobs })
    } else {
      // Commands overlap, and may fail or crash. Whatever they leave undone is redriven at the end.
      const system = { ...site.systemOf(site.spawn('operator')), workerSources: [] }
      COMMANDS[step.command](system, events[step.event]?.id ?? 'none').catch(() => {})
    }
    await site.pass(pauseMs)
  }

  await site.pass(4 * MINUTE)
  site.stopFaults()
  const isEmpty = (): boolean => site.queue.depth().visible + site.queue.depth().invisible === 0
  const deaths = [...scripts.values()].flat().length
  for (let redrives = 0; redrives <= deaths + 1 && site.violations.length === 0; redrives++) {
    if (!(await site.until(isEmpty, 60 * MINUTE))) site.violation('stuck: the queue does not drain')
    if (site.violations.length > 0 || !site.rows().some(hasLetter)) break
    await site.operate(COMMANDS['redrive all'])
    await site.pass(5000)
  }
  if (site.violations.length > 0) return site

  for (const job of events.flatMap(({ jobs, name }) => [...jobs, `note ${name}`]))
    if (!isOver(job)) site.violation(`lost: ${job}`)
  for (const { sk, data, expires } of site.ledger.items())
    if (data !== undefined && Number(expires?.N) === NEVER_EXPIRES) site.violation(`stuck: ${sk?.S} is still stored`)
  return site
}
