import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { runningVersionOf } from '../../../src/handler/define/manifest.ts'
import { createManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import { forget, pause, replay, resume, verify } from '../../../src/ops/index.ts'
import { searchEvents } from '../../../src/ops/replay/search-events.ts'
import { heartbeatUpdate } from '../../../src/table/heartbeat.ts'
import { WORKERS_PK } from '../../../src/table/row.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { REGION } from '../../support/outbox-rows.ts'
import { passDays, sweep } from '../../support/setups/aging-shop.ts'
import { ANN, openWiredShop, openWorkingShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const WEEK = { keepRelayedSeconds: 7 * 86_400 }
const ESTIMATED = { onEstimate: () => true }

it.each([1, 8, 13])("a handler's key stops a second payment after a pause of %i days", async (days) => {
  const shop = openWiredShop({ handler: { maxAttempts: 8 } })
  const payments: string[] = []
  let isDown = true
  shop.handle = async ({ event, ctx }) => {
    if (event.data === 'payment') return payments.push(event.id)
    const payment = { source: 'shop', type: 'order.placed', key: `pay/${ctx.idempotencyKey}`, data: 'payment' }
    await shop.outbox.transact({ events: [payment] })
    if (isDown) throw new Error('the mail server is down')
    return undefined
  }
  await shop.order(['order'])
  await pause(shop.system, { name: 'c', ...WHY })

  await passDays(shop, days)
  isDown = false
  await resume(shop.system, { name: 'c' })
  await shop.run(HOUR)

  expect(shop.done).toContain('pay order')
  expect(payments).toHaveLength(1)
})

it.each([1, 15, 20])('`verify` repairs the event of a consumer that was stopped for %i days', async (days) => {
  const shop = await openWorkingShop()
  await shop.write({ key: 'waiting' })
  await shop.relayPending()

  await passDays(shop, days)
  await shop.run(HOUR)
  const lost = days > 14 ? 1 : 0
  expect(await verify(shop.system, ESTIMATED)).toMatchObject({ unaccounted: lost })

  await verify(shop.system, { ...ESTIMATED, repair: ANN })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay first', 'pay waiting'])
})

describe('after `keepRelayed` was raised from 7 days to 21', () => {
  /** A system that has run for 30 days with the shorter retention. */
  async function openOldShop(): Promise<WiredShop> {
    const shop = await openWorkingShop()
    await passDays(shop, 30)
    return shop
  }

  async function isWhole({ system, clock }: WiredShop, days: number): Promise<boolean> {
    const period = { source: 'shop', from: clock.now() - days * DAY }
    const { whole } = await replay(system, { ...period, ...ANN, ...ESTIMATED, handlers: ['c/pay'] })
    expect((await searchEvents(system, { ...period, data: false, limit: 1 })).unchecked === undefined).toBe(whole)
    return whole
  }

  it.each([
    [1, 6, 8],
    [10, 9, 11],
    [18, 17, 19],
    [25, 21, 22],
  ])('%i days ago, a replay is whole for %i days, and not for %i', async (days, kept, gone) => {
    const shop = await openOldShop()
    await sweep(shop, WEEK)
    await sweep(shop)
    await passDays(shop, days)
    await sweep(shop)
    expect([await isWhole(shop, kept), await isWhole(shop, gone)]).toEqual([true, false])
  })

  it('a second raise does not hide the first', async () => {
    const shop = await openOldShop()
    await sweep(shop, WEEK)
    await sweep(shop)
    await passDays(shop, 1)
    await sweep(shop, { keepRelayedSeconds: 28 * 86_400 })
    expect([await isWhole(shop, 6), await isWhole(shop, 8)]).toEqual([true, false])
  })

  it('a replay is whole for 21 days if the first sweep already had that retention', async () => {
    const shop = await openOldShop()
    await sweep(shop)
    await sweep(shop)
    expect(await isWhole(shop, 20)).toBe(true)
  })

  it.each([
    ['shop', false],
    ['other', true],
  ])('a worker of the source %s that kept its rows for 7 days makes `whole` %s', async (source, whole) => {
    const shop = await openOldShop()
    const { dynamo: client, outboxTable: tableName, clock } = shop.direct
    const running = runningVersionOf({ name: 'w', handlers: [{ name: 'h', types: ['order.placed'] }] })
    await createManifests({ client, tableName, clock, partition: WORKERS_PK }, 7 * 86_400)({ ...running, source })
    expect(await isWhole(shop, 8)).toBe(whole)
  })

  it.each([
    ['takes a missing follow-up event from before the raise for expired', true, 0],
    ['reports one that would still have its row', false, 1],
  ])('`forget` %s', async (_, wasRaised, remnants) => {
    const shop = openWiredShop()
    const effect = { source: 'shop', type: 'order.placed', key: 'effect', data: {} }
    shop.handle = ({ event, ctx }) => event.key === 'cause' && ctx.commit([], { events: [effect] })
    await shop.order(['cause'])
    await sweep(shop, wasRaised ? WEEK : {})
    await sweep(shop)
    await passDays(shop, 10)
    shop.outboxRows.delete('K#shop/effect', '-')

    const { remains = [] } = await forget(shop.system, { source: 'shop', key: 'cause' }, { ...ANN, related: true })
    expect(remains.filter(({ text }) => text.includes('not in this outbox'))).toHaveLength(remnants)
  })
})

describe("a worker's rows", () => {
  function openWorker() {
    const kit = openWiredWorkers()
    const report = (days: number) => {
      const beat = { at: 1, pending: 0, oldestPendingMs: 0, keepSeconds: days * 86_400 }
      return kit.shared.client.send(new UpdateItemCommand(heartbeatUpdate(kit.shared.tableName, REGION, beat)))
    }
    const daysKept = async (key: string): Promise<number> => {
      await kit.write({ key, data: key })
      await kit.drain()
      return Math.round((Number(kit.row(key)?.['expires']?.N) * 1000 - kit.clock.now()) / DAY)
    }
    return { kit, report, daysKept, start: () => kit.start([kit.handler('h', () => {})], { idleSeconds: 600 }) }
  }

  it('follow `keepRelayed`, also if it changes while the worker runs', async () => {
    const { kit, report, daysKept, start } = openWorker()
    await report(7)
    const worker = start()
    expect(await daysKept('a')).toBe(7)

    await report(60)
    await kit.pass(HOUR + 20 * MINUTE)
    expect(await daysKept('b')).toBe(60)
    await worker.stop()
  })

  it('stay 21 days until the heartbeat can be read', async () => {
    const { kit, report, daysKept, start } = openWorker()
    await report(7)
    const end = kit.wire.always(asks('GetItem', 'H#sweeper'), refused())
    const worker = start()
    expect(await daysKept('a')).toBe(21)

    end()
    await kit.pass(20 * MINUTE)
    expect(await daysKept('b')).toBe(7)
    await worker.stop()
  })
})
