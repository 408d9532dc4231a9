import { expect, it, vi } from 'vitest'
import { resourcesOf, textOf } from '../../support/cdk.ts'
import { openPage } from './open-page.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'README.md'

it('the README sample saves an order and delivers its event to the handler', async () => {
  const { aws, open, read } = await openPage(PAGE, { orders: ['id'] })
  const log = vi.spyOn(console, 'log').mockReturnValue()
  const { handler, placeOrder } = await open('shop.ts')
  await aws.deliverTo(handler)
  await placeOrder({ id: '17' })
  await aws.idle()
  expect([await read('orders'), log.mock.calls]).toEqual([[{ id: '17' }], [['Shipped', { id: '17' }]]])
})

it('the sample saves a payment only after the provider accepts the charge', async () => {
  const { aws, open, read } = await openPage(PAGE, { payments: ['id'] })
  const { chargeCard } = await open('charge.ts')
  const answered = (status: number) => {
    vi.stubGlobal('fetch', async () => new Response('', { status }))
    return aws.runHandler(chargeCard, { data: {} })
  }
  await expect(answered(503)).rejects.toThrow()
  await expect(answered(500)).rejects.toThrow('answered 500')
  expect(await read('payments')).toEqual([])
  await answered(200)
  expect(await read('payments')).toHaveLength(1)
})

it('the sample CDK app wires up the producer, the consumer and the alarm topic', async () => {
  const template = (await synthesizeApp(PAGE, 'app.ts'))('Shop')
  expectShop(template)
  const alarms = Object.values(resourcesOf(template, 'AWS::CloudWatch::Alarm'))
  expect(new Set(alarms.map(({ Properties }) => textOf(Properties['AlarmActions'])))).toEqual(new Set(['Alarms']))
})
