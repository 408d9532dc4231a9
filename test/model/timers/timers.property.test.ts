import { expect, it } from 'vitest'
import { createConsumer, createLedger, createSqsQueue, on } from '../../../src/consumer/index.ts'
import { createOutbox, isOutboxError } from '../../../src/index.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { rowState } from '../../../src/table/row.ts'
import { MINUTE } from '../../support/durations.ts'
import { runs } from '../runs.ts'
import { chance } from '../simulator/chance.ts'
import { consume } from '../simulator/consume.ts'
import type { Fault, FaultKind, Role } from '../simulator/faults.ts'
import type { Process } from '../simulator/process.ts'
import { openSimulator, REGION, silent } from '../simulator/simulator.ts'

const CALLS = Math.max(300, runs(1200).numRuns)
const TIMERS = 10
/** The groups of some timers, by name. */
const GROUPS: Readonly<Record<string, string>> = { t0: 'a', t1: 'a', t2: 'a', t3: 'a', t4: 'b', t5: 'c' }
/** Producer calls and timer due times are aligned to multiples of this interval, so that they race. */
const TICK_MS = 30_000
const TICKS = CALLS / 6
const KINDS: readonly FaultKind[] = ['lost', 'dropped', 'retried', 'throttled', 'slow', 'cut-off', 'crash-after']

function faultsOf(seed: number, role: Role): Fault[] {
  return Array.from({ length: CALLS / 5 }, (_, n) => {
    const [kind, nth] = [KINDS[n % KINDS.length] ?? 'lost', Math.floor(chance(seed, role, n) * CALLS * 4)]
    return { role, op: 'any', nth, times: 1, kind, seconds: 20 }
  })
}

it('a rescheduled timer never fires its old event afterwards, despite races and crashes', {
  timeout: 300_000,
}, async () => {
  const { seed } = runs(1)
  const faults = (['writer', 'consumer', 'sweeper'] as const).flatMap((role) => faultsOf(seed, role))
  const simulator = openSimulator({ seed, outages: [], faults })
  const { scheduler, dynamo, sqs, outbox, spawn, randomAt, violation } = simulator
  const queue = sqs.create('q.fifo', { VisibilityTimeout: '60' })
  const begun = scheduler.now()
  const wiring = (by: Process) => ({
    client: dynamo.clientFor(by),
    tableName: 'outbox',
    region: REGION,
    clock: by.clock,
  })
  const whole = (below: number, ...about: (string | number)[]) => Math.floor(randomAt(...about) * below)

  /**
   * Every update of the row that points to a named timer's current event: the writing process, and the old and new
   * event ids.
   */
  const moves: { by: Process | undefined; from: string | undefined; to: string | undefined; at: number }[] = []
  const firedAt = new Map<string | undefined, number>()
  const bodies = new Map<string | undefined, string>()
  outbox.onChange(({ before, after, by, at }) => {
    if (after?.body?.S !== undefined) bodies.set(after.id?.S, after.body.S)
    if (after?.pk?.S?.startsWith('H#timer/')) moves.push({ by, at, from: before?.eventId?.S, to: after.eventId?.S })
    if (rowState(before?.shard?.S) === 'scheduled' && after?.canceled === undefined) firedAt.set(after?.id?.S, at)
  })

  const told = new Map<Process, string | undefined>()
  for (let n = 0; n < CALLS; n++) {
    const tick = begun + whole(TICKS, 'tick', n) * TICK_MS
    const timer = { source: 'shop', timer: `t${whole(TIMERS, 'timer', n)}` }
    const key = n % 3 === 0 ? `${timer.timer}/${whole(CALLS / 50, 'key', n)}` : undefined
    const deliverAt = tick + (1 + whole(3, 'ahead', n)) * TICK_MS
    const event = { ...timer, type: 'due', key, group: GROUPS[timer.timer], data: null, deliverAt }
    scheduler.at(tick + whole(300, 'late', n), () => {
      const writer = spawn('writer')
      createOutbox(wiring(writer))
        .transact(n % 4 === 0 ? { cancels: [timer] } : { events: [event] })
        .then(
          ({ duplicate, events, cancels }) =>
            told.set(writer, duplicate ? 'nothing' : (cancels?.[0]?.status ?? events[0]?.previous)),
          (error) => {
            if (!isOutboxError(error) || !error.retryable) violation(`a writer got ${String(error)}`)
            if (error.code !== 'OUTCOME_UNKNOWN') told.set(writer, 'nothing')
          },
        )
    })
  }

  const rearmed = new Set<string | undefined>()
  const checkAgain = on('due', 'check', async ({ id, source, timer = '', group, data }, ctx) => {
    if (group !== GROUPS[timer]) violation(`${timer} has fired in the group ${group}`)
    const Key = { pk: { S: id }, sk: { S: '-' } }
    const count = {
      TableName: 'data',
      Key,
      UpdateExpression: 'ADD runs :one',
      ExpressionAttributeValues: { ':one': { N: '1' } },
    }
    const again = { source, timer, group, type: 'due', data: id, deliverAt: scheduler.now() + TICK_MS }
    const { events } = await ctx.commit([{ Update: count }], { events: data === null ? [again] : [] })
    rearmed.add(events[0]?.state)
  })
  consume(simulator, {
    queue,
    consumerOf: (process) => {
      const { client, clock } = wiring(process)
      return createConsumer({
        name: 'shop',
        clock,
        logger: silent,
        outbox: createOutbox(wiring(process)),
        ledger: createLedger({ client, tableName: 'ledger', clock }),
        queue: createSqsQueue({
          client: sqs.clientFor(process),
          queueUrl: queue.url,
          deadLetterQueueUrl: 'http://x/x.fifo',
        }),
        handlers: [checkAgain],
      })
    },
  })
  const sweep = (): void => {
    const process = spawn('sweeper')
    const end = process.clock.now() + 75_000
    const routes = [{ to: createSqsPublisher({ client: sqs.clientFor(process), queueUrl: queue.url }) }]
    const sweeper = createSweeper({ ...wiring(process), logger: silent, routes })
    // Ignores a sweep that fails because of an injected fault. The next sweep picks up its work.
    sweeper(undefined, { getRemainingTimeInMillis: () => end - process.clock.now() }).catch(() => {})
    scheduler.in(MINUTE, sweep)
  }
  sweep()
  await scheduler.run(() => simulator.violations.length > 0, begun + TICKS * TICK_MS + 30 * MINUTE)
  expect(simulator.violations).toEqual([])

  // A timer that has joined its group leaves a key row, which has its `sequence`.
  const rows = outbox.items().filter(({ id, sequence }) => id !== undefined && sequence === undefined)
  expect(new Set(rows.map(({ id }) => id?.S)), 'each event has a row').toEqual(new Set(bodies.keys()))
  expect(rows, 'no event has two rows').toHaveLength(bodies.size)
  expect(rows.some(({ pk }) => pk?.S?.startsWith('G#'))).toBe(true)
  const canceled = new Set(rows.filter((row) => row.canceled !== undefined).map(({ id }) => id?.S))
  for (const row of rows) {
    const id = row.id?.S ?? ''
    expect(row.body === undefined, 'a canceled event has no data').toBe(canceled.has(id))
    const { data: cause } = JSON.parse(bodies.get(id) ?? '')
    const replaced = moves.find(({ from }) => from === id)
    expect(dynamo.table('data').get(id, '-')?.['runs']?.N, 'runs of its handler').toBe(
      canceled.has(id) ? undefined : '1',
    )
    if (replaced === undefined) expect(canceled, 'nobody has replaced it').not.toContain(id)
    else expect(firedAt.get(id) ?? 0, 'fired after it was replaced').toBeLessThanOrEqual(replaced.at)
    // When a handler reschedules a timer, it may replace only the event that it is handling, never a newer event.
    expect(moves.filter(({ to }) => to === id)).toMatchObject([cause === null ? {} : { from: cause }])
  }
  for (const [writer, answer] of told) {
    const own = moves.filter(({ by }) => by === writer)
    expect(own).toHaveLength(answer === 'nothing' ? 0 : 1)
    if (own[0]?.from !== undefined) expect(answer).toBe(canceled.has(own[0].from) ? 'canceled' : 'too-late')
  }
  expect(new Set(told.values())).toEqual(new Set(['nothing', 'unknown', 'canceled', 'too-late']))
  expect([...rearmed]).toEqual(expect.arrayContaining(['scheduled', 'superseded']))
})
