import { describe, expect, it, vi } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../src/base/backoff.ts'
import { runAttempt } from '../../../src/handler/attempt.ts'
import { beginAttempt } from '../../../src/handler/begin-attempt.ts'
import { endAttempt } from '../../../src/handler/result/end-attempt.ts'
import { dueAfterOutage } from '../../../src/handler/result/waits.ts'
import { memoryOf } from '../../../src/handler/task/memory.ts'
import type { Attempt, Task } from '../../../src/handler/task/task.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { testClock } from '../../support/clock.ts'

const NO_ANSWER = { status: 'unavailable', reason: 'TimeoutError' } as const

/**
 * Sets up a rate-limited handler with a 30 s deadline. It may sleep up to 2 s for its reserved start time (slot), and
 * may start up to 30 ms late.
 */
function open() {
  const clock = testClock()
  const dynamo = createFakeDynamo()
  const ledger = createLedger({ client: dynamo.client, tableName: 'ledger', clock })
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const dependencies = { ledger, clock, memory: memoryOf(ledger, clock), logger, telemetry: { count: () => {} } }
  const run = vi.fn(async () => {})
  const rate = { name: 'provider', runs: 5, perSeconds: 1 }
  const deadline = clock.now() + 30_000
  const task: Task = {
    job: { kind: 'run', name: 'c/h', maxAttempts: 2, backoff: DEFAULT_BACKOFF, rate, run },
    arrival: { id: 'e1', round: 0, redriven: false },
    time: { lease: deadline + 2000, deadline, sleepMs: 2000, signal: new AbortController().signal },
    alone: false,
  }
  /**
   * Stubs successive rate-limit reservations. Each takes `afterMs`, and returns a start time that is `inMs` in the
   * future.
   */
  const gate = (...answers: readonly { readonly afterMs: number; readonly inMs: number }[]) => {
    const takeSlot = vi.spyOn(ledger.limits, 'takeSlot')
    for (const { afterMs, inMs } of answers)
      takeSlot.mockImplementationOnce(async () => clock.advance(afterMs) ?? clock.now() + inMs)
    return takeSlot
  }
  const begin = async () => (await beginAttempt(dependencies, task)) as Attempt
  return { clock, ledger, dependencies, run, gate, begin, attempt: () => runAttempt(dependencies, task) }
}

describe('a rate-limited handler', () => {
  it('may sleep up to two seconds for the rate limit, not counting DynamoDB latency', async () => {
    const { clock, gate, attempt } = open()
    const begun = clock.now()
    const takeSlot = gate({ afterMs: 3000, inMs: -100 }, { afterMs: 3000, inMs: 1500 })
    expect(await attempt()).toEqual({ status: 'handled' })
    expect(takeSlot.mock.calls.map(([, latest]) => latest - begun)).toEqual([2000, 5000])
  })

  it('is postponed if it cannot start after sleeping two seconds for the rate limit', async () => {
    const { clock, gate, attempt } = open()
    const takeSlot = gate({ afterMs: 0, inMs: 1900 })
    vi.spyOn(clock, 'sleep').mockImplementationOnce(async (ms) => clock.advance(ms + 200))
    expect(await attempt()).toMatchObject({ because: 'turn' })
    expect(takeSlot.mock.calls.length).toEqual(1)
  })

  it.for([
    ["runs if its wait leaves at least half of the invocation's remaining time", 14_000, 1],
    ["does not run if its wait would use more than half of the invocation's remaining time", 15_000, 0],
  ] as const)('%s', async ([_, afterMs, runs]) => {
    const { gate, run, attempt } = open()
    gate({ afterMs, inMs: 500 })
    await attempt()
    expect(run).toHaveBeenCalledTimes(runs)
  })

  it('is postponed if a blocked event loop makes it miss its reserved start time', async () => {
    const { clock, ledger, run, attempt } = open()
    vi.spyOn(ledger.limits, 'takeSlot').mockImplementation(async () => {
      // The pause check runs just before the handler starts, so advancing the clock there makes the handler miss its
      // reserved start time.
      vi.spyOn(ledger.pauses, 'until').mockImplementationOnce(() => clock.advance(31) ?? 0)
      return clock.now()
    })
    expect(await attempt()).toEqual({ status: 'retry', due: clock.now(), because: 'stored' })
    expect(run.mock.calls).toEqual([])
  })

  it('is retried only after its lease expires if the ledger cannot record a postponement', async () => {
    const { clock, ledger, attempt } = open()
    const lease = clock.now() + 32_000
    vi.spyOn(ledger.limits, 'takeTurn').mockResolvedValue(clock.now() + 5000)
    vi.spyOn(ledger.limits, 'awaitTurn').mockResolvedValue(NO_ANSWER)
    expect(await attempt()).toMatchObject({ because: 'ledger', due: expect.toSatisfy((due) => due >= lease) })
  })
})

describe('an event that must be retried separately from other events', () => {
  // Such an event is rerun alone because another event may have caused its failure.
  it('waits for its lease to expire if the ledger is unavailable', async () => {
    const { ledger, dependencies, begin } = open()
    const attempt = await begin()
    vi.spyOn(ledger, 'renew').mockResolvedValue(NO_ANSWER)
    const outcome = await endAttempt(dependencies, attempt, { status: 'suspect' })
    expect(outcome).toEqual({ status: 'retry', due: attempt.claim.lease, because: 'ledger' })
  })

  it('is not retried if another process has handled it in the meantime', async () => {
    const { clock, ledger, dependencies, begin } = open()
    const attempt = await begin()
    clock.advance(40_000)
    const other = await ledger.claim({ ...attempt.claim, ...attempt.job, lease: clock.now() + 1000, alone: true })
    if (other.status === 'claimed') await ledger.complete(other.claim)
    expect(await endAttempt(dependencies, attempt, { status: 'suspect' })).toEqual({ status: 'done' })
  })
})

it.for([
  ["is reset once the ledger stores a handler's result", 'a stored result', 5],
  ['is reset once the ledger stores a rate-limit postponement', 'a stored turn', 5],
  ["is not reset if the ledger fails to store a handler's result", 'a result that is not stored', 300],
] as const)('the backoff for a ledger outage %s', async ([_, end, seconds]) => {
  const { clock, ledger, dependencies, attempt } = open()
  dueAfterOutage(dependencies, 50)
  if (end === 'a stored turn') vi.spyOn(ledger.limits, 'takeTurn').mockResolvedValue(clock.now() + 5000)
  if (end === 'a result that is not stored') vi.spyOn(ledger, 'complete').mockResolvedValue(NO_ANSWER)
  await attempt()
  clock.advance(600_000)
  expect(dueAfterOutage(dependencies, 50) - clock.now()).toBe(seconds * 1000)
})
