import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/start/adopting.md'

it('an order is placed with an event, and reserved once', async () => {
  const { aws, open, read } = await openPage(PAGE, { orders: ['orderId'], reservations: ['orderId'] })
  await aws.deliverTo((await open('reserve-stock.ts')).handler)
  await (await open('place-order.ts')).placeOrder({ orderId: 'o-1', customerId: 'c-1' })
  await aws.idle()
  expect((await read('reservations')).map(({ orderId }) => orderId)).toEqual(['o-1'])
})

it('the consumer behind a pipe ignores changes of writers that use the outbox', async () => {
  const { handler } = await import(join(await writePage(PAGE), 'pipe-consumer.ts'))
  const log = vi.spyOn(console, 'log').mockReturnValue()
  onTestFinished(() => log.mockRestore())
  const image = (orderId: string, outboxMark?: string) => ({
    orderId: { S: orderId },
    ...(outboxMark && { outboxMark: { S: outboxMark } }),
  })
  const changes = [
    { NewImage: image('old writer') },
    { NewImage: image('new writer', '1') },
    { OldImage: image('new writer', '1'), NewImage: image('new writer', '2') },
    { OldImage: image('new writer', '2'), NewImage: image('old writer again', '2') },
  ]
  await handler({ Records: changes.map((dynamodb) => ({ body: JSON.stringify({ dynamodb }) })) })
  expect(log.mock.calls.flat()).toEqual(['Order old writer is handled here', 'Order old writer again is handled here'])
})
