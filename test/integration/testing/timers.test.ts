import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox, defineEvent, type NewEvent } from '../../../src/index.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'

const Check = defineEvent({ type: 'check', schema: z.number() })
const timer = { source: 'shop', timer: 'zoë 😀' }
const inAnHour = (data: number): NewEvent => Check.create({ ...timer, data, deliverAt: Date.now() + 3_600_000 })

let aws: LocalAws
let checked: number[]
const check = on(Check, 'check', async ({ data }, ctx) => {
  checked.push(data)
  await ctx.commit([], { events: [inAnHour(data + 1)] })
})

beforeEach(async () => {
  aws = await startLocalAws()
  checked = []
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  await aws.deliverTo(createConsumer({ name: 'shop', handlers: [check] }))
})
afterEach(async () => {
  vi.unstubAllEnvs()
  await aws.stop()
})

it("the test kit's `skipToNextEvent` fires a recurring timer once per call", async () => {
  await createOutbox().transact({ events: [inAnHour(1)] })
  for (const expected of [[1], [1, 2], [1, 2, 3]]) {
    await aws.skipToNextEvent()
    expect(aws.queue('relay-1-wake-ups').depth().delayed).toBe(0)
    expect(checked).toEqual(expected)
  }
  expect((await createOutbox().transact({ cancels: [timer] })).cancels).toMatchObject([{ status: 'canceled' }])
})

it('setting the same timer in two `runHandler` calls leaves only one scheduled event', async () => {
  await createOutbox().transact({ events: [inAnHour(1)] })
  for (const data of [1, 2]) await aws.runHandler(check, { ...timer, data })
  expect((await createOutbox().transact({ cancels: [timer] })).cancels).toMatchObject([{ status: 'canceled' }])
  expect(await aws.skipToNextEvent()).toBe(false)
})

it('an event without `deliverAt` is handled even if its key was canceled before the write', async () => {
  const names = { source: 'shop', key: 'k' }
  await createOutbox().transact({ cancels: [names] })
  await createOutbox().transact({ events: [Check.create({ ...names, data: 1 })] })
  await aws.idle()
  expect(checked).toEqual([1])
})

it('`ctx.commit` ignores changes made to its `cancels` array after the call', async () => {
  await createOutbox().transact({ events: [inAnHour(1)] })
  const clear = on(Check, 'clear', async (_, ctx) => {
    const cancel = { ...timer }
    const cancels = [cancel]
    const committed = ctx.commit([], { cancels })
    cancel.timer = 'another'
    cancels.pop()
    await committed
  })
  await aws.runHandler(clear, { data: 1 })
  expect(await aws.skipToNextEvent()).toBe(false)
})
