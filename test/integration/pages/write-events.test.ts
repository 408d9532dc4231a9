import { expect, it } from 'vitest'
import { z } from 'zod'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/index.ts'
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
  await repeat(() => checkout('o-3', 7))
  expect(await repeat(() => payInvoice('o-3'))).toEqual(['paid', 'paid', 'paid'])
  await put('invoices', { orderId: 'o-4', canceled: true })
  expect(await payInvoice('o-4')).toBe('canceled')
  await aws.idle()
  expect(delivered.toSorted()).toEqual(['invoice.paid o-3', 'order.placed o-1', 'order.placed o-3'])
})

it('paying an unknown invoice writes nothing, and does not use up the key', async () => {
  const { aws, open, put, read } = await openNoting({ invoices: ['orderId'] })
  const { payInvoice } = await open('pay-invoice.ts')
  expect([await payInvoice('typo'), await read('invoices'), await aws.events()]).toEqual(['not found', [], []])
  await put('invoices', { orderId: 'typo' })
  expect([await payInvoice('typo'), await read('invoices')]).toEqual(['paid', [{ orderId: 'typo', paid: true }]])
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
