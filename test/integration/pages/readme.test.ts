import { expect, it, vi } from 'vitest'
import { resourcesOf, textOf } from '../../support/cdk.ts'
import { openPage } from './open-page.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'README.md'

it('the first attempt fails, and the next one ships the order', async () => {
  const { aws, open } = await openPage(PAGE, { orders: ['id'] })
  const log = vi.spyOn(console, 'log').mockReturnValue()
  await aws.deliverTo((await open('ship-order.ts')).handler)
  const order = { id: '1', item: 'tea' }
  await (await open('place-order.ts')).handler(order)
  await aws.idle({ timeoutMs: 15_000 })
  expect(log.mock.calls).toEqual([['Shipped', order]])
})

it('an invoice is saved', async () => {
  const { aws, open, read } = await openPage(PAGE, { orders: ['id'], invoices: ['id'] })
  await aws.deliverTo((await open('save-invoice.ts')).handler)
  const order = { id: '1', item: 'tea' }
  await (await open('place-order.ts')).handler(order)
  await aws.idle()
  expect(await read('invoices')).toEqual([order])
})

it('the app sends the events of one function to the other, and alarms to your team', { timeout: 60_000 }, async () => {
  const template = (await synthesizeApp(PAGE, 'app.ts'))('Shop')
  expectShop(template)
  const alarms = Object.values(resourcesOf(template, 'AWS::CloudWatch::Alarm'))
  expect(new Set(alarms.map(({ Properties }) => textOf(Properties['AlarmActions'])))).toEqual(new Set(['Alarms']))
})
