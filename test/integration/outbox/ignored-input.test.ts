import { TransactWriteItemsCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { describe, expect, it, vi } from 'vitest'
import { createOutbox, type Logger } from '../../../src/index.ts'
import { DAY } from '../../support/durations.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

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
])('`transact` rejects a second argument before it writes: %j', async (second) => {
  const { shop, outbox } = setup()
  await expect(Reflect.apply(outbox.transact, outbox, [{ events: [EVENT] }, second])).rejects.toMatchObject({
    code: 'INVALID_SETTING',
    message: expect.stringContaining('takes one argument'),
  })
  expect(shop.outboxRows.items()).toEqual([])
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
      /^Not sent: events\[0\] and cancels\[0\] .* a `timer` name .* cancel both the old key and the timer\.$/,
    ),
  })
  expect(shop.outboxRows.items()).toEqual([])
})

it('two writes to one item are told to be combined, even beside a cancel', async () => {
  const write = { Delete: { TableName: 'orders', Key: { id: { S: '1' } } } }
  const call = setup().outbox.transact({ writes: [write, write], cancels: [{ source: 'shop', key: 'other' }] })
  await expect(call).rejects.toThrow('Combine them')
})

describe('an event whose key belongs to a canceled event', () => {
  const keyed = { ...EVENT, key: 'secret' }
  const other = { ...EVENT, type: 'order.paid' }

  async function cancel(logger?: Logger) {
    const opened = setup(logger)
    await opened.outbox.transact({ events: [{ ...keyed, deliverAt: opened.shop.clock.now() + DAY }] })
    await opened.outbox.transact({ cancels: [keyed] })
    return opened
  }

  it('is a conflict without `deliverAt`, if the rest of the call would be committed', async () => {
    const { shop, outbox } = await cancel()
    const before = shop.outboxRows.items()
    const conflict = { code: 'EVENT_CONFLICT', message: expect.stringMatching(/events\[1\] belongs to a canceled/) }
    await expect(outbox.transact({ events: [other, keyed], onExisting: 'commit' })).rejects.toMatchObject(conflict)
    const collecting = outbox.collect((tx) => tx.enqueue(other, keyed), { onExisting: 'commit' })
    await expect(collecting).rejects.toMatchObject(conflict)
    expect(shop.outboxRows.items()).toEqual(before)
  })

  it('gets a warning with `deliverAt`, if the rest of the call is committed', async () => {
    const { shop, outbox, warn } = await cancel()
    const again = { ...keyed, deliverAt: shop.clock.now() + 2 * DAY }
    const result = await outbox.transact({ events: [other, again], onExisting: 'commit' })
    expect(result).toMatchObject({ duplicate: false, events: [{ inserted: true }, { state: 'canceled' }] })
    expect(warn.mock.calls).toEqual([[expect.stringContaining('transact dropped an event'), { path: 'events[1]' }]])
    expect(JSON.stringify(warn.mock.calls)).not.toContain('secret')
  })

  it('gets none if the whole call is a duplicate', async () => {
    const { outbox, warn } = await cancel()
    expect(await outbox.transact({ events: [keyed] })).toMatchObject({ duplicate: true })
    expect(warn).not.toHaveBeenCalled()
  })

  it('gets none if the cancel has overtaken the event that it was meant for', async () => {
    const { shop, outbox, warn } = setup()
    await outbox.transact({ cancels: [keyed] })
    const result = await outbox.transact({ events: [{ ...keyed, deliverAt: shop.clock.now() + DAY }] })
    expect(result).toMatchObject({ duplicate: false, events: [{ state: 'canceled' }] })
    expect(warn).not.toHaveBeenCalled()
  })

  it('does not fail the committed call if the logger throws', async () => {
    const { shop, outbox } = await cancel({ warn: () => JSON.parse('not JSON') } as never)
    const events = [other, { ...keyed, deliverAt: shop.clock.now() + DAY }]
    expect(await outbox.transact({ events, onExisting: 'commit' })).toMatchObject({ duplicate: false })
  })
})

it.each([-DAY, DAY])("a retry with `onExisting: 'commit'` is silent, with a delay of %i ms", async (delay) => {
  const { shop, outbox, warn } = setup()
  const events = [{ ...EVENT, key: 'secret', deliverAt: shop.clock.now() + delay }, EVENT]
  await outbox.transact({ events, onExisting: 'commit' })
  expect(await outbox.transact({ events, onExisting: 'commit' })).toMatchObject({
    duplicate: false,
    events: [{ inserted: false }, { inserted: true }],
  })
  expect(warn).not.toHaveBeenCalled()
})

it('`transact` does not read its events again after it has committed', async () => {
  const { shop, outbox } = setup()
  const { proxy, revoke } = Proxy.revocable({ ...EVENT }, {})
  const send = async (input: object) => {
    await shop.direct.dynamo.send(new TransactWriteItemsCommand(input as TransactWriteItemsInput))
    revoke()
  }
  expect(await outbox.transact({ events: [proxy], onExisting: 'commit', send })).toMatchObject({ duplicate: false })
})
