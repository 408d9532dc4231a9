import { describe, expect, it } from 'vitest'
import { forget, replay } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, atEachRequest, readsIndex, refused, unanswered } from '../../../support/faults/wire.ts'
import { ANN, entriesRefused, openWiredShop } from '../../../support/setups/wired-shop.ts'

const REPLAY = { ...ANN, source: 'shop', consumer: 'c', handlers: ['c/pay'], onEstimate: () => true }

/**
 * Relays three events of one group, delivers the first `handled` of them to the handler, and purges the rest from the
 * queue.
 */
async function relayed(handled: number) {
  const shop = openWiredShop()
  shop.fix()
  for (const key of ['1', '2', '3']) await shop.write({ key, group: 'g' })
  await shop.relayPending()
  await shop.deliver(handled)
  shop.queue.purge()
  shop.runs.length = 0
  return shop
}

describe.each([
  ['fails', refused()],
  ['loses its response', unanswered],
])('when one AWS request %s, running `replay` again', (_, fault) => {
  it.each([
    ['delivers each event', {}, 3, ['pay 1', 'pay 2', 'pay 3']],
    ['with `--missing` delivers each missing event', { missing: true }, 1, ['pay 2', 'pay 3']],
  ])('%s once and in order', (_, more, handled, runs) =>
    atEachRequest(
      () => relayed(handled),
      (shop) => shop.operator,
      (shop) => replay(shop.system, { ...REPLAY, ...more }),
      async (shop, match, where) => {
        shop.operator.once(match, fault)
        const first = await replay(shop.system, { ...REPLAY, ...more }).catch(() => undefined)
        // Wait out the five-minute deduplication window, so that SQS cannot mask a duplicate send.
        await shop.run(6 * MINUTE)
        if (!first?.whole)
          expect(await replay(shop.system, { ...REPLAY, ...more }), where).toMatchObject({ whole: true })
        await shop.run()
        expect(shop.runs, where).toEqual(runs)
      },
      readsIndex,
    ),
  )
})

it('a replay stops at an event that SQS rejects, and resumes there when rerun', async () => {
  const shop = await relayed(3)
  const end = shop.operator.always(asks('SendMessage', 'secret-2'), entriesRefused)
  await expect(replay(shop.system, REPLAY)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await shop.run(6 * MINUTE)
  expect(shop.runs).toEqual(['pay 1'])
  end()
  expect(await replay(shop.system, REPLAY)).toMatchObject({ replayed: 2, whole: true })
  await shop.run()
  expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
})

it('a replay throws rather than send an event that `forget` may have erased in the meantime', async () => {
  const shop = await relayed(3)
  let isForgotten = false
  shop.operator.once(asks('SendMessage', 'secret-1'), async (send) => {
    await forget(shop.direct, { source: 'shop', key: '2' }, ANN)
    shop.skip(4000)
    const answer = await send()
    isForgotten = true
    return answer
  })
  shop.operator.always((request) => isForgotten && asks('BatchGetItem', 'G#shop/g')(request), refused())
  // `onProgress` advances the clock so that the row was read more than five seconds ago, which forces the replay to
  // read it again.
  await expect(replay(shop.system, { ...REPLAY, onProgress: () => shop.skip(2000), group: 'g' })).rejects.toThrow()
  await shop.run()
  expect(shop.runs).not.toContain('pay 2')
})

it("a replay of a redriven event throws if reading the outbox's retention period fails", async () => {
  const shop = openWiredShop()
  shop.fix()
  await shop.order([1], 'g')
  for (const row of shop.outboxRows.items().filter(({ body }) => body !== undefined))
    shop.outboxRows.put({ ...row, redrives: { N: '1' } })
  shop.skip(MINUTE)
  shop.operator.always(asks('Query', ':heartbeats'), refused())
  await expect(replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/pay'] })).rejects.toThrow()
  expect(shop.queue.receive(1)).toEqual([])
})
