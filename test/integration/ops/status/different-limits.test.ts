import { expect, test } from 'vitest'
import { createLedger, on } from '../../../../src/consumer/index.ts'
import { readStatus } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const DIFFERENCE = /ses is 100 runs in 1 h in slow\/send, but 14 runs in 1 s in fast\/send/

/** Sets up two consumers that configure different rates for the same named rate limit, `ses`. */
async function openShop(events: number, { isShared = true, group = undefined as string | undefined } = {}) {
  const shop = openWiredShop({ consumers: ['fast', 'slow'] })
  const { direct, ledgerTable, clock } = shop
  const sent: string[] = []
  const consumer = (type: string, other: string, runs: number, perSeconds: number) => ({
    handlers: [on(type, 'send', () => void sent.push(type), { rateLimit: { name: 'ses', runs, perSeconds } })],
    ignore: [other],
    ...(isShared && { ledger: createLedger({ client: direct.dynamo, tableName: ledgerTable, clock }) }),
  })
  shop.deploy({ each: { fast: consumer('reset', 'news', 14, 1), slow: consumer('news', 'reset', 100, 3600) } })
  const consumers = direct.consumers.map((one) => (isShared ? { ...one, ledgerTable } : one))
  const keepBusy = async (minutes: number, everyMs = 20_000): Promise<void> => {
    for (const _ of upTo((minutes * MINUTE) / everyMs)) {
      await shop.write({ type: 'reset' })
      await shop.run(everyMs)
    }
  }
  const status = async () => {
    const { concerns, notes, limits } = await readStatus({ ...direct, consumers })
    return {
      concerns: concerns.filter(({ kind }) => kind !== 'no-sweeper'),
      notes: notes.join('\n'),
      slow: limits?.[1],
    }
  }
  await keepBusy(1)
  for (const _ of upTo(events)) await shop.write({ type: 'news', group })
  return { shop, sent, keepBusy, status }
}

test.each([
  ['a few ungrouped events', 3, undefined],
  ['a few grouped events', 5, 'g'],
  ['many ungrouped events', 40, undefined],
])(
  '`status` reports a problem if %s are starved by a faster handler on the same rate limit',
  async (_, events, group) => {
    const { shop, sent, keepBusy, status } = await openShop(events, { group })
    await keepBusy(9)
    expect(await status()).toMatchObject({ concerns: [], notes: expect.stringMatching(DIFFERENCE) })
    for (const minutes of [2, 7, 20]) {
      await keepBusy(minutes)
      const { concerns, slow } = await status()
      expect(concerns).toMatchObject([{ kind: 'late', text: expect.stringMatching(DIFFERENCE) }])
      expect(slow?.stopped).toEqual('late')
      expect(slow?.endAt).toEqual(undefined)
    }
    expect(sent).not.toContain('news')
    await shop.run(5 * MINUTE)
    expect((await status()).concerns).toEqual([])
  },
)

test('`status` shows only a note if two handlers set different rates for a shared limit and both make progress', async () => {
  const { keepBusy, status } = await openShop(40)
  for (const _ of upTo(12)) {
    await keepBusy(3, 3 * MINUTE)
    expect(await status()).toMatchObject({ concerns: [], notes: expect.stringMatching(DIFFERENCE) })
  }
})

test('`status` does not compare same-named rate limits from separate ledger tables', async () => {
  const { keepBusy, status } = await openShop(3, { isShared: false })
  await keepBusy(1)
  expect((await status()).notes).not.toMatch(DIFFERENCE)
})
