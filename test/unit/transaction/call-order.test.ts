import { TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createCallOrder } from '../../../src/transaction/call-order.ts'
import { testClock } from '../../support/clock.ts'
import { networkError, transactionCanceled } from '../../support/faults/faults.ts'

const NOON = Date.UTC(2026, 0, 31, 12)
const event = { source: 'shop', type: 't', group: 'hot', data: 1 }
const where = { tableName: 'outbox', region: 'us-east-1' }

/** Submits all calls concurrently, and returns the time at which each one starts, in virtual milliseconds. */
async function starts(...calls: readonly [names: string[], takesMs: number, deadline?: number][]) {
  const clock = createManualClock(0)
  const inOrder = createCallOrder(clock)
  const times: number[] = []
  for (const [n, [names, ms, deadline]] of calls.entries())
    void inOrder(names, deadline, async () => {
      times[n] = clock.now()
      await clock.sleep(ms)
      throw new Error('a failure ends the wait too')
    }).catch(() => {})
  for (let step = 0; step < 40; step++) {
    await new Promise(setImmediate)
    await clock.advance(100)
  }
  return times
}

describe('concurrent transact calls for the same group', () => {
  it('get sequence numbers in call order, without any retry', async () => {
    // The manual clock never advances, so the test would hang if any call had to back off and retry.
    const outbox = createOutbox({ client: createFakeDynamo().client, ...where, clock: createManualClock() })
    const results = await Promise.all(Array.from({ length: 100 }, () => outbox.transact({ events: [event] })))
    expect(results.map(({ events }) => (events[0]?.sequence ?? 0) % 1e9)).toEqual(results.map((_, n) => n + 1))
  })

  it('run one at a time, even across createOutbox instances in one process', async () => {
    const options = { client: createFakeDynamo().client, ...where, clock: createManualClock() }
    const results = await Promise.all(
      Array.from({ length: 100 }, () => createOutbox(options).transact({ events: [event] })),
    )
    expect(results.map(({ events }) => (events[0]?.sequence ?? 0) % 1e9)).toEqual(results.map((_, n) => n + 1))
  })

  it.each([
    ['outbox tables', { tableName: 'other' }],
    ['Regions', { region: 'eu-west-1' }],
  ])('do not wait for each other if they use different %s', async (_, other) => {
    const options = { client: createFakeDynamo().client, ...where, clock: createManualClock() }
    const silent = Object.assign(Object.create(options.client), { send: () => new Promise(() => {}) })
    void createOutbox({ ...options, ...other, client: silent }).transact({ events: [event] })
    expect(await createOutbox(options).transact({ events: [event] })).toMatchObject({ duplicate: false })
  })

  it.each([
    ['without a deadline', {}],
    ['within their deadline', { deadline: NOON + 60_000 }],
  ])('need few retries to commit %s after DynamoDB briefly hangs', async (_, more) => {
    const clock = { ...createManualClock(NOON), random: () => 0.5 }
    const dynamo = createFakeDynamo()
    const outbox = createOutbox({ client: dynamo.client, ...where, clock })
    let requests = 0
    const send = async (input: object) => {
      requests += 1
      await clock.sleep(Math.max(10, NOON + 3500 - clock.now()))
      return dynamo.client.send(new TransactWriteItemsCommand(input as never))
    }
    const statuses: string[] = []
    for (let n = 0; n < 100; n++)
      void outbox
        .commit({ writes: [], events: [event], onExisting: 'cancel', send, ...more })
        .then(({ status }) => statuses.push(status))
    while (statuses.length < 100) {
      await new Promise(setImmediate)
      await clock.advance(10)
    }
    expect(statuses).toEqual(Array(100).fill('committed'))
    expect(requests).toBeLessThan(300)
  })

  it('do not deadlock if they write to two groups in opposite order', async () => {
    expect(await starts([['a', 'b'], 200], [['c'], 200], [['b', 'a'], 200], [['a'], 200])).toEqual([0, 0, 200, 400])
  })

  it('wait at most three seconds for earlier calls that hang', async () => {
    const hangs: [string[], number] = [['a'], 60_000]
    expect(await starts(hangs, [['a'], 100], [['a'], 100])).toEqual([0, 1000, 1100])
    expect(await starts(...Array(6).fill(hangs))).toEqual([0, 1000, 2000, 3000, 3000, 3000])
    expect(await starts(hangs, [['a'], 100, 300])).toEqual([0, 300])
  })

  it.each([
    ['a new sequence number after a conflict', [], [1, 2]],
    ['the same sequence number if an earlier request may have been applied', [networkError()], [1, 1, 1]],
  ])('retry with %s', async (_, before, expected) => {
    const options = { client: createFakeDynamo().client, ...where, clock: testClock() }
    const errors = [...before, transactionCanceled('TransactionConflict')]
    const numbers: number[] = []
    await createOutbox(options).transact({
      events: [event],
      send: async ({ TransactItems }) => {
        numbers.push(Number(Object(TransactItems[0]?.Put?.Item).sk.S) % 1e9)
        if (numbers.length === 1) await createOutbox({ ...options, clock: testClock() }).transact({ events: [event] })
        if (errors.length > 0) throw errors.shift()
      },
    })
    expect(numbers).toEqual(expected)
  })
})
