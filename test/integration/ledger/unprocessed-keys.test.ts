import { randomBytes } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { BatchGetItemCommand, type BatchGetItemInput } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { redrive } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, type WireFault } from '../../support/faults/wire.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

/** DynamoDB processes only the first `processed(all)` keys of each `BatchGetItem`, and takes `ms` for it. */
function partly(shop: WiredShop, processed: (all: number) => number, ms = 0): WireFault {
  return async (_, { input }) => {
    const [[table, { Keys = [], ...settings }]] = Object.entries((input as BatchGetItemInput).RequestItems ?? {}) as [
      [string, { Keys?: object[] }],
    ]
    const count = processed(Keys.length)
    const part = (keys: object[]) => ({ [table]: { ...settings, Keys: keys } })
    const answer = await shop.direct.dynamo.send(
      new BatchGetItemCommand({ RequestItems: part(Keys.slice(0, count)) as never }),
    )
    shop.skip(ms)
    await setImmediate()
    return { ...answer, UnprocessedKeys: count < Keys.length ? part(Keys.slice(count)) : {} }
  }
}

/** A redriven dead letter of the first of these handlers, behind which the rest of its group is parked. */
async function openHold(names: readonly string[], events: number, timeoutMs = MINUTE): Promise<WiredShop> {
  const shop = openWiredShop({ names, timeoutMs, canExit: true })
  shop.failOnly(`${names[0]} 1`)
  await shop.order(upTo(events), 'g')
  shop.fix()
  await redrive(shop.direct, { ...ANN, select: { all: true } })
  shop.done.length = 0
  return shop
}

it('a release with 30 handlers runs its group in order while each read leaves 40 % of its keys unprocessed', async () => {
  const names = upTo(30).map((n) => `h${n}`)
  const shop = await openHold(names, 3)
  shop.consumer.always(
    asks('BatchGetItem'),
    partly(shop, (all) => Math.ceil(all * 0.6)),
  )

  await shop.run(10 * MINUTE)

  expect(shop.done).toEqual(['h1 1', ...[2, 3].flatMap((key) => names.map((name) => `${name} ${key}`))])
})

it('a release stops waiting for a slow page at its deadline, and goes on in the next invocation', async () => {
  const shop = await openHold(['pay'], 40, 10_000)
  const end = shop.consumer.always(
    (request) => shop.done.length > 0 && asks('BatchGetItem')(request),
    partly(shop, () => 1, 200),
  )
  const began = shop.clock.now()

  await shop.deliver()
  expect(shop.clock.now() - began).toBeLessThan(10_000)

  end()
  await shop.run(10 * MINUTE)
  expect(shop.done).toEqual(upTo(40).map((key) => `pay ${key}`))
})

it('`dead-letters --data` lists 25 letters of 300 KB, although a response ends at 1 MB', async () => {
  const shop = openWiredShop()
  for (const n of upTo(25)) shop.send(JSON.stringify({ n, text: randomBytes(225_000).toString('base64') }))
  await shop.run()
  shop.operator.always(
    asks('BatchGetItem'),
    partly(shop, () => 3),
  )

  const { out } = await typeIn(shop, 'dead-letters --data --json')

  expect(JSON.parse(out).items).toHaveLength(25)
})
