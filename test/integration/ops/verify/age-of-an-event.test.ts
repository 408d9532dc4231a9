import { describe, expect, it } from 'vitest'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import { discard, redrive, replay, showEvent, type VerifyOptions, verify } from '../../../../src/ops/index.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { otherDestination, passDays, queueOf, sweep } from '../../../support/setups/aging-shop.ts'
import { openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { select: { all: true }, ...WHY } as const
const MISSING = { source: 'shop', handlers: ['c/pay'], missing: true, dryRun: true, onEstimate: () => true, ...WHY }
const LONG = { keepRelayedSeconds: 90 * 86_400 }

const check = (shop: WiredShop, more: VerifyOptions = {}) => verify(shop.system, { onEstimate: () => true, ...more })
const invokeVerifier = ({ system, clock, queue }: WiredShop) =>
  runVerifier(system, { until: clock.now() + 9 * MINUTE, queueUrls: [queue.url] })
const owedBy = async (shop: WiredShop, event: Parameters<typeof showEvent>[1]) =>
  (await showEvent(shop.system, event))?.owedBy.map(({ name }) => name)

it('after the ledger retention was raised, an event is judged by the versions that can have seen it', async () => {
  const shop = openWiredShop()
  shop.fix()
  await shop.write({ key: 'old' })
  await sweep(shop, LONG)
  await shop.run(DAY)
  const { dynamo: client, clock } = shop.direct
  shop.deploy({ ledger: createLedger({ client, tableName: shop.ledgerTable, clock, keepDays: 90 }) })
  await shop.order(['new'])
  const id = await shop.write({ key: 'lost' })
  await sweep(shop, LONG)
  shop.queue.purge()
  await passDays(shop, 40)

  expect(await check(shop)).toMatchObject({ ok: false, events: [{ id }], unknownBecause: { 'too-old': 1 } })
  expect(await invokeVerifier(shop)).toMatchObject({ unaccounted: 1 })
  expect(await owedBy(shop, { source: 'shop', key: 'lost' })).toEqual(['c/pay'])
  expect(await owedBy(shop, { source: 'shop', key: 'old' })).toEqual([])
  await check(shop, { repair: WHY })
  await shop.run()
  expect(shop.done).toEqual(['pay old', 'pay new', 'pay lost'])
})

describe('a timer that was set 45 days ahead, and fires while another destination fails,', () => {
  async function fire(status: 'failed' | 'refused') {
    const shop = openWiredShop()
    const routes = (other = {}) => [{ to: [queueOf(shop), otherDestination(shop, { name: 'bus', ...other })] }]
    shop.fix()
    await shop.order(['first'])
    await shop.write({ key: 'timer', deliverAt: shop.clock.now() + 45 * DAY })
    await passDays(shop, 45)
    await sweep(shop, { routes: routes({ status }) })
    return { shop, recover: () => sweep(shop, { routes: routes() }) }
  }

  it('is repaired after a purge', async () => {
    const { shop, recover } = await fire('failed')
    shop.queue.purge()
    await recover()
    shop.skip(7 * HOUR)
    expect(await invokeVerifier(shop)).toMatchObject({ unaccounted: 1 })
    expect(await owedBy(shop, { source: 'shop', key: 'timer' })).toEqual(['c/pay'])
    expect(await replay(shop.system, MISSING)).toMatchObject({ replayed: 1, tooOld: 0 })
    expect(await check(shop, { repair: WHY })).toMatchObject({ ok: false, repaired: 1 })
    await shop.run()
    expect(shop.done).toEqual(['pay first', 'pay timer'])
  })

  it.each(['failed', 'refused'] as const)('is not sent again after its ledger row has expired: %s', async (status) => {
    const { shop, recover } = await fire(status)
    await shop.deliver()
    expect(shop.done).toContain('pay timer')
    await passDays(shop, 35)
    await redrive(shop.system, ALL)
    await recover()
    shop.skip(7 * HOUR)
    expect(await check(shop, { repair: WHY })).toMatchObject({ repaired: 0, unknownBecause: { 'too-old': 1 } })
    expect(await replay(shop.system, MISSING)).toMatchObject({ replayed: 0, tooOld: 1 })
  })
})

describe('a handler whose ledger row has expired is not blamed', () => {
  async function openOldLetter() {
    const shop = openWiredShop({ names: ['mail', 'pay'], handler: { onDeadLetter: 'hold' } })
    shop.failOnly('pay dead')
    const ids = await shop.order(['dead', 'parked'], 'g')
    await passDays(shop, 35)
    shop.fix()
    return { shop, ids }
  }

  it("for another handler's dead letter that waits after its redrive", async () => {
    const {
      shop,
      ids: [id],
    } = await openOldLetter()
    await redrive(shop.system, ALL)
    shop.skip(7 * HOUR)
    expect(await invokeVerifier(shop)).toMatchObject({ unaccounted: 1 })
    expect((await check(shop)).events).toEqual([{ id, key: 'dead', consumer: 'c', handlers: ['c/pay'] }])
    expect(await owedBy(shop, { id })).toEqual(['c/pay'])
    await shop.run(HOUR)
    expect(await check(shop)).toMatchObject({ ok: true })
    expect(await invokeVerifier(shop)).toMatchObject({ unaccounted: 0 })
  })

  it.each(Object.entries({ redrive, discard }))(
    'by `show`, after a held group has continued: %s',
    async (_, resolve) => {
      const { shop, ids } = await openOldLetter()
      await resolve(shop.system, ALL)
      await shop.run(HOUR)
      expect(shop.done).toContain('pay parked')
      for (const id of ids) expect(await owedBy(shop, { id })).toEqual([])
    },
  )

  it("for another handler's stored loss", async () => {
    const shop = openWiredShop({
      names: ['mail', 'pay'],
      handler: { maxAttempts: 100, backoff: { firstSeconds: 14_400 } },
    })
    shop.failOnly('pay 1')
    await shop.order([1])
    await shop.run(2 * DAY)
    shop.queue.purge()
    shop.skip(DAY)
    expect(await invokeVerifier(shop)).toMatchObject({ unaccounted: 1 })
    await passDays(shop, 28)
    expect((await check(shop)).events).toMatchObject([{ handlers: ['c/pay'] }])
  })
})
