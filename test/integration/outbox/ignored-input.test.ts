import { expect, it, vi } from 'vitest'
import type { Logger } from '../../../src/base/telemetry.ts'
import { createOutbox } from '../../../src/index.ts'
import { DAY, openWiredShop } from '../../support/wired-shop.ts'

const EVENT = { source: 'shop', type: 'order.placed', data: 'secret' }

function setup(logger?: Logger) {
  const shop = openWiredShop()
  const warn = vi.fn()
  const { dynamo: client, outboxTable: tableName, clock } = shop.direct
  const outbox = createOutbox({ client, tableName, clock, logger: logger ?? { info: warn, warn, error: warn } })
  return { shop, outbox, warn }
}

it.each([
  [{ events: [EVENT] }],
  [[EVENT]],
  [{ cancels: [{ source: 'shop', key: 'secret' }] }],
  [{ onExisting: 'commit' }],
])('`transact` warns that it ignores a second argument, and still writes the first: %j', async (second) => {
  const { shop, outbox, warn } = setup()
  const result = await Reflect.apply(outbox.transact, outbox, [{ events: [EVENT] }, second])
  expect(result.events).toHaveLength(1)
  expect(shop.outboxRows.items()).toHaveLength(1)
  expect(warn.mock.calls).toEqual([[expect.stringContaining('transact takes one argument'), {}]])
})

it.each([
  ['throws', { warn: () => JSON.parse('not JSON') }],
  ['lacks `warn`', { info: () => {} }],
])('`transact` with a second argument still writes if its logger %s', async (_, logger) => {
  const { shop, outbox } = setup(logger as never)
  await Reflect.apply(outbox.transact, outbox, [{ events: [EVENT] }, {}])
  expect(shop.outboxRows.items()).toHaveLength(1)
})

it('`transact` is silent as the callback of `map`', async () => {
  const { shop, outbox, warn } = setup()
  await Promise.all([{ events: [EVENT] }, { events: [EVENT] }].map(outbox.transact))
  expect(shop.outboxRows.items()).toHaveLength(2)
  expect(warn).not.toHaveBeenCalled()
})

it.each([true, false])('a call that cancels a key and writes it is told to use a timer: %s', async (isScheduled) => {
  const { shop, outbox } = setup()
  const event = { ...EVENT, key: 'secret' }
  const moved = isScheduled ? { ...event, deliverAt: shop.clock.now() + DAY } : event
  await expect(outbox.transact({ cancels: [event], events: [moved] })).rejects.toMatchObject({
    code: 'INVALID_TRANSACTION',
    message: expect.stringMatching(
      /^Not sent: events\[0\] and cancels\[0\] .* a `timer` name .* must then know this name\.$/,
    ),
  })
  expect(shop.outboxRows.items()).toEqual([])
})

it('two writes to one item are told to be combined, even beside a cancel', async () => {
  const write = { Delete: { TableName: 'orders', Key: { id: { S: '1' } } } }
  const call = setup().outbox.transact({ writes: [write, write], cancels: [{ source: 'shop', key: 'other' }] })
  await expect(call).rejects.toThrow('Combine them')
})
