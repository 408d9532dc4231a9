import { describe, expect, it } from 'vitest'
import { discard, redrive } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { asks, atEachRequest, precededBy, refused } from '../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, type Run, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'

const ALL = { ...ANN, select: { all: true } } as const

/**
 * Returns a handler that commits a receipt item. Each run uses a different key, so a duplicate commit leaves a second
 * item.
 */
const commit = (shop: WiredShop) => (run: Run) => {
  const Item = { pk: { S: `receipt ${run.event.key} ${shop.runs.length}` }, sk: { S: '-' } }
  return run.ctx.commit([{ Put: { TableName: 'outbox', Item } }])
}
const receipts = ({ outboxRows }: WiredShop): string[] =>
  outboxRows
    .items()
    .map(({ pk }) => pk?.S?.split(' ') ?? [])
    .filter(([kind]) => kind === 'receipt')
    .sort((a, b) => Number(a[2]) - Number(b[2]))
    .map(([, key = '']) => key)
const letters = ({ rows }: WiredShop): number => rows.items().filter(({ data }) => data !== undefined).length

describe('a frozen consumer that resumes after another process has taken over its event', () => {
  const freeze = (
    open: () => Promise<WiredShop>,
    meanwhile: (shop: WiredShop) => Promise<unknown>,
    check: (shop: WiredShop, where: string) => Promise<void>,
  ) =>
    atEachRequest(
      open,
      (shop) => shop.consumer,
      (shop) => shop.deliver(),
      async (shop, match, where) => {
        const others = async (): Promise<void> => {
          shop.deploy()
          await shop.run(HOUR)
          await meanwhile(shop)
        }
        shop.consumer.once(
          match,
          precededBy(() => shop.freeze(others)),
        )
        await shop.run(2 * HOUR)
        await check(shop, where)
      },
      // The consumer does not wait for the write of its manifest, so delaying that request would not freeze it.
      asks('UpdateItem', 'manifests'),
    )
  const dying = async (): Promise<WiredShop> => {
    const shop = openWiredShop()
    await shop.write({ key: '1' })
    await shop.relayPending()
    return shop
  }

  it('does not recreate a dead letter that was redriven and handled in the meantime', () =>
    freeze(
      dying,
      async (shop) => {
        shop.handle = commit(shop)
        await redrive(shop.system, ALL)
        await shop.run()
      },
      async (shop, where) => {
        expect(letters(shop), where).toBe(0)
        shop.moveCopies()
        await shop.run(HOUR)
        expect(receipts(shop), where).toEqual(['1'])
        expect(await shop.listed(), where).toEqual([])
      },
    ))

  it('does not recreate a dead letter that was discarded in the meantime', () =>
    freeze(
      dying,
      async (shop) => {
        await discard(shop.system, { ...ALL, ...WHY })
        shop.handle = commit(shop)
      },
      async (shop, where) => {
        expect(letters(shop), where).toBe(0)
        shop.moveCopies()
        await shop.run(HOUR)
        expect(receipts(shop), where).toEqual([])
        expect(await shop.listed(), where).toEqual([])
      },
    ))

  it('does not unblock a group that a newer dead letter has blocked in the meantime', () =>
    freeze(
      async () => {
        const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
        const [id] = await shop.order([1, 2], 'g')
        shop.handle = (run) => (run.event.key === '3' ? fail(run) : commit(shop)(run))
        await redrive(shop.system, { ...ANN, select: { ids: [id] } })
        return shop
      },
      (shop) => shop.order([3, 4], 'g'),
      async (shop, where) => {
        await shop.order([5], 'g')
        expect(receipts(shop), where).toEqual(['1', '2'])
        expect(await shop.listed(), where).toEqual(['3 dead', '4 parked', '5 parked'])
        shop.handle = commit(shop)
        await redrive(shop.system, ALL)
        await shop.run(HOUR)
        expect(receipts(shop), where).toEqual(['1', '2', '3', '4', '5'])
      },
    ))
})

it.each([
  ['the built-in ledger', false],
  ['a ledger that stores no dead letters', true],
])(
  'with %s, an event is dead-lettered only after the claim of its crashed attempt is revoked',
  async (_, withoutLetters) => {
    // Otherwise, an attempt that was only frozen could still commit after the event has gone to the DLQ.
    const shop = openWiredShop({ withoutLetters })
    shop.handle = shop.crash
    await shop.order([1])
    await shop.run(70_000)
    expect(shop.runs).toHaveLength(2)
    const end = shop.consumer.always(asks('BatchExecuteStatement', 'UPDATE', '{"S":"failed"}'), refused())
    await shop.run(10 * MINUTE)
    expect(shop.deadLetters.depth().visible).toEqual(0)
    expect(letters(shop)).toEqual(0)
    end()
    await shop.run(HOUR)
    expect(shop.runs.length).toEqual(2)
    expect(shop.deadLetters.depth().visible).toEqual(1)
  },
)
