import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type HandlerContext, on } from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { WITHDRAWN } from '../../../src/ledger/format/ledger-row.ts'
import { isClosed } from '../../../src/ledger/format/state.ts'
import { discardRelated, type EventRef, forget, type OutboxSystem, pause, resume } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { TRIES_ALL } from '../runs.ts'
import { rowOf } from '../simulator/edges.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import { holds } from '../simulator/holds.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite, type Site } from '../simulator/site.ts'

/** What a handler does in one run, step by step. After its script, it commits. */
const RUNS = [
  'return',
  'commit',
  'commit, sleep',
  'commit, sleep',
  'commit, die',
  'conflict',
  'conflict',
  'conflict, sleep',
  'conflict, die',
  'throw',
]
const script = fc.array(fc.constantFrom(...RUNS), { maxLength: 2 })

const plans = fc.record({
  seed: fc.nat(),
  faults: faultsOf(
    { consumer: ['BatchExecuteStatement', 'TransactWriteItems', 'BatchGetItem', 'any'] },
    [1, 4, 12, 70],
  ),
  outages: outagesOf('dynamo', 'q.fifo'),
  names: fc.constantFrom<readonly ('a' | 'b')[]>(['a'], ['a', 'b']),
  events: fc.array(
    fc.record({
      group: fc.constantFrom('g', 'g', 'g', 'h'),
      a: script,
      b: script,
      /** What an operator does as soon as the event has its first row, or with `afterWithdrawal` a withdrawn one. */
      act: fc.constantFrom(undefined, undefined, 'discard', 'discard', 'forget', 'pause'),
      afterWithdrawal: fc.boolean(),
    }),
    { minLength: 2, maxLength: 6, size: 'max' },
  ),
})
type Plan = typeof plans extends fc.Arbitrary<infer Value> ? Value : never

const Item = { pk: { S: 'none' }, sk: { S: '-' } }
const CONFLICT = { Put: { TableName: 'data', Item, ConditionExpression: 'attribute_exists(pk)' } }
/** How late a process may notice a closed row and a pause, with the time of its requests. In ms. */
const NOTICE_MS = { closed: 400, paused: 11_000 }
const by = 'me'
const seen = new Set<string>()

it("the discard, forget and pause commands never lose, duplicate or reorder a busy consumer's other events", {
  timeout: 600_000,
}, async () => {
  await holds(plans, 200, play)
  if (TRIES_ALL) expect([...seen].sort()).toEqual(['closed after its withdrawal', 'closed before its run', 'withdrawn'])
})

/** A job is `handler event`. */
async function play(plan: Plan): Promise<Site> {
  const scripts = new Map<string, string[]>()
  const [started, returned, givenUp] = [new Set<string>(), new Set<string>(), new Set<string>()]
  const [closedAt, done] = [new Map<string, number>(), new Set<string>()]
  let pausedAt: number | undefined
  let hasPaused = false
  const jobsOf = (event: string): string[] => plan.names.map((name) => `${name} ${event}`)

  const checkStart = (process: Process, job: string, { group, sequence = 0 }: Event): void => {
    const now = site.scheduler.now()
    const before = `${group}${sequence - 1}`
    if (sequence > 1 && !givenUp.has(before) && !jobsOf(before).every((one) => done.has(one)))
      site.violation(`reordered: ${job} starts before ${before} is finished`)
    if (site.wire.met(process).length > 0) return
    if (now > (closedAt.get(job) ?? now) + NOTICE_MS.closed) site.violation(`untrue: ${job} was closed, and starts`)
    if (job.startsWith('a') && now > (pausedAt ?? now) + NOTICE_MS.paused) site.violation(`early: ${job} is paused`)
  }
  const handle = async (process: Process, name: string, event: Event, context: HandlerContext): Promise<void> => {
    const job = `${name} ${nameOf(event)}`
    const run = scripts.get(job)?.shift() ?? 'commit'
    site.transcript.tell(process.name, `runs ${job}: ${run}`)
    checkStart(process, job, event)
    if (!started.has(job) && context.attempt > 1 && plan.faults.length + plan.outages.length === 0)
      site.violation(`deadUnrun: ${job} has lost an attempt before its first run`)
    started.add(job)
    if (run === 'return') return void returned.add(job)
    if (run === 'throw') throw new Error('broken')
    try {
      await (run.startsWith('commit') ? count(name, event, context) : context.commit([CONFLICT]))
    } finally {
      if (run.endsWith('sleep')) await process.clock.sleep(NOTICE_MS.paused + 500)
      if (run.endsWith('die')) await new Promise(() => process.kill('by its handler'))
    }
  }
  const site: Site = openSite({
    ...plan,
    runner: 'Lambda consumer',
    functionMs: MINUTE,
    handlers: (process) =>
      plan.names.map((name) =>
        on('t', name, (event, context) => handle(process, name, event, context), { maxAttempts: 20 }),
      ),
  })
  const events = plan.events.map((event) => ({ ...event, ...site.write(event.group) }))
  for (const event of events) for (const name of plan.names) scripts.set(`${name} ${event.name}`, [...event[name]])

  const operate = async (system: OutboxSystem, { act, name, names }: (typeof events)[number]): Promise<unknown> => {
    if (act === 'discard' || act === 'forget') givenUp.add(name)
    if (act === 'discard') {
      const { stopped } = await discardRelated(system, names as EventRef, { by, reason: 'a test' })
      if (stopped && !done.has(`a ${name}`)) site.violation(`untrue: ${name} is reported as stopped, but can still run`)
      return
    }
    if (act === 'forget') return forget(system, names as EventRef, { by, undelivered: true })
    if (act === undefined || hasPaused) return
    hasPaused = true
    await pause(system, { name: 'c/a', by })
    pausedAt = site.scheduler.now()
    return undefined
  }
  site.data.onChange(({ after }) => after?.n?.N === '1' || site.violation(`doubled: ${after?.pk?.S}`))
  site.ledger.onChange(({ before, after, at }) => {
    const event = events.find(({ id }) => id === after?.pk?.S)
    if (event === undefined) return
    const job = `${after?.sk?.S?.slice(2)} ${event.name}`
    if (after?.token?.S === WITHDRAWN) seen.add('withdrawn')
    if (after?.status?.S === 'done') done.add(job)
    if (isClosed(rowOf(after)) && !closedAt.has(job)) {
      closedAt.set(job, at)
      if (before?.token?.S === WITHDRAWN) seen.add('closed after its withdrawal')
      if (before?.status?.S === 'running' && !started.has(job)) seen.add('closed before its run')
    }
    const isMoment = event.afterWithdrawal ? after?.token?.S === WITHDRAWN : before === undefined
    if (!isMoment || after?.sk?.S !== 'c/a') return
    const operator = site.spawn('operator')
    // In a source of workers, a relayed event without a ledger row would count as finished.
    operate({ ...site.systemOf(operator), workerSources: [] }, event).catch((error) => {
      // A command may also give up if another transaction holds its items.
      if (site.wire.met(operator).length === 0 && !/TransactionConflict/.test(String(error)))
        site.violation(`${event.act} threw ${error}`)
    })
  })

  await site.pass(4 * MINUTE)
  site.stopFaults()
  hasPaused = true
  await site.pass(5000)
  pausedAt = undefined
  if (site.violations.length > 0) return site
  await site.operate((system) => resume(system, { name: 'c/a' }))
  const isEmpty = (): boolean => site.queue.depth().visible + site.queue.depth().invisible === 0
  if (!(await site.until(isEmpty, 60 * MINUTE))) site.violation('stuck: events still wait after an hour without faults')
  for (const job of events.flatMap(({ name }) => (givenUp.has(name) ? [] : jobsOf(name))))
    if (!site.effects.includes(job) && !returned.has(job)) site.violation(`lost: ${job}`)
  return site
}
