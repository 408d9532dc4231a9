import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { defineEvent, type NewEvent } from '../../../src/index.ts'
import { openPage, repeat } from './open-page.ts'

/** Loads the page's code samples, and starts a consumer that records each event in `delivered`. */
async function openNoting(tables: Readonly<Record<string, readonly string[]>>) {
  const page = await openPage('docs/guides/write-events.md', tables)
  const delivered: string[] = []
  const types = ['order.placed', 'invoice.paid']
  const note = on(types, 'note', ({ type, data }) => delivered.push(`${type} ${(data as { orderId: string }).orderId}`))
  await page.aws.deliverTo(createConsumer({ name: 'notes', handlers: [note] }))
  return { ...page, delivered }
}

it("the guide's samples deliver exactly one event for each successful write", async () => {
  const { aws, open, put, delivered } = await openNoting({ orders: ['orderId'], invoices: ['orderId'] })
  const { placeOrder } = await open('orders.ts')
  const { checkout } = await open('checkout.ts')
  const { payInvoice } = await open('pay-invoice.ts')

  await repeat(() => placeOrder('o-1', 42))
  expect(await repeat(() => checkout('o-3', 7))).toEqual(Array(3).fill({ orderId: 'o-3' }))
  expect(await repeat(() => payInvoice('o-3'))).toEqual(['paid', 'paid', 'paid'])
  await put('invoices', { orderId: 'o-4', canceled: true })
  expect(await payInvoice('o-4')).toBe('canceled')
  await aws.idle()
  expect(delivered.toSorted()).toEqual(['invoice.paid o-3', 'order.placed o-1', 'order.placed o-3'])
})

it('paying an unknown invoice writes nothing, and does not use up the key', async () => {
  const { aws, open, put, read } = await openNoting({ invoices: ['orderId'] })
  const { payInvoice } = await open('pay-invoice.ts')
  expect(await payInvoice('typo')).toEqual('not found')
  expect(await read('invoices')).toEqual([])
  expect(await aws.events()).toEqual([])
  await put('invoices', { orderId: 'typo' })
  expect(await payInvoice('typo')).toEqual('paid')
  expect(await read('invoices')).toEqual([{ orderId: 'typo', paid: true }])
})

it("a key from an item's id outlives the item", async () => {
  const { aws, open, read } = await openNoting({ orders: ['orderId'] })
  const { placeOrder } = await open('orders.ts')
  await placeOrder('17', 42)
  await aws.dynamo.send(new DeleteItemCommand({ TableName: 'orders', Key: { orderId: { S: '17' } } }))
  await placeOrder('17', 42)
  expect(await read('orders')).toEqual([])
})

it('the error for a retry with changed data warns against another key', async () => {
  const { placeOrder } = await (await openNoting({ orders: ['orderId'] })).open('orders.ts')
  await placeOrder('17', 42)
  await expect(placeOrder('17', 43)).rejects.toThrow('another key would apply it twice')
})

describe('what a duplicate does', () => {
  type Call = 'transact' | 'onExisting' | 'ctx.commit'
  const deposited = (key?: string, cents = 100): NewEvent => ({ source: 'bank', type: 'deposited', key, data: cents })
  const add = { UpdateExpression: 'ADD cents :cents', ExpressionAttributeValues: { ':cents': 100 } }
  const writes = [{ Update: { TableName: 'accounts', Key: { id: 'ann' }, ...add } }]

  it.each<[Call, string, NewEvent[], string, number, number]>([
    ['transact', 'an event without a key', [deposited('a'), deposited()], 'returned', 100, 1],
    ['transact', 'a new key', [deposited('a'), deposited('b')], 'EVENT_CONFLICT', 100, 1],
    ['transact', 'other data', [deposited('a', 5)], 'EVENT_CONFLICT', 100, 1],
    ['onExisting', 'an event without a key', [deposited('a'), deposited()], 'returned', 200, 2],
    ['onExisting', 'a new key', [deposited('a'), deposited('b')], 'returned', 200, 2],
    ['onExisting', 'other data', [deposited('a', 5)], 'EVENT_CONFLICT', 100, 1],
    ['ctx.commit', 'an event without a key', [deposited('a'), deposited()], 'returned', 200, 2],
    ['ctx.commit', 'a new key', [deposited('a'), deposited('b')], 'returned', 200, 2],
    ['ctx.commit', 'other data', [deposited('a', 5)], 'EVENT_CONFLICT', 100, 1],
  ])('%s follows the table for a stored key with %s', async (call, _, events, outcome, cents, published) => {
    const { aws, open, read } = await openPage('docs/guides/write-events.md', { accounts: ['id'] })
    const { outbox } = await open('orders.ts')
    await outbox.transact({ writes, events: [deposited('a')] })

    const handler = on('paid', 'deposit', (_, ctx) => ctx.commit(writes, { events }), { emits: ['deposited'] })
    const calls: Record<Call, () => Promise<unknown>> = {
      transact: () => outbox.transact({ writes, events }),
      onExisting: () => outbox.transact({ writes, events, onExisting: 'commit' }),
      'ctx.commit': () => aws.runHandler(handler, { data: {} }),
    }
    const result = await calls[call]().then(
      () => 'returned',
      ({ code }) => code,
    )

    expect(result).toBe(outcome)
    expect(await read('accounts')).toEqual([{ id: 'ann', cents }])
    expect(await aws.events()).toHaveLength(published)
  })
})

it('paying an invoice again after its key has expired publishes no second event', async () => {
  const { aws, open, put, expire, delivered } = await openNoting({ invoices: ['orderId'] })
  const { payInvoice } = await open('pay-invoice.ts')
  await put('invoices', { orderId: '17' })
  await payInvoice('17')
  await aws.idle()
  await expire()

  expect(await payInvoice('17')).toBe('paid')
  await aws.idle()
  expect(delivered).toEqual(['invoice.paid 17'])
})

describe('a sign-up with a request id and a condition', () => {
  /** Ann has taken the name `tea` with the request r-1. Each person's password hash stands for their account. */
  async function openSignedUp() {
    const { aws, open, read, expire } = await openPage('docs/guides/write-events.md', { users: ['username'] })
    await aws.deliverTo([{ to: [{ kind: 'sqs', name: 'all.fifo' }] }])
    const { signUp } = await open('sign-up.ts')
    await signUp('r-1', 'tea', 'hash-of-ann')
    await aws.idle()
    return {
      aws,
      read,
      expire,
      signUp: (requestId: string, person: string, name = 'tea') => signUp(requestId, name, `hash-of-${person}`),
      remove: () => aws.dynamo.send(new DeleteItemCommand({ TableName: 'users', Key: { username: { S: 'tea' } } })),
      holders: async () => (await read('users')).map(({ passwordHash }) => passwordHash.replace('hash-of-', '')),
    }
  }

  it.each(['ann', 'bob'])('can be made again by %s after a deletion, and is published once', async (person) => {
    const { aws, signUp, remove, holders } = await openSignedUp()
    await remove()
    expect(await repeat(() => signUp('r-2', person))).toEqual(['created', 'created', 'created'])
    expect(await holders()).toEqual([person])
    expect(await aws.events()).toHaveLength(2)
  })

  it('does not report another error as a taken name', async () => {
    const { signUp } = await openSignedUp()
    await expect(signUp('r-1', 'bob', 'coffee')).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  })

  it.each([false, true])('succeeds again only for the same request. Key expired: %s', async (isExpired) => {
    const { aws, signUp, holders, expire } = await openSignedUp()
    if (isExpired) await expire()

    expect(await signUp('r-2', 'bob')).toBe('taken')
    expect(await signUp('r-1', 'ann')).toBe('created')
    expect(await holders()).toEqual(['ann'])
    expect(await aws.events()).toHaveLength(1)
  })

  it('keeps the secret out of the outbox, and the name out of the key', async () => {
    const { aws, read } = await openSignedUp()
    expect(await aws.events()).toMatchObject([{ key: 'signed-up/r-1', data: { username: 'tea' } }])
    expect(JSON.stringify([await aws.events(), await read(aws.outboxTable)])).not.toContain('hash-of')
  })

  it('is not restored by a late retry', async () => {
    const { signUp, remove, holders } = await openSignedUp()
    await remove()
    expect(await signUp('r-1', 'ann')).toBe('created')
    expect(await holders()).toEqual([])
  })

  it("stays with the next person after the first one's late retry", async () => {
    const { signUp, remove, holders } = await openSignedUp()
    await remove()
    await signUp('r-2', 'bob')
    await signUp('r-1', 'ann')
    expect(await holders()).toEqual(['bob'])
  })
})

it('a Zod schema restores Date, BigInt and Buffer values for the handler', async () => {
  const { aws, open } = await openPage('docs/guides/write-events.md', {})
  const schema = z.strictObject({
    at: z.coerce.date(),
    size: z.string().transform(BigInt),
    digest: z.base64().transform((text) => Buffer.from(text, 'base64')),
  })
  const ScanStored = defineEvent({ type: 'scan.stored', schema })
  const { outbox } = await open('orders.ts')
  const data = { at: new Date(0), size: 2n ** 64n + 1n, digest: Buffer.from([0, 255]) }
  const event = ScanStored.create({
    source: 'scans',
    data: { at: data.at, size: String(data.size), digest: data.digest.toString('base64') },
  })
  const handled: unknown[] = []
  await aws.deliverTo(
    createConsumer({ name: 'scans', handlers: [on(ScanStored, 'note', (one) => handled.push(one.data))] }),
  )
  await outbox.transact({ events: [event] })
  await aws.idle()
  expect(handled).toEqual([data])
  const more = { ...event, data: { ...(event.data as object), passwordHash: 'x' } }
  await expect(outbox.transact({ events: [more] })).rejects.toMatchObject({ code: 'INVALID_EVENT' })
})
