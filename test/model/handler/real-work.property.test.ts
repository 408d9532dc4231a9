import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { type HandlerContext, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { isDone, stateOf } from '../../../src/ledger/format/state.ts'
import * as ops from '../../../src/ops/index.ts'
import { encodeSent, queueHash } from '../../../src/table/sent.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { peakOf } from '../../support/starts.ts'
import { runs } from '../runs.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import type { Process } from '../simulator/process.ts'
import { REGION } from '../simulator/simulator.ts'
import { blockEventLoop, count, nameOf, openSite, RUNNERS } from '../simulator/site.ts'

/* A handler with a time limit, a rate limit, pages and `when`, under faults, while an operator uses every command. */

const SECRET = 'ann@example.com'
const by = 'me'
const OPERATIONS = {
  consumer: [
    'BatchExecuteStatement',
    'TransactWriteItems',
    'TransactWriteItems',
    'UpdateItem',
    'UpdateItem',
    'BatchGetItem',
    'any',
  ],
}

const plan = fc.record({
  runner: fc.constantFrom(...RUNNERS),
  seed: fc.nat(),
  faults: faultsOf(OPERATIONS, [1, 4, 12, 70]),
  outages: outagesOf('dynamo'),
  holds: fc.boolean(),
  rateLimit: fc.constantFrom({ runs: 3, perSeconds: 1 }, { runs: 1, perSeconds: 4 }, { runs: 4, perSeconds: 60 }),
  events: fc.array(
    fc.record({ group: fc.constantFrom('g', 'g', 'h', undefined), pages: fc.integer({ min: 1, max: 4 }) }),
    { minLength: 1, maxLength: 6, size: 'max' },
  ),
  /** The handler's behavior on each successive run. Once the list is used up, the handler commits normally. */
  acts: fc.array(
    fc.constantFrom(
      'ok',
      'ok',
      'ok',
      'throw',
      'refuse',
      'wait',
      'die',
      'hang',
      'ignore',
      'block',
      'block',
      'swallow',
      'commit-die',
      'commit-ignore',
    ),
    { maxLength: 14, size: 'max' },
  ),
  /** The behavior of the `when` filter on each successive call. Once the list is used up, the filter returns true. */
  answers: fc.array(fc.constantFrom(true, true, false, false, 'throw', 'die'), { maxLength: 8 }),
  commands: fc.array(
    fc.record({
      kind: fc.constantFrom('pause', 'resume', 'redrive', 'replay', 'purge and repair', 'forget', 'use up receives'),
      afterMs: fc.constantFrom(300, 3000, 20_000),
      event: fc.nat({ max: 5 }),
    }),
    { maxLength: 5, size: 'max' },
  ),
})

type Plan = typeof plan extends fc.Arbitrary<infer Value> ? Value : never

async function act(
  what: string | undefined,
  process: Process,
  { signal }: HandlerContext,
  commit: () => Promise<unknown>,
) {
  if (what === 'throw') throw new Error(SECRET)
  if (what === 'refuse') throw permanentError(SECRET)
  if (what === 'wait') throw retryLater({ seconds: 3, reason: SECRET })
  if (what === 'die') await new Promise(() => process.kill('by its handler'))
  if (what === 'hang') await process.clock.sleep(MINUTE, signal)
  if (what === 'ignore') await process.clock.sleep(20_000)
  if (what === 'block') await blockEventLoop(process, 6000)
  await (what === 'swallow' ? commit().catch(() => {}) : commit())
  if (what === 'commit-die') process.kill('by its handler, afterwards')
  if (what === 'commit-ignore') await process.clock.sleep(20_000)
}

async function play({ runner, holds, rateLimit, events, acts, answers, commands, ...faultPlan }: Plan): Promise<void> {
  const hasQueue = runner === 'Lambda consumer'
  const onDeadLetter = holds && hasQueue ? 'hold' : 'continue'
  // A paged replay needs keys. They would hide a duplicate, so other plans have none.
  const hasReplay = hasQueue && commands.some(({ kind }) => kind === 'replay')
  const left = [...acts]
  const starts: number[] = []
  const unasked = [...answers]
  const [wanted, declined] = [new Set<string>(), new Set<string>()]
  const handlers = (process: Process) => {
    const fan = (event: Event, context: HandlerContext) => {
      starts.push(site.scheduler.now())
      if (!wanted.has(event.id)) site.violation(`${nameOf(event)} runs, although \`when\` was never true`)
      const page: number = context.cursor?.page ?? 1
      const name = `${nameOf(event)}.${page}`
      const next = page < Number(event.data) && { page: page + 1, after: SECRET }
      const follow = { source: 'mail', type: 'one', data: name, ...(hasReplay && { key: name }) }
      return act(left.shift(), process, context, () =>
        count('fan', { key: name } as Event, context, { events: [follow], next }),
      )
    }
    const when = ({ id }: Event): boolean => {
      const answer = unasked.shift() ?? true
      if (answer === 'die') process.kill('by `when`')
      if (typeof answer !== 'boolean') throw new Error(SECRET)
      ;(answer ? wanted : declined).add(id)
      return answer
    }
    return [on('t', 'fan', fan, { when, maxAttempts: 2, timeoutSeconds: 5, rateLimit, onDeadLetter })]
  }
  const site = openSite({ runner, workers: 2, handlers, ...faultPlan })
  const written = events.map(({ group, pages }) => ({ ...site.write(group, { data: pages }), pages }))
  const sent = { S: encodeSent({ at: site.scheduler.now(), to: [queueHash(site.queue.url, REGION)] }) }
  if (hasQueue) for (const row of site.outbox.items()) site.outbox.put({ ...row, sent } as never)
  const forgotten = new Set<string>()
  let [mayRepeat, mayReorder, mayWaitLong] = [false, false, false]
  /**
   * Runs an operator command and ignores the expected errors: a simulated AWS outage, or a replay that is rejected
   * because a group is held behind a dead letter.
   */
  const operate = (command: (system: ops.OutboxSystem) => Promise<unknown>) =>
    site.operate(command).catch((error) => {
      const isHeld = isOutboxError(error, 'INVALID_USE') && /c\/fan holds /.test(error.message)
      if (!isHeld && !isOutboxError(error, 'UNAVAILABLE') && !error.$metadata) throw error
    })
  const repair = () =>
    operate((system) => ops.verify(system, { afterSeconds: 0, repair: { by }, onEstimate: () => true }))
  const redrive = () => operate((system) => ops.redrive(system, { outOfOrder: true, select: { all: true }, by }))
  const forget = (id: string) => operate((system) => ops.forget(system, { id }, { by, undelivered: true }))

  for (const { kind, afterMs, event } of commands) {
    await site.pass(afterMs)
    if (kind === 'pause') await operate((system) => ops.pause(system, { name: 'c/fan', by }))
    if (kind === 'resume') await operate((system) => ops.resume(system, { name: 'c/fan' }))
    if (kind === 'redrive') await redrive()
    if (kind === 'replay' && hasQueue) {
      ;[mayRepeat, mayReorder] = [true, true]
      await operate((system) =>
        ops.replay(system, { force: true, source: 'shop', type: 't', handlers: ['c/fan'], by, onEstimate: () => true }),
      )
    }
    if (kind === 'purge and repair' && hasQueue) {
      mayReorder = true
      // Waits for the consumer's first run to record its handlers in the ledger. `verify` needs that manifest to detect
      // lost events.
      expect(await site.until(() => site.ledger.items().some(({ pk }) => pk?.S === 'manifests'), 10 * MINUTE)).toBe(
        true,
      )
      site.queue.purge()
      await repair()
    }
    if (kind === 'use up receives' && hasQueue) {
      mayWaitLong = true
      await site.useUpReceives(945 + event)
    }
    const { id = '' } = written[event % written.length] ?? {}
    if (kind === 'forget') await forget(forgotten.add(id) && id)
  }
  await site.pass(2 * MINUTE)
  site.stopFaults()
  left.length = 0
  unasked.length = 0
  await operate((system) => ops.resume(system, { name: 'c/fan' }))
  for (const id of forgotten) await forget(id)
  const isOver = () => written.every(({ id }) => forgotten.has(id) || isDone(site.rows().find((row) => row.id === id)))
  const isQuiet = () => site.rows().every(isDone) && Object.values(site.queue.depth()).every((n) => n === 0)
  for (let round = 0; round < 8 && !(isOver() && isQuiet()); round += 1) {
    await redrive()
    for (let minute = 0; minute < 12 && !(isOver() && isQuiet()); minute += 1) await site.pass(MINUTE)
    // Near `maxReceiveCount`, the consumer delays most redeliveries by 12 hours, so the simulation needs another day.
    if (mayWaitLong) await site.pass(DAY)
    if (mayReorder && !isOver()) await repair()
  }
  // If a process crashed right after its commit and the queue was then purged, the dead letter's message is still
  // stored in the ledger. A final redrive cleans it up.
  await redrive()

  expect(site.violations).toEqual([])
  expect(isOver()).toEqual(true)
  expect(
    site
      .rows()
      .filter((row) => !isDone(row))
      .map(stateOf),
  ).toEqual([])
  expect(peakOf(starts, rateLimit.perSeconds * 1000)).toBeLessThanOrEqual(rateLimit.runs)
  const follows = site.outbox
    .items()
    .flatMap(({ type, body }) => (type?.S === 'one' ? JSON.parse(body?.S ?? '').data : []))
  expect(follows.toSorted()).toEqual([...new Set(site.effects)].map((effect) => effect.slice(4)).toSorted())
  for (const { id, name, pages } of written) {
    const done = site.effects.flatMap((effect) =>
      effect.startsWith(`fan ${name}.`) ? Number(effect.split('.')[1]) : [],
    )
    // An event's pages must run in order. Only a replay may restart at page 1, and only `forget` may stop the event
    // before its last page.
    expect(done).toEqual(done.map((_, n) => (n % pages) + 1))
    if (!mayRepeat) expect(done.length).toBeLessThanOrEqual(pages)
    if (!forgotten.has(id)) {
      expect(done.length >= pages || declined.has(id)).toEqual(true)
      expect(done.length % pages).toEqual(0)
    } else expect(JSON.stringify(site.ledger.items().filter(({ pk }) => pk?.S === id))).not.toContain(SECRET)
  }
  expect(site.rows().filter(({ cursor, expires }) => cursor !== undefined || expires === NEVER_EXPIRES)).toEqual([])
  if (onDeadLetter === 'hold' && !mayReorder)
    for (const group of ['g', 'h']) {
      const ordered = site.effects.filter((effect) => effect.startsWith(`fan ${group}`))
      expect(ordered).toEqual(ordered.toSorted())
    }
}

it('a rate-limited fan-out handler commits its pages in order despite random faults and operator commands', {
  timeout: 600_000,
}, async () => {
  await fc.assert(fc.asyncProperty(plan, play), runs(60))
})
