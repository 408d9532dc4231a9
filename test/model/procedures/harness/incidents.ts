import { expect } from 'vitest'
import { MINUTE } from '../../../support/durations.ts'
import { SEEDS, type Shop } from './shop.ts'

/** The incidents are many, so they get two of every five seeds. */
export const FEW_SEEDS: readonly number[] = SEEDS.filter((_, n) => n % 5 < 2)

/** The sample shop's handlers, which the pages name, and their counterparts here. */
export const NAMES = { 'shop/send-confirmation': 'shop/confirm', 'shop/reserve-stock': 'shop/charge' }

export const idOf = ({ written }: Shop, order: string): string => written.find(({ name }) => name === order)?.id ?? ''

/** Waits until no event is pending. A row that the relay could not mark takes some minutes. */
export async function untilSent(shop: Shop): Promise<void> {
  const { items } = shop.table(shop.stack().outboxTable)
  const hasPending = (): boolean => items().some(({ shard }) => shard?.S?.startsWith('p#'))
  for (let waits = 0; waits < 20; waits++) {
    await shop.pass(MINUTE / 2, 0)
    if (!hasPending()) return
  }
  expect.fail('an event stays pending')
}

/** Places these orders in the group `own`, and gives the consumers time for them. */
export async function placeInGroup(shop: Shop, ...names: readonly string[]): Promise<void> {
  for (const name of names) await shop.place('own', name)
  await shop.pass(MINUTE / 2, 2)
  await untilSent(shop)
  await shop.pass(MINUTE / 2, 0)
}

/** Finishes, and expects only one flaw: the `outstanding` effects may be out of order, and `example` is. */
export async function expectOnlyLate(shop: Shop, outstanding: readonly string[], example: string): Promise<void> {
  const { late = [], ...rest } = await shop.redriveAndFinish()
  expect(rest).toEqual({})
  expect(late).toContain(example)
  expect(outstanding).toEqual(expect.arrayContaining(late))
}
