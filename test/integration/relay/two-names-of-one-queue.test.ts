import { expect, it } from 'vitest'
import type { Publisher, Route } from '../../../src/destination/destinations.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { redrive } from '../../../src/ops/index.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { createService, type Kind } from '../../model/routes/services.ts'
import { MINUTE } from '../../support/durations.ts'
import { REGION } from '../../support/outbox-rows.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

/** Relays the shop's pending rows with these routes. */
async function relay(shop: WiredShop, routes: Route[]): Promise<void> {
  const { dynamo: client, outboxTable: tableName, clock } = shop.direct
  const pending = shop.outboxRows.items().filter(({ shard }) => shard?.S?.startsWith('p#'))
  const Records = pending.map((image) => streamRecord({ newImage: image as never, region: REGION }))
  await createRelay({ client, tableName, clock, routes })({ Records }, { getRemainingTimeInMillis: () => MINUTE })
}

const twoNames = ({ direct, queue }: WiredShop): Route[] =>
  ['one', 'two'].map((name) => ({ to: createSqsPublisher({ client: direct.sqs, queueUrl: queue.url, name }) }))

it.each(['g', undefined])(
  'both messages of an event arrive, and the consumer runs it once (group %s)',
  async (group) => {
    const shop = openWiredShop()
    shop.fix()
    for (const key of ['a', 'b']) await shop.write({ key, group })
    await relay(shop, twoNames(shop))
    expect(shop.queue.depth().visible).toBe(4)

    await shop.run(MINUTE)
    expect(group === undefined ? shop.runs.toSorted() : shop.runs).toEqual(['pay a', 'pay b'])
    expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  },
)

it('an event that arrives twice and fails is one dead letter, and its group is parked once', async () => {
  const shop = openWiredShop()
  for (const key of ['a', 'b']) await shop.write({ key, group: 'g' })
  await relay(shop, twoNames(shop))
  await shop.run(10 * MINUTE)
  expect(await shop.listed()).toEqual(['a dead', 'b parked'])

  shop.fix()
  await redrive(shop.direct, { ...ANN, select: { all: true } })
  await shop.run(10 * MINUTE)
  expect(shop.runs).toEqual(['pay a', 'pay a', 'pay b'])
})

it('the queue still drops both messages if the relay sends the event again', async () => {
  const shop = openWiredShop()
  await shop.write({ key: 'a' })
  const [pending = {}] = shop.outboxRows.items()
  for (const _ of ['first', 'after a crash']) {
    shop.outboxRows.put(pending)
    await relay(shop, twoNames(shop))
  }
  expect(shop.queue.depth().visible).toBe(2)
})

it.each<Kind>(['queue', 'topic', 'bus-v2'])('only an event for two names of a %s gets other ids', async (kind) => {
  const shop = openWiredShop()
  const ids: string[] = []
  const recorded = (resource: string, name: string): Publisher => ({
    ...createService(kind, resource, shop.clock).named(name),
    publish: async (messages) => {
      ids.push(...messages.map(({ deduplicationId }) => deduplicationId))
      return messages.map(() => ({ status: 'accepted' }))
    },
  })
  const routes = [
    { to: [recorded('orders', 'one'), recorded('archive', 'other')] },
    { type: 'both', to: recorded('orders', 'two') },
  ]

  const single = await shop.write({ type: 'single' })
  await relay(shop, routes)
  expect(ids.splice(0)).toEqual([single, single])

  const both = await shop.write({ type: 'both' })
  await relay(shop, routes)
  expect(new Set(ids).size).toBe(3)
  expect(ids).toContain(both)
})
