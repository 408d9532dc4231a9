import { expect, it } from 'vitest'
import type { Untyped } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

it('the current `discard --related` stops a fan-out in a consumer of release 0.3.0', async () => {
  const world = await createWorld('main')
  const [old, now] = [await world.deploy('0.3.0'), await world.deploy('main')]
  const { clock } = world.system
  const sent: string[] = []
  const fan = ({ key }: Untyped, { cursor = 0, commit }: Untyped) => {
    const mail = { source: 'mail', type: 'mail.due', key: `${key}/${cursor}`, data: {} }
    const scheduled = { ...mail, key: `${mail.key}/later`, deliverAt: new Date(clock.now() + 3_600_000) }
    return commit([], { events: [mail, scheduled], next: cursor < 2 && cursor + 1 })
  }
  const handlers = [
    old.api.on('order.placed', 'fan', fan),
    old.api.on('mail.due', 'send', ({ key }: Untyped) => void sent.push(key)),
  ]
  const consumer = old.api.createConsumer({ ...old.app, handlers, outbox: old.outbox, queue: old.queue })
  const stop = (key: string) =>
    now.api.discardRelated(world.system, { source: 'shop', key }, { by: 'ann', reason: 'a test' })
  await old.write(order('pending'), order('queued'), order('kept'))
  await old.sweep()
  await old.consume(consumer)
  expect(await stop('pending')).toMatchObject({ stopped: true, rows: 6 })
  await old.sweep()
  expect(await stop('queued')).toMatchObject({ stopped: true, rows: 6 })
  for (let turn = 0; turn < 3; turn += 1) {
    clock.skip(3_600_000)
    await old.sweep()
    await old.consume(consumer)
  }
  expect(sent.map((key) => key.split('/')[0])).toEqual(Array(6).fill('kept'))
})
