import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { type ReplayOptions, replay, verify } from '../../../../../src/ops/index.ts'
import { DAY, HOUR } from '../../../../support/durations.ts'
import { asks, refused, type WireFault } from '../../../../support/faults/wire.ts'
import { passDays, sweep } from '../../../../support/setups/aging-shop.ts'
import { ANN, openWiredShop } from '../../../../support/setups/wired-shop.ts'

const describesLedger = asks('DescribeTable', 'ledger-c')

/** Two events are missing. They were sent a day before the consumer's first run on its ledger. */
async function openShop(replayable = true) {
  const shop = openWiredShop({ handler: { replayable } })
  shop.fix()
  for (const key of ['a', 'b']) await shop.write({ key })
  await sweep(shop, {})
  shop.queue.purge()
  const sentAt = shop.clock.now()
  await passDays(shop, 1)
  await shop.order(['handled'])
  const start = (more: Partial<ReplayOptions> = {}) =>
    replay(shop.system, {
      source: 'shop',
      handlers: ['c/pay'],
      missing: true,
      dryRun: true,
      onEstimate: () => true,
      ...ANN,
      ...more,
    })
  const createdAfter =
    (ms: number): WireFault =>
    async () => ({ Table: { CreationDateTime: new Date(sentAt + ms) } })
  return { shop, start, sentAt, createdAfter }
}

it.each([true, false])(
  'warns of events that are older than the ledger, and sends them to a replayable handler: dryRun %s',
  async (dryRun) => {
    const { shop, start, createdAfter } = await openShop()
    shop.operator.always(describesLedger, createdAfter(HOUR))
    const warnings = [expect.stringMatching(/ledger-c was created .* is younger than 2 events/)]
    expect(await start({ dryRun })).toMatchObject({ replayed: 2, warnings })
    expect(shop.operator.requests.filter(describesLedger)).toHaveLength(1)
  },
)

it.each([
  ['is younger', 'is younger than 2 events'],
  ['cannot be described', 'needs dynamodb:DescribeTable'],
])('sends them to another handler only with `force` if the ledger %s', async (state, warning) => {
  const { shop, start, createdAfter } = await openShop(false)
  shop.operator.always(describesLedger, state === 'is younger' ? createdAfter(HOUR) : refused('AccessDeniedException'))
  const warnings = [expect.stringContaining(warning)]
  expect(await start({ dryRun: false })).toMatchObject({ replayed: 0, leftBecause: { 'may-repeat': 2 }, warnings })
  const repair = { afterSeconds: 0, repair: ANN, onEstimate: () => true }
  expect(await verify(shop.system, repair)).toMatchObject({ repaired: 0, unrepaired: { 'may-repeat': 2 }, warnings })
  expect(shop.queue.depth().visible).toBe(0)
  expect(await start({ dryRun: false, force: true })).toMatchObject({ replayed: 2, warnings })
})

it('warns of a named event too', async () => {
  const { shop, createdAfter } = await openShop()
  shop.operator.always(describesLedger, createdAfter(HOUR))
  const events = [{ source: 'shop', key: 'a' }]
  const { warnings } = await replay(shop.system, { events, handlers: ['c/pay'], missing: true, dryRun: true, ...ANN })
  expect(warnings).toContainEqual(expect.stringContaining('is younger than 1 event'))
})

it('does not warn of older events that this ledger has recorded', async () => {
  const { shop, start, createdAfter } = await openShop()
  shop.operator.always(describesLedger, createdAfter(HOUR))
  await start({ dryRun: false })
  await shop.run()
  const second = await start()
  expect(second.replayed).toEqual(0)
  expect(second.warnings).toEqual(undefined)
})

it.each([
  ['is older than the events', -HOUR],
  ['was restored from a backup', 2 * DAY],
])('does not warn if the ledger %s', async (_, ms) => {
  const { shop, start, createdAfter } = await openShop()
  shop.operator.always(describesLedger, createdAfter(ms))
  expect(await start()).not.toHaveProperty('warnings')
})

it.each([
  ['is denied', refused('AccessDeniedException')],
  ['fails', refused()],
  ['returns nothing', async () => undefined],
])("continues if the read of the ledger's age %s", async (_, fault) => {
  const { shop, start } = await openShop()
  shop.operator.always(describesLedger, fault)
  expect(await start({ dryRun: false })).toMatchObject({ replayed: 2, whole: true })
})

it("continues if a mock that does not know the read of the ledger's age returns no promise", async () => {
  const { shop } = await openShop()
  const own = shop.direct.dynamo
  const send = (command: never, options: never) =>
    (command as object) instanceof DescribeTableCommand && /ledger/.test(JSON.stringify(Object(command).input))
      ? undefined
      : own.send(command, options)
  const system = { ...shop.direct, dynamo: Object.create(own, { send: { value: send } }) }
  const options = { source: 'shop', handlers: ['c/pay'], missing: true, onEstimate: () => true, ...ANN }
  expect(await replay(system, options)).toMatchObject({ replayed: 2, whole: true })
})

it("does not read the ledger's age for events since the consumer's first run, or without `missing`", async () => {
  const { shop, start, sentAt } = await openShop()
  await shop.write({ key: 'lost' })
  await sweep(shop, {})
  expect(await start({ from: sentAt + HOUR })).toMatchObject({ replayed: 1 })
  expect(await start({ missing: false })).toMatchObject({ replayed: 4 })
  expect(shop.operator.requests.filter(describesLedger)).toEqual([])
})
