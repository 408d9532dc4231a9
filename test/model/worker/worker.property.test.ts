import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { encodeBody } from '../../../src/event/codec.ts'
import type { Event } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { discard, redrive } from '../../../src/ops/index.ts'
import { rowKey, workerShard } from '../../../src/table/row.ts'
import { runWorker } from '../../../src/worker/worker.ts'
import { eventId } from '../../support/identity.ts'
import { row } from '../../support/outbox-rows.ts'
import { runs } from '../runs.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import type { Process } from '../simulator/process.ts'
import { type FaultPlan, openSimulator, REGION, type Simulator, silent } from '../simulator/simulator.ts'

const OPERATIONS = {
  consumer: ['BatchExecuteStatement', 'BatchExecuteStatement', 'TransactWriteItems', 'Query', 'BatchGetItem', 'any'],
}
const HANDLERS = ['one', 'two']
const RESTART_MS = 3000
const OPERATOR_MS = 30_000

const plan = fc.record({
  faultPlan: fc.record<FaultPlan>({
    seed: fc.nat(),
    faults: faultsOf(OPERATIONS, [1, 4, 12, 70]),
    outages: outagesOf('dynamo'),
  }),
  workers: fc.integer({ min: 1, max: 3 }),
  /** The events to write, each with its group and its write time in seconds from the start. */
  events: fc.array(fc.record({ group: fc.constantFrom('g', 'g', 'h', undefined), at: fc.constantFrom(0, 0, 5, 40) }), {
    minLength: 1,
    maxLength: 12,
    size: 'max',
  }),
  /** The handlers' behavior on each successive run. Once the list is used up, they commit normally. */
  acts: fc.array(
    fc.constantFrom('ok', 'ok', 'throw', 'give-up', 'give-up', 'die', 'slow', 'commit-throw', 'commit-die'),
    { maxLength: 12, size: 'max' },
  ),
  /** What an operator does with all dead letters, once every `OPERATOR_MS`. After the list, it is always a redrive. */
  remedies: fc.array(fc.constantFrom('nothing', 'redrive', 'discard'), { maxLength: 6 }),
})

/** Increments a counter for this event and handler, in the same transaction that records the event as handled. */
function count(name: string, event: Event, { commit }: HandlerContext): Promise<unknown> {
  const Update = {
    TableName: 'data',
    Key: { pk: { S: `${event.id} ${name}` }, sk: { S: '-' } },
    UpdateExpression: 'ADD n :one',
    ExpressionAttributeValues: { ':one': { N: '1' } },
  }
  return commit([{ Update }])
}

async function act(process: Process, what: string | undefined, commit: () => Promise<unknown>): Promise<void> {
  if (what === 'throw') throw new Error('broken')
  if (what === 'give-up') throw permanentError('no')
  if (what === 'die') process.kill('by its handler')
  if (what === 'slow') await process.clock.sleep(20_000)
  await commit()
  if (what === 'commit-throw') throw new Error('broken afterwards')
  if (what === 'commit-die') process.kill('by its handler, afterwards')
}

it('workers commit every event once and in group order, despite crashes, lost responses and dead letters', {
  timeout: 600_000,
}, async () => {
  const property = fc.asyncProperty(plan, async ({ faultPlan, workers, events, acts, remedies }) => {
    const simulator: Simulator = openSimulator(faultPlan)
    const { scheduler, outbox, data, dynamo, sqs, spawn, transcript } = simulator
    const begun = scheduler.now()
    const sequences = new Map<string, number>()
    const written = events
      .toSorted((one, other) => one.at - other.at)
      .map(({ group, at }, n) => {
        const sequence = (sequences.get(group ?? '') ?? 0) + 1
        sequences.set(group ?? '', sequence)
        const names = group === undefined ? { source: 'shop', key: `k${n}` } : { source: 'shop', group, sequence }
        const key = rowKey(names)
        const body = encodeBody({ ...names, id: eventId(names), type: 't', time: '', headers: {}, dataText: '{}' })
        const created = begun + at * 1000
        const shard = workerShard(key) ?? ''
        scheduler.at(created + n, () =>
          outbox.put(row(key, { body, shard, created, due: created, region: REGION }) as never),
        )
        return { id: eventId(names), key, group }
      })
    /** The event id of each commit, in order. */
    const done: string[] = []
    data.onChange(({ after }) => void done.push(after?.pk?.S?.split(' ')[0] ?? ''))
    const script = [...acts]
    const stop = new AbortController()
    const employ = (): void => {
      const process = spawn('consumer')
      process.onEnd(() => void scheduler.in(RESTART_MS, employ))
      const client = dynamo.clientFor(process)
      const { clock } = process
      const handlers = HANDLERS.map((name) =>
        on('t', name, (event, context) => act(process, script.shift(), () => count(name, event, context)), {
          maxAttempts: 100,
        }),
      )
      const ledger = createLedger({ client, tableName: 'ledger', clock })
      const table = { client, tableName: 'outbox', source: 'shop', region: REGION, ledger, clock, logger: silent }
      runWorker({ ...table, name: 'c', handlers, signal: stop.signal, concurrency: 4 }).catch((error) =>
        simulator.violation(`${process.name} threw ${String(error)}`),
      )
    }
    for (let n = 0; n < workers; n += 1) scheduler.in(n * 7, employ)
    const todo = [...remedies]
    const operate = (): void => {
      scheduler.in(OPERATOR_MS, operate)
      if (!outbox.items().some(({ shard }) => shard?.S?.startsWith('d#'))) return
      const remedy = todo.shift() ?? 'redrive'
      if (remedy === 'nothing') return

      const process = spawn('operator')
      const clients = { dynamo: dynamo.clientFor(process), sqs: sqs.clientFor(process), clock: process.clock }
      const system = { ...clients, outboxTable: 'outbox', ledgerTables: ['ledger'], consumers: [] }
      // An outage can end the command.
      ;({ redrive, discard })[remedy](system, { by: 'ann', reason: 'test', select: { all: true } }).catch(() => {})
    }
    scheduler.in(OPERATOR_MS, operate)
    scheduler.at(begun + 200_000, simulator.stopFaults)
    const isOver = (): boolean =>
      scheduler.steps() % 10 === 0 &&
      scheduler.now() > begun + 41_000 &&
      outbox.items().every(({ shard }) => shard === undefined)
    await scheduler.run(() => isOver() || simulator.violations.length > 0, begun + 6 * 3_600_000)
    // Runs five more seconds, because the simulated DynamoDB makes a transaction's items visible one at a time.
    await scheduler.run(() => false, scheduler.now() + 5000)
    expect(simulator.violations, transcript.text()).toEqual([])
    expect(
      outbox.items().filter(({ shard }) => shard !== undefined),
      transcript.text(),
    ).toEqual([])
    for (const { id, key } of written) {
      const isDiscarded = outbox.get(key.pk, key.sk)?.history?.L?.at(-1)?.M?.action?.S === 'discard'
      const commits = HANDLERS.map((name) => data.get(`${id} ${name}`, '-')?.n?.N ?? '0')
        .sort()
        .join()
      expect(isDiscarded ? ['0,0', '0,1'] : ['1,1'], transcript.text()).toContain(commits)
    }
    for (const group of ['g', 'h']) {
      const ids = written.filter((event) => event.group === group).map(({ id }) => id)
      const places = done.map((id) => ids.indexOf(id)).filter((place) => place >= 0)
      expect(places, transcript.text()).toEqual(places.toSorted((a, b) => a - b))
    }
  })
  await fc.assert(property, runs(150))
})
