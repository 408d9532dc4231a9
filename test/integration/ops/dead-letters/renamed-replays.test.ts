import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../../src/base/errors.ts'
import { discard, forget, redrive, replay } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, followedBy, precededBy, refused } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const RENAME = { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge' }
const OPTIONS = { ignore: ['order.paid'] }

/** Lets the handlers publish one follow-up event, which has no key. */
function publish(shop: WiredShop): void {
  shop.handle = ({ ctx }) => ctx.commit([], { events: [{ source: 'billing', type: 'order.paid', data: {} }] })
}

function followUps(shop: WiredShop): number {
  return shop.outboxRows.items().filter(({ type }) => type?.S === 'order.paid').length
}

async function failInReplay(shop: WiredShop, keys: readonly number[] = [1]): Promise<void> {
  publish(shop)
  await shop.order(keys, 'g')
  shop.skip(10 * MINUTE)
  shop.handle = () => Promise.reject(permanentError('refused'))
  await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/pay'] })
  await shop.run()
}

function rename(shop: WiredShop): void {
  shop.deploy({ names: ['charge'] })
  publish(shop)
}

async function expectOneRun(shop: WiredShop, keys: readonly number[] = [1]): Promise<void> {
  await shop.run(HOUR)
  expect(shop.done.filter((run) => run.startsWith('charge'))).toEqual(keys.map((key) => `charge ${key}`))
  expect(followUps(shop)).toBe(keys.length)
  expect(await shop.listed()).toEqual([])
}

describe.each([
  ['in the ledger', false],
  ['only in the DLQ', true],
])('`redrive --as` of a dead letter that is %s', (_, withoutLetters) => {
  const open = (): WiredShop => openWiredShop({ ...OPTIONS, withoutLetters })

  it('publishes the follow-up event of a first run', async () => {
    const shop = open()
    await shop.order([1], 'g')
    rename(shop)
    await redrive(shop.system, RENAME)
    await expectOneRun(shop)
  })

  it('does not publish the follow-up event of a replay again', async () => {
    const shop = open()
    await failInReplay(shop)
    rename(shop)
    expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 1 })
    await expectOneRun(shop)
  })

  it('does not publish it again if the consumer is faster than the command', async () => {
    const shop = open()
    await failInReplay(shop)
    rename(shop)
    shop.operator.once(asks('SendMessageBatch'), followedBy(shop.run))
    await redrive(shop.system, RENAME)
    expect(shop.done).toContain('charge 1')
    await expectOneRun(shop)
  })

  it('does not publish it again if the first send has failed', async () => {
    const shop = open()
    await failInReplay(shop)
    rename(shop)
    shop.operator.once(asks('SendMessageBatch'), refused('AccessDenied'))
    await expect(redrive(shop.system, RENAME)).rejects.toThrow()
    shop.skip(HOUR)
    await redrive(shop.system, RENAME)
    await expectOneRun(shop)
  })

  it('does not publish it again if the event is a dead letter of the new name too', async () => {
    const shop = openWiredShop({ ...OPTIONS, withoutLetters, handler: CONTINUE })
    await failInReplay(shop)
    shop.deploy({ names: ['charge'] })
    shop.handle = fail
    await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/charge'], force: true })
    await shop.run()
    publish(shop)
    await redrive(shop.system, RENAME)
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'charge 1'])
    expect(followUps(shop)).toBe(1)
  })
})

it('`redrive --as` runs the parked events of a replay in order, and without their follow-up events', async () => {
  const shop = openWiredShop({ ...OPTIONS, handler: { onDeadLetter: 'hold' } })
  await failInReplay(shop, [1, 2, 3])
  expect(await shop.listed()).toEqual(['1 dead', '2 parked', '3 parked'])
  rename(shop)
  await redrive(shop.system, RENAME)
  await expectOneRun(shop, [1, 2, 3])
})

it.each<[string, (shop: WiredShop) => Promise<unknown>]>([
  ['forgotten', (shop) => forget(shop.direct, { source: 'shop', key: '1' }, ANN)],
  ['discarded', (shop) => discard(shop.direct, { ...WHY, select: { handler: 'c/pay' } })],
])('`redrive --as` does not run a replay that is %s meanwhile', async (_, close) => {
  const shop = openWiredShop(OPTIONS)
  await failInReplay(shop)
  rename(shop)
  shop.operator.once(
    asks('TransactWriteItems'),
    precededBy(() => close(shop)),
  )
  await redrive(shop.system, RENAME)
  await shop.run(HOUR)
  expect({ done: shop.done, listed: await shop.listed() }).toEqual({ done: ['pay 1'], listed: [] })
})
