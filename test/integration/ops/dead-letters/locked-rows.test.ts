import { describe, expect, it } from 'vitest'
import { discard, forget, redrive } from '../../../../src/ops/index.ts'
import { HOUR } from '../../../support/durations.ts'
import { awsError, transactionCanceled } from '../../../support/faults/faults.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { otherDestination, queueOf, sweep } from '../../../support/setups/aging-shop.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { ...WHY, select: { all: true } } as const
const LATE = { ...ALL, outOfOrder: true }

/** The event `1` holds its group in the ledger, and is a dead row in the outbox table. */
async function openShop(): Promise<WiredShop> {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
  await shop.write({ key: '1', group: 'g' })
  await sweep(shop, { routes: [{ to: [queueOf(shop), otherDestination(shop, { name: 'bus', status: 'refused' })] }] })
  await shop.order([2], 'g')
  shop.fix()
  return shop
}

/** Each write meets a transaction that lasts for `ms`. */
function lock({ operator, clock }: WiredShop, action: string, ms: number): () => void {
  const ends = new Map<string, number>()
  return operator.always(asks(action), async (send, { input, text }) => {
    const end = ends.get(text) ?? clock.now() + ms
    ends.set(text, end)
    if (clock.now() >= end) return send()
    const codes = Object(input).TransactItems?.map(() => 'TransactionConflict')
    throw codes ? transactionCanceled(...codes) : awsError('TransactionConflictException')
  })
}

describe.each(['TransactWriteItems', 'UpdateItem'])("an operator's %s", (action) => {
  it.each<[string, (shop: WiredShop) => Promise<unknown>, string[]]>([
    ['redrive', ({ system }) => redrive(system, LATE), ['pay 1', 'pay 2']],
    ['discard', ({ system }) => discard(system, ALL), ['pay 2']],
    ['forget', ({ system }) => forget(system, { source: 'shop', key: '1' }, { ...ANN, undelivered: true }), ['pay 2']],
  ])('waits for a slow transaction in `%s`', async (_, act, done) => {
    const shop = await openShop()
    lock(shop, action, 4000)
    await act(shop)
    await shop.run(HOUR)
    expect(shop.done).toEqual(done)
    expect(await shop.listed()).toEqual([])
  })

  it('fails if the conflict lasts, and can be repeated', async () => {
    const shop = await openShop()
    const unlock = lock(shop, action, HOUR)
    await expect(redrive(shop.system, LATE)).rejects.toMatchObject({ name: expect.stringMatching(/^Transaction/) })
    unlock()
    await redrive(shop.system, LATE)
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 2'])
  })

  it('is not retried after another error', async () => {
    const shop = await openShop()
    shop.operator.once(asks(action), refused())
    await expect(redrive(shop.system, LATE)).rejects.toMatchObject({ name: 'InternalServerError' })
  })
})
