import { randomUUID } from 'node:crypto'
import { SQSClient } from '@aws-sdk/client-sqs'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { systemClock } from '../../../src/base/clock.ts'
import type { DevConsumer } from '../../../src/console/dev/dev-consumer.ts'
import { sendEvent } from '../../../src/console/dev/send-event.ts'
import type { SendRequest } from '../../../src/console/views/api.ts'
import { readLastEvent } from '../../../src/console/views/event-lists.ts'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { applyDefinitions, definedTypes } from '../../../src/handler/define/definitions.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'

const type = 'order.placed'
const orderId = z.string()
const group = (data: { readonly orderId: string }): string => data.orderId
const Placed = defineEvent({ type, source: 'shop', group, schema: z.object({ orderId, total: z.number() }) })
const ORDER = { orderId: 'o-1', total: 5 }
const nothing = (): void => {}

/** Opens the form, with one consumer for each handler. */
async function openForm(handlers: readonly Handler[]) {
  const { client } = createFakeDynamo()
  await createTables({ client, outboxTable: 'outbox' })
  const consumers = handlers.map(
    (handler): Pick<DevConsumer, 'describe' | 'defines' | 'define'> => ({
      describe: () => ({ name: 'shop', file: 'shop.ts' }),
      defines: (one) => definedTypes([handler]).includes(one),
      define: (asked) => applyDefinitions([handler], asked),
    }),
  )

  const outbox = createOutbox({ client, tableName: 'outbox' })
  const filled = { source: 'app', group: 'last' }
  const system = checkSystem('test', { dynamo: client, sqs: new SQSClient(), consumers: [], outboxTable: 'outbox' })
  return {
    outbox,
    submit: (request: Partial<SendRequest>) =>
      sendEvent({ outbox, consumers, clock: systemClock }, { type, data: ORDER, filled, ...request }),
    stored: () => readLastEvent(system, type),
  }
}

/** Sends an event, and returns what is stored. */
async function send(handlers: readonly Handler[], request: Partial<SendRequest>): Promise<unknown> {
  const form = await openForm(handlers)
  await form.submit(request)
  return form.stored()
}

it('the form sends the values that it has filled in if no handler has a definition', async () => {
  expect(await send([on(type, 'ship', nothing)], {})).toEqual({ type, source: 'app', group: 'last', data: ORDER })
})

it('the form uses the definition of a handler that emits the type', async () => {
  const handlers = [on(type, 'ship', nothing), on('cart.paid', 'place', nothing, { emits: [Placed] })]
  expect(await send(handlers, {})).toEqual({ type, source: 'shop', group: 'o-1', data: ORDER })
})

it("one consumer's narrow schema strips nothing that another one needs", async () => {
  const narrow = on({ type, schema: z.object({ orderId }) }, 'count', nothing)
  expect(await send([narrow, on(Placed, 'ship', nothing)], {})).toEqual({
    type,
    source: 'shop',
    group: 'o-1',
    data: ORDER,
  })
  await expect(send([narrow, on(Placed, 'ship', nothing)], { data: { orderId: 'o-1' } })).rejects.toThrow('data.total')
})

it('the form sends data that fits an older version of the schema', async () => {
  const Old = defineEvent({ type, source: 'legacy', schema: v.object({ order: v.number() }) })
  const handlers = [on([Old, Placed], 'ship', nothing)]
  expect(await send(handlers, { data: { order: 1 } })).toMatchObject({ source: 'legacy', data: { order: 1 } })
  expect(await send(handlers, {})).toMatchObject({ source: 'shop', group: 'o-1' })
})

it.for([
  ['an async check', z.any().refine(async () => false, 'out of stock'), 'data: out of stock'],
  [
    'an error',
    z.any().transform(() => Promise.reject(new Error('no rates'))),
    'The schema has thrown an error: no rates',
  ],
] as const)("the form shows the schema's message after %s", async ([, schema, message]) => {
  const handlers = [on({ type, schema }, 'ship', nothing)]
  await expect(send(handlers, {})).rejects.toThrow(message)
  expect(await send(handlers, { skipSchema: true })).toMatchObject({ data: ORDER })
})

it('an event gets no group of another event if its definition gives none', async () => {
  const handlers = [on(defineEvent<typeof ORDER>({ type, group }), 'ship', nothing)]
  await expect(send(handlers, { data: null })).rejects.toThrow('gives no group')
  expect(await send(handlers, { data: null, group: 'mine' })).toMatchObject({ group: 'mine' })
})

it.for([1, 2])('the form and the app repeat one event, if %i handlers have a schema with defaults', async (count) => {
  const schema = z.object({
    orderId,
    currency: z.string().default('EUR'),
    token: z.string().default(() => randomUUID()),
  })
  const Priced = defineEvent({ type, source: 'shop', group, schema })
  const form = await openForm(['ship', 'mail'].slice(0, count).map((name) => on(Priced, name, nothing)))
  const data = { orderId: 'o-1', password: 'secret' }
  const byForm = async (key: string) => (await form.submit({ key, data })).events[0]?.inserted
  const byApp = async (key: string) =>
    (await form.outbox.transact({ events: [Priced.create({ key, data })] })).events[0]?.inserted

  expect([await byForm('a'), await byForm('a'), await byApp('a')]).toEqual([true, false, false])
  expect((await form.stored()).data).toEqual({ orderId: 'o-1', currency: 'EUR', token: expect.any(String) })
  expect([await byApp('b'), await byForm('b')]).toEqual([true, false])
  await expect(form.submit({ key: 'b', data: { ...data, currency: 'USD' } })).rejects.toThrow('this key exists')
})

it("the form adds no default that another consumer's schema lacks", async () => {
  const priced = on({ type, schema: z.object({ orderId, currency: z.string().default('EUR') }) }, 'ship', nothing)
  const strict = on({ type, schema: z.strictObject({ orderId }) }, 'count', nothing)
  expect(await send([priced, strict], { data: { orderId: 'o-1' } })).toHaveProperty('data', { orderId: 'o-1' })
})
