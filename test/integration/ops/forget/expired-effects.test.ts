import { describe, expect, it } from 'vitest'
import { discard, discardRelated, forget, replay } from '../../../../src/ops/index.ts'
import { DAY } from '../../../support/durations.ts'
import { ANN, fail, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'

const RELATED = { ...ANN, related: true, onEstimate: () => true }
const EVENTS = [{ source: 'shop', type: 'order.placed', key: 'effect', data: 'secret' }]

/** On day 0, the handler of `cause` writes `effect`. With `isHandledHere`, this system's consumer handles that too. */
async function openShop({ isHandledHere }: { isHandledHere: boolean }) {
  const shop = openWiredShop()
  const start = shop.clock.now()
  const waitForDay = (day: number): void => shop.skip(start + day * DAY - shop.clock.now())
  const dropRow = (key: string): void => void shop.outboxRows.delete(`K#shop/${key}`, '-')

  shop.handle = ({ event, ctx }) => event.key === 'cause' && ctx.commit([], { events: EVENTS })
  const id = await shop.write({ key: 'cause' })
  await shop.relayPending()
  await shop.deliver()
  if (isHandledHere) await shop.run()
  else dropRow('effect')

  const replayOn = async (day: number, key: string): Promise<void> => {
    waitForDay(day)
    const before = shop.runs.length
    await replay(shop.direct, { ...ANN, events: [{ source: 'shop', key }], handlers: ['c/pay'] })
    await shop.run()
    expect(shop.runs.slice(before)).toEqual([`pay ${key}`])
  }
  /** The effect's row is missing: it has expired by day 22, or else it is in another outbox. */
  const remnantsOn = async (day: number): Promise<string[]> => {
    waitForDay(day)
    dropRow('effect')
    if (day > 21) dropRow('cause')
    const { events, remains = [] } = await forget(shop.system, { id }, RELATED)
    expect(events).toHaveLength(2)
    return remains.map(({ text }) => text)
  }
  return { shop, id, waitForDay, replayOn, remnantsOn }
}

const ELSEWHERE = 'its row is not in this outbox. Forget it there, with --system'
const UNKNOWN_AGE = expect.stringMatching(/may have expired.*--system/)

it('`forget --related` points to another outbox if the cause was never replayed', async () => {
  const { remnantsOn } = await openShop({ isHandledHere: false })
  expect(await remnantsOn(1)).toEqual([ELSEWHERE])
})

it('`forget --related` does not date an effect by the lease of a ledger row that was never claimed', async () => {
  const shop = openWiredShop()
  shop.handle = ({ ctx }) => ctx.commit([], { events: EVENTS })
  const id = await shop.write({ key: 'cause' })
  await shop.relayPending()
  await shop.deliver()
  await shop.relayPending()
  await discardRelated(shop.direct, { id }, WHY)
  expect(shop.rows.items().filter(({ lease }) => lease?.N === '0')).toHaveLength(1)
  shop.outboxRows.delete('K#shop/effect', '-')

  const { remains = [] } = await forget(shop.system, { id }, RELATED)
  expect(remains.map(({ text }) => text)).toContain(ELSEWHERE)
})

describe('`forget --related` after a replay of the cause', () => {
  it('is complete if the ledger shows that the row of the effect has expired', async () => {
    const { replayOn, remnantsOn } = await openShop({ isHandledHere: true })
    await replayOn(5, 'cause')
    expect(await remnantsOn(22)).toEqual([])
  })

  it('still points to another outbox if the effect is too young to have expired', async () => {
    const { replayOn, remnantsOn } = await openShop({ isHandledHere: true })
    await replayOn(5, 'cause')
    expect(await remnantsOn(20)).toEqual([ELSEWHERE])
  })

  it('says that an effect without a ledger row may have expired', async () => {
    const { replayOn, remnantsOn } = await openShop({ isHandledHere: false })
    await replayOn(5, 'cause')
    expect(await remnantsOn(22)).toEqual([UNKNOWN_AGE])
  })

  it('says that an effect that was replayed too may have expired', async () => {
    const { replayOn, remnantsOn } = await openShop({ isHandledHere: true })
    await replayOn(5, 'cause')
    await replayOn(6, 'effect')
    expect(await remnantsOn(22)).toEqual([UNKNOWN_AGE])
  })

  describe.each(['forget', 'discard'])('that has failed, and that `%s` closes', (command) => {
    it.each([
      [23, []],
      [21.5, [UNKNOWN_AGE]],
    ])('dates the effect by the last run on day 1 (day %d)', async (day, remnants) => {
      const { shop, id, waitForDay, replayOn, remnantsOn } = await openShop({ isHandledHere: false })
      shop.handle = fail
      await replayOn(1, 'cause')
      waitForDay(6)
      if (command === 'discard') await discard(shop.direct, { ...WHY, select: { ids: [id] } })

      expect(await remnantsOn(day)).toEqual(remnants)
    })
  })
})
