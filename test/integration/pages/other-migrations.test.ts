import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/start/other-migrations.md'

it('the sample consumer reserves stock once for a placed order', async () => {
  const { aws, open, read } = await openPage(PAGE, { reservations: ['orderId'] })
  await aws.deliverTo((await open('reserve-stock.ts')).handler)
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: { orderId: 'o-1' } }] })
  await aws.idle()
  expect((await read('reservations')).map(({ orderId }) => orderId)).toEqual(['o-1'])
})

it('the sample stream handler skips only the changes made through the outbox', async () => {
  const { handler } = await import(join(await writePage(PAGE), 'on-change.ts'))
  const log = vi.spyOn(console, 'log').mockReturnValue()
  onTestFinished(() => log.mockRestore())
  const marked = (S: string) => ({ outboxMark: { S } })
  const changes = {
    created: { NewImage: {} },
    'created with the outbox': { NewImage: marked('1') },
    'updated with the outbox': { OldImage: marked('1'), NewImage: marked('2') },
    updated: { OldImage: marked('2'), NewImage: marked('2') },
    replaced: { OldImage: marked('2'), NewImage: {} },
    deleted: { OldImage: marked('2') },
  }
  const Records = Object.entries(changes).map(([S, images]) => ({ dynamodb: { Keys: { orderId: { S } }, ...images } }))
  await handler({ Records })
  expect(log.mock.calls.flat()).toEqual(
    ['created', 'updated', 'replaced', 'deleted'].map((change) => `Order ${change} is handled here`),
  )
})
