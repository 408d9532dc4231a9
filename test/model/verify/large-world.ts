import { expect } from 'vitest'
import { pacedReads } from '../../../functions/runtime/paced-reads.ts'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { VERIFIER } from '../../../src/deployment/deployed-settings.ts'
import { RESERVE_SECONDS } from '../../../src/deployment/verifier-pace.ts'
import { formatSequence } from '../../../src/event/event.ts'
import { type OutboxSystem, pause, resume, verify } from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createVerifyContext, type VerifyContext } from '../../../src/ops/verify/context.ts'
import { readWholeState } from '../../../src/ops/verify/dynamo-verifier-state.ts'
import { runVerifier, type VerifierReport } from '../../../src/ops/verify/verifier.ts'
import { HOUR } from '../../support/durations.ts'
import { createScheduler } from '../simulator/scheduler.ts'
import { type Item, type Speed, slowDynamo } from './slow-dynamo.ts'
import { openWorld } from './world.ts'

/** A `young` event is unfinished too, but was sent too recently to be checked. */
export type Fate = 'handled' | 'dead' | 'unfinished' | 'young'
export type LargeWorld = Awaited<ReturnType<typeof openLargeWorld>>

/** The tests' tables are sized to outlast an invocation of this length. The deployed timeout would need larger ones. */
const TIMEOUT_SECONDS = 600

export const ON_DEMAND: Speed = { latencyMs: 5 }
export const SMALL_LEDGER: Speed = { latencyMs: 5, readCapacity: 25 }

/**
 * Large tables, and the verifier with Lambda's schedule and a timeout in virtual time. The rows are copies of those that
 * the real code has written seven hours ago. With `isPaused`, the consumer has been paused since then, so only a later
 * handled event proves a loss.
 */
export async function openLargeWorld({ isPaused = false } = {}) {
  const world = openWorld(1)
  const { fake } = world
  const { outboxTable, ledgerTable } = fake
  const outbox = fake.table(outboxTable)
  const ledger = fake.table(ledgerTable)

  const writeOriginal = async (fate: Fate) => {
    await world.write({ type: 'b', group: 'g', handler: 'track', handlerFault: fate === 'dead' ? 'dies' : undefined })
    if (fate !== 'young') await world.deliver()
    const newest = [...world.record.keys()].at(-1)
    const row = outbox.items().find(({ id }) => id?.S === newest) ?? expect.fail()
    outbox.delete('G#shop/g', row['sk']?.S ?? '')
    return { row, results: ledger.items().filter(({ pk }) => pk?.S === row['id']?.S) }
  }
  const handled = await writeOriginal('handled')
  const dead = await writeOriginal('dead')
  if (isPaused) await pause(world.system, { name: 'c', by: 'ann', reason: 'test' })
  world.skip(7 * HOUR)
  const originals = { handled, dead, unfinished: { ...handled, results: [] }, young: await writeOriginal('young') }

  const scheduler = createScheduler(world.now())
  const clock: Clock = {
    ...systemClock,
    now: scheduler.now,
    sleep: (ms) => new Promise((resolve) => scheduler.in(ms, resolve)),
  }
  const rows: Item[] = []
  const systemAt = (speed: Speed): OutboxSystem => ({
    ...world.system,
    clock,
    dynamo: slowDynamo(fake, clock, speed, rows),
  })
  const skip = (ms: number): Promise<void> => scheduler.run(() => false, clock.now() + ms)

  const finish = async <Result>(work: Promise<Result>, limitMs: number): Promise<Result> => {
    let isOver = false
    const end = (): void => {
      isOver = true
    }
    work.then(end, end)
    await scheduler.run(() => isOver, clock.now() + limitMs)
    expect(isOver, 'ends before its timeout').toBe(true)
    return work
  }

  /** Invokes the verifier, and waits until its next invocation is due. */
  const invoke = async (speed: Speed, run = runVerifier): Promise<VerifierReport> => {
    const began = clock.now()
    const until = began + (TIMEOUT_SECONDS - RESERVE_SECONDS) * 1000
    const system = systemAt(speed)
    const paced = pacedReads(system.dynamo, { outboxTable, ledgerTables: [ledgerTable], clock, until })
    const work = paced.then((dynamo) => run({ ...system, dynamo }, { until, queueUrls: [] }))
    try {
      return await finish(work, TIMEOUT_SECONDS * 1000)
    } finally {
      await skip(began + VERIFIER.everyMinutes * 60_000 - clock.now())
    }
  }

  const state = async () => ((await readWholeState(checkSystem('test', world.system))) ?? expect.fail()).state

  return {
    skip,
    invoke,
    state,
    /** Appends events to a group, and returns their ids. A scan returns rows in the order in which they were added. */
    add: (group: string, fate: Fate, length = 1): string[] =>
      Array.from({ length }, () => {
        const { row, results } = originals[fate]
        const id = `ffffffff-0000-4000-8000-${String(rows.length).padStart(12, '0')}`
        const sequence = formatSequence(rows.length + 1)
        const body = JSON.stringify({ ...JSON.parse(row['body']?.S ?? ''), id, partitionkey: group, sequence })
        const copy = { ...row, pk: { S: `G#shop/${group}` }, sk: { S: sequence }, id: { S: id }, body: { S: body } }
        rows.push(copy)
        outbox.put(copy)
        for (const result of results) ledger.put({ ...result, pk: { S: id } })
        return id
      }),
    handle: (ids: readonly string[]): void => {
      const changed = { N: String(Math.floor(clock.now())) }
      for (const id of ids) for (const result of handled.results) ledger.put({ ...result, pk: { S: id }, changed })
    },
    resume: () => resume({ ...world.system, clock }, { name: 'c' }),
    verify: (speed: Speed, run = verify) => finish(run(systemAt(speed), { onEstimate: () => true }), HOUR),
    /** Runs one step of `verify` by itself. */
    step: <Result>(run: (check: VerifyContext, rows: readonly Item[]) => Promise<Result>): Promise<Result> => {
      const opening = createVerifyContext(checkSystem('test', systemAt(ON_DEMAND)), {})
      return finish(
        opening.then((check) => run(check, rows)),
        HOUR,
      )
    },
    recorded: async (): Promise<string[]> => (await state()).losses.listed.map(({ id }) => id).sort(),
    /** Invokes the verifier until no scan is in progress, and returns all reports. */
    finishScan: async (speed: Speed, run = runVerifier): Promise<VerifierReport[]> => {
      const reports = [await invoke(speed, run)]
      while (reports.at(-1)?.seen !== undefined) {
        expect(reports.length, 'invocations of one scan').toBeLessThan(50)
        reports.push(await invoke(speed, run))
      }
      return reports
    },
  }
}
