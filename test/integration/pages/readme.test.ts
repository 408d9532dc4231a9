import { expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { resourcesOf, textOf } from '../../support/cdk/cdk.ts'
import { grantedTo } from '../../support/cdk/policies.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openPage, repeat } from './open-page.ts'
import { failProvider } from './provider-outage.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'README.md'

it('the README sample saves and ships an order once, even if the call is repeated', async () => {
  const { aws, open, read } = await openPage(PAGE, { orders: ['id'] })
  const log = vi.spyOn(console, 'log').mockReturnValue()
  const { handler, placeOrder } = await open('shop.ts')
  await aws.deliverTo(handler)
  await repeat(() => placeOrder({ id: '17' }))
  await aws.idle()
  expect(await read('orders')).toEqual([{ id: '17' }])
  expect(log.mock.calls).toEqual([['Shipped', { id: '17' }]])
})

it('the README sample saves no order whose key is stored with other data', async () => {
  const { open, read } = await openPage(PAGE, { orders: ['id'] })
  const { placeOrder } = await open('shop.ts')
  const earlier = { source: 'shop', type: 'order.placed', key: 'placed/17', data: { id: '17', item: 'tea' } }
  await createOutbox().transact({ events: [earlier] })
  await expect(placeOrder({ id: '17' })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  await placeOrder({ id: '18' })
  expect(await read('orders')).toEqual([{ id: '18' }])
})

it('the sample records a receipt only after the provider accepts it', async () => {
  const { aws, open, read } = await openPage(PAGE, { receipts: ['id'] })
  const { sendReceipt } = await open('receipt.ts')
  const answered = (status: number) => {
    vi.stubGlobal('fetch', async () => new Response('', { status }))
    return aws.runHandler(sendReceipt, { data: { id: '17' } })
  }
  await expect(answered(503)).rejects.toThrow('answered 503')
  await expect(answered(500)).rejects.toThrow('answered 500')
  expect(await read('receipts')).toEqual([])
  await answered(200)
  expect(await read('receipts')).toEqual([{ id: '17' }])
  await expect(aws.runHandler(sendReceipt, { data: {} })).rejects.toThrow('schema')
})

it('the sample retries a receipt for about 70 minutes', async () => {
  const { sendReceipt } = await (await openPage(PAGE)).open('receipt.ts')
  const shop = openWiredShop({ handlers: [sendReceipt] })
  const calls = failProvider(shop, 502, DAY)
  await shop.write({ data: { id: '17' } })
  await shop.run(DAY)
  expect((calls.at(-1)?.at ?? 0) / MINUTE).toBeCloseTo(70, -1)
})

it('the sample CDK app wires up the producer, the consumer and the alarm topic', async () => {
  const template = (await synthesizeApp(PAGE, 'app.ts'))('Shop')
  expectShop(template)
  expect(grantedTo(template, 'PlaceOrderServiceRole')).toContain('dynamodb:PutItem on Orders')
  const alarms = Object.values(resourcesOf(template, 'AWS::CloudWatch::Alarm'))
  expect(new Set(alarms.map(({ Properties }) => textOf(Properties['AlarmActions'])))).toEqual(new Set(['Alarms']))
})
