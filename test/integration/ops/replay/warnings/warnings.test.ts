import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { type ReplayOptions, replay } from '../../../../../src/ops/index.ts'
import { routesKey } from '../../../../../src/table/stored-routes.ts'
import { DAY } from '../../../../support/durations.ts'
import { asks, refused } from '../../../../support/faults/wire.ts'
import { REGION } from '../../../../support/outbox-rows.ts'
import { otherDestination, passDays, queueOf, sweep } from '../../../../support/setups/aging-shop.ts'
import { ANN, openWorkingShop, type WiredShop } from '../../../../support/setups/wired-shop.ts'

const start = ({ system }: WiredShop, more: Partial<ReplayOptions> = {}) =>
  replay(system, { source: 'shop', handlers: ['c/pay'], dryRun: true, onEstimate: () => true, ...ANN, ...more })

const openShop = (): Promise<WiredShop> => openWorkingShop({}, { source: 'setup' })

describe('on a global table, `replay`', () => {
  const FAR = 'ap-south-1'
  const sweepFar = (shop: WiredShop, takeOverRegions: string[] = []): Promise<void> => {
    const to = otherDestination(shop, { name: 'far', queueUrl: `https://sqs.${FAR}.amazonaws.com/1/far.fifo` })
    return sweep(shop, { region: FAR, takeOverRegions, routes: [{ to }] })
  }
  const writeFar = async (shop: WiredShop, key: string): Promise<void> => {
    await shop.write({ key })
    await shop.direct.dynamo.send(
      new UpdateItemCommand({
        TableName: shop.direct.outboxTable,
        Key: { pk: { S: `K#shop/${key}` }, sk: { S: '-' } },
        UpdateExpression: 'SET #region = :far',
        ExpressionAttributeNames: { '#region': 'region' },
        ExpressionAttributeValues: { ':far': { S: FAR } },
      }),
    )
  }

  it.each([
    [{ missing: true }, 2],
    [{ missing: true, dryRun: false }, 2],
    [{}, 3],
    [{ dryRun: false }, 3],
  ])('counts the events that another Region has sent, and still selects them: %o', async (options, replayed) => {
    const shop = await openShop()
    await shop.order(['here'], 'g')
    for (const key of ['a', 'b']) await writeFar(shop, key)
    await sweepFar(shop)
    const warnings = [expect.stringContaining('2 events that another Region has sent')]
    expect(await start(shop, options)).toMatchObject({ replayed, warnings })
    expect(await start(shop, { ...options, group: 'g' })).not.toHaveProperty('warnings')
  })

  it('warns although both Regions have the same queue URL, as on an emulator', async () => {
    const shop = await openShop()
    await sweep(shop)
    await writeFar(shop, 'a')
    await sweep(shop, { region: FAR })
    expect((await start(shop)).warnings).toEqual([expect.stringContaining('1 event that another Region has sent')])
  })

  it('goes by the Region that sent an event after a failover, not by the one that wrote it', async () => {
    const shop = await openShop()
    await writeFar(shop, 'taken over here')
    await sweep(shop, { takeOverRegions: [FAR] })
    expect(await start(shop)).toEqual({ replayed: 1, left: 0, whole: true })
    await shop.write({ key: 'taken over there' })
    await sweepFar(shop, [REGION])
    expect((await start(shop)).warnings).toEqual([expect.stringContaining('1 event that another Region has sent')])
  })
})

describe('after `keepRelayed` was changed, `replay`', () => {
  const warnings = [expect.stringMatching(/keepRelayed was lowered to 7 d.* Newer rows may be gone/)]
  /** Sends one event of a group with each retention, which is also its key. */
  async function sendWith(shop: WiredShop, ...retentionDays: readonly number[]): Promise<WiredShop> {
    for (const days of retentionDays) {
      await shop.write({ key: `${days}`, group: 'g' })
      await sweep(shop, { keepRelayedSeconds: days * 86_400 })
      await shop.run()
    }
    return shop
  }

  it('warns once newer rows may be gone, and still sends the older ones', async () => {
    const shop = await sendWith(await openShop(), 30, 7)
    await passDays(shop, 6)
    expect(await start(shop)).not.toHaveProperty('warnings')
    await passDays(shop, 2)
    expect(await start(shop)).toMatchObject({ replayed: 1, warnings })
    expect(await start(shop, { from: shop.clock.now() - 7 * DAY })).not.toHaveProperty('warnings')
    expect(await replay(shop.system, { source: 'shop', group: 'g', handle: () => {}, ...ANN })).toMatchObject({
      warnings,
    })
    expect(await start(shop, { dryRun: false })).toMatchObject({ replayed: 1, whole: true, warnings })
    await shop.run()
    expect(shop.done.slice(1)).toEqual(['pay 30', 'pay 7', 'pay 30'])
  })

  it('warns before it sends, if it counts first', async () => {
    const shop = await sendWith(await openShop(), 30, 7)
    await passDays(shop, 8)
    const stop = new AbortController()
    const stopping = { dryRun: false, signal: stop.signal, onCounted: () => {}, onWarning: () => stop.abort() }
    expect(await start(shop, stopping)).toMatchObject({ replayed: 0, whole: false })
  })

  it('warns if the retention was raised again, and a row still shows the lower one', async () => {
    const shop = await sendWith(await openShop(), 30)
    await passDays(shop, 10)
    expect(await start(await sendWith(shop, 7, 60))).toMatchObject({ warnings })
  })

  it('does not warn if the retention was only raised', async () => {
    const shop = await sendWith(await openShop(), 20, 30)
    await passDays(shop, 10)
    expect(await start(shop)).toEqual({ replayed: 2, repeated: 2, left: 0, whole: true })
  })

  it('does not warn of a row from before a raise that TTL has not deleted yet', async () => {
    const shop = await openShop()
    for (const days of [7, 30]) {
      await shop.write({ key: `${days}` })
      await sweep(shop, { keepRelayedSeconds: days * 86_400 })
    }
    shop.skip(8 * DAY)
    expect(await start(shop)).toEqual({ replayed: 2, left: 0, whole: true })
  })
})

it.each([
  ['a topic feeds the consumer', undefined, true],
  ['only another type has a route to its queue', 'order.paid', true],
  ['the type has a route to its queue too', 'order.placed', false],
])('the estimate and the dry run of `replay` say whether it bypasses filters: %s', async (_, type, warns) => {
  const shop = await openShop()
  const direct = type === undefined ? [] : [{ type, to: queueOf(shop) }]
  await sweep(shop, { routes: [{ to: otherDestination(shop, { name: 'topic' }) }, ...direct] })
  const warnings = warns ? [expect.stringContaining('bypasses all rules and subscription filters')] : undefined
  for (const scans of [false, true]) expect((await start(shop, { onEstimate: () => scans })).warnings).toEqual(warnings)
})

describe.each([
  ['heartbeats', asks('Query', ':heartbeats')],
  ['routes', asks('Query', routesKey('').pk, ':sk')],
])("`replay` continues if the read of the relays' %s", (_, read) => {
  it.each([
    ['fails', refused()],
    ['returns nothing', async () => undefined],
  ])('%s', async (_, fault) => {
    const shop = await openShop()
    await shop.order([1])
    await sweep(shop)
    shop.operator.always(read, fault)
    expect(await start(shop, { dryRun: false })).toMatchObject({ replayed: 1, whole: true })
  })

  it('fails, but not if it is denied', async () => {
    const shop = await openShop()
    await shop.order([1])
    await sweep(shop)
    shop.operator.always(read, refused('AccessDeniedException'))
    await expect(start(shop, { dryRun: false })).rejects.toThrow('Missing permission: dynamodb:Query')
  })
})

it("a replay with `handle` does not read the relays' settings if it is declined or finds no event", async () => {
  const shop = await openShop()
  for (const scans of [false, true])
    await replay(shop.system, { source: 'shop', handle: () => {}, onEstimate: () => scans, ...ANN })
  expect(shop.operator.requests.filter(asks('Query', ':heartbeats'))).toEqual([])
})
