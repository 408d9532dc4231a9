import { expect, it } from 'vitest'
import { createLimits } from '../../../../src/ledger/rate-limits/dynamo-limits.ts'
import { createFakeDynamo } from '../../../../src/testing/dynamodb/fake-dynamo.ts'
import { testClock } from '../../../support/clock.ts'
import { DAY } from '../../../support/durations.ts'
import { addFaults, networkError } from '../../../support/faults/faults.ts'

const rateOf = (runs: number, perSeconds: number) => ({ name: 'provider', key: '', runs, perSeconds })

function open() {
  const clock = testClock()
  const { client } = createFakeDynamo()
  const start = (skew = 0) =>
    createLimits({ client, tableName: 'ledger', clock: { ...clock, now: () => clock.now() + skew } })
  return { clock, start, limits: start(), faults: addFaults(client) }
}

it.for([
  ['the last round-trip time after two fast requests', [80, 80], 80],
  ['the last round-trip time after one slow request', [20, 400], 400],
  ['at most 1 s after one very slow request', [20, 3000], 1000],
  ['only the last round-trip time once requests are fast again', [400, 20], 20],
  ['1.5 times the longer round-trip time after two slow requests', [400, 200], 600],
  ['at most 5 s after two slow requests', [200, 9000], 5000],
] as const)(
  "to allow for DynamoDB latency, the rate limiter delays a handler's start by %s",
  async ([_, roundTrips, lead]) => {
    const { clock, limits, faults } = open()
    for (const ms of roundTrips) {
      faults.next('UpdateItemCommand', { meanwhile: async () => clock.advance(ms) })
      await limits.takeTurn(rateOf(1, 1))
    }
    expect(await limits.takeSlot(rateOf(1, 1), clock.now())).toBe(clock.now() + lead)
  },
)

it('the rate limiter includes failed conditional writes when estimating DynamoDB latency', async () => {
  const { clock, start, limits, faults } = open()
  await start().takeSlot(rateOf(1, 60), clock.now())
  faults.next('UpdateItemCommand', { meanwhile: async () => clock.advance(400) })
  expect(await limits.takeSlot(rateOf(1, 60), clock.now())).toBeUndefined()
  expect(await limits.takeSlot({ ...rateOf(1, 60), key: 'other' }, clock.now())).toBe(clock.now() + 400)
})

it('the rate limiter detects another handler that uses the same `rateLimit.name` with a higher rate', async () => {
  const { clock, start } = open()
  const fasterThan = async (rate: ReturnType<typeof rateOf>) => {
    const limits = start()
    expect(await limits.takeSlot(rate, clock.now())).toBeUndefined()
    return limits.fasterTaker?.(rate)
  }
  await start().takeSlot(rateOf(1, 10), clock.now())
  expect([await fasterThan(rateOf(1, 20)), await fasterThan(rateOf(1, 10))]).toEqual([
    { runs: 1, perSeconds: 10 },
    undefined,
  ])
  await start().takeSlot(rateOf(10, 1), clock.now() + 2000)
  expect(await fasterThan(rateOf(1, 10))).toEqual({ runs: 10, perSeconds: 1 })
})

/**
 * Sets up an abandoned rate-limit backlog: redelivery times are reserved for 210 s, and then 100 s pass without any
 * handler starting.
 */
async function openIdleLine() {
  const opened = open()
  const rate = rateOf(1, 10)
  await Promise.all(Array.from({ length: 20 }, () => opened.limits.takeTurn(rate)))
  opened.clock.advance(100_000)
  return { ...opened, wait: async () => (await opened.limits.takeTurn(rate)) - opened.clock.now(), rate }
}

it('the rate limiter does not queue a new event behind an abandoned backlog, despite clock skew', async () => {
  const { clock, start, rate, wait } = await openIdleLine()
  await start(DAY).takeSlot(rate, clock.now() + DAY)
  expect(await wait()).toBe(0)
})

it('the rate limiter queues a new event behind the backlog if the check for an abandoned backlog fails', async () => {
  const { faults, wait } = await openIdleLine()
  faults.always('BatchGetItemCommand', { before: networkError() })
  expect(await wait()).toBe(110_000)
})

it('the rate limiter does not queue an event behind one from a process whose clock is a day ahead', async () => {
  const { clock, start, limits } = open()
  const rate = rateOf(1, 10)
  await start(DAY).takeTurn(rate)
  await limits.takeSlot(rate, clock.now())
  expect(await limits.takeTurn(rate)).toBe(clock.now())
})
