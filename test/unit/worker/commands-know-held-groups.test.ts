import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { HOW_TO_RELEASE } from '../../../src/base/held-group.ts'
import { stopReason } from '../../../src/base/stop-reason.ts'
import { findRootCauses } from '../../../src/console/views/root-causes.ts'
import { forget, listDeadLetters, readStatus, showEvent, verify } from '../../../src/ops/index.ts'
import { readInternalStatus } from '../../../src/ops/status/status.ts'
import { totalsOf } from '../../../src/ops/status/totals.ts'
import { MINUTE } from '../../support/durations.ts'
import { openHeldPrices } from '../../support/setups/held-prices.ts'

async function openShop() {
  const shop = await openHeldPrices()
  await shop.add('p4')
  await shop.pass(7 * MINUTE)
  const text = `shop/h holds group p of shop: 2 parked events behind ${shop.idOf('p2')}, for all handlers of the worker`
  const hold = { id: shop.idOf('p2'), handler: 'shop/h', source: 'shop', group: 'p', parked: 2, handlers: ['worker'] }
  const verified = () => shop.answered(verify(shop.system, { onEstimate: () => true }))
  return { ...shop, text, hold, verified }
}

it("`status` reports a worker's held group and its dead row, and calls nothing overdue", async () => {
  const shop = await openShop()
  const { workerSources: _, ...withoutSources } = shop.system
  for (const system of [shop.system, withoutSources, { ...shop.system, ledgerTables: [] }]) {
    const { holds, concerns } = await shop.answered(readStatus(system))
    expect(holds).toMatchObject([shop.hold])
    expect(concerns).toMatchObject([
      { kind: 'dead', text: '1 dead row' },
      {
        kind: 'held',
        text: `${shop.text}. ${HOW_TO_RELEASE}`,
      },
    ])
  }
})

it("`status` counts a worker's dead letter for its handler, and once in the total", async () => {
  const shop = await openShop()
  const status = await shop.answered(readStatus(shop.system))
  expect(status.handlers).toMatchObject([{ name: 'shop/h', dead: 1, example: shop.hold.id }])
  expect(totalsOf(status).dead).toBe(1)
})

it('`status` reads all dead rows of groups, but only 1,000 others, and says so', async () => {
  const shop = await openShop()
  shop.broken.add('alone')
  await shop.write({ key: 'alone', data: 'alone' })
  await shop.until(() => shop.isDead('alone'))
  const dead = shop.row('alone') ?? {}
  for (let n = 0; n < 1004; n += 1) {
    const pk = { S: dead['pk']?.S?.replace('alone', `alone-${n}`) ?? '' }
    await shop.system.dynamo.send(new PutItemCommand({ TableName: shop.system.outboxTable, Item: { ...dead, pk } }))
  }

  expect(await shop.answered(readStatus(shop.system))).toMatchObject({
    dead: { count: 1006 },
    handlers: [{ name: 'shop/h', dead: 1001 }],
    holds: [shop.hold],
    unchecked: [expect.stringContaining('the handlers of 5 dead rows')],
  })
})

it("the console's banner names the held group under the dead row", async () => {
  const shop = await openShop()
  expect(findRootCauses(await shop.answered(readInternalStatus(shop.system)))).toMatchObject([
    { text: '1 dead row', details: [shop.text, HOW_TO_RELEASE] },
  ])
})

it("the console's banner says to look up the calls of a dead row that another name began", async () => {
  const shop = await openShop()
  const failure = { S: `shop/h: ${stopReason(['shop/former'], [])}` }
  await shop.system.dynamo.send(
    new PutItemCommand({ TableName: shop.system.outboxTable, Item: { ...shop.row('p2'), failure } }),
  )
  expect(findRootCauses(await shop.answered(readInternalStatus(shop.system)))).toMatchObject([
    { text: '1 dead row', details: [shop.text, expect.stringContaining('look up its calls first')] },
  ])
})

it('`dead-letters` lists the held group if its dead letter is selected', async () => {
  const shop = await openShop()
  const holdsOf = async (handler: string) =>
    (await shop.answered(listDeadLetters(shop.system, { select: { handler } }))).holds
  expect(await holdsOf('worker')).toMatchObject([shop.hold])
  expect(await holdsOf('shop/h')).toMatchObject([shop.hold])
  expect(await holdsOf('relay')).toBeUndefined()
})

it('`show` says what an event waits behind, and what releases it', async () => {
  const shop = await openShop()
  const show = (price: string) => shop.answered(showEvent(shop.system, { id: shop.idOf(price) }))
  for (const price of ['p2', 'p3', 'p4'])
    expect((await show(price))?.notes).toContain(`${shop.text}. ${HOW_TO_RELEASE}.`)
  for (const price of ['p3', 'p4'])
    expect((await show(price))?.waitsBehind).toMatchObject([{ id: shop.hold.id, handler: 'worker', state: 'dead' }])
  expect((await show('p1'))?.notes).toBeUndefined()
})

it('`verify` mentions the held group, and reports no loss', async () => {
  const shop = await openShop()
  expect(await shop.verified()).toMatchObject({ unaccounted: 0, notes: [expect.stringContaining('holds its group')] })
})

it('no command calls a group held that has gone on', async () => {
  const shop = await openShop()
  const { shard: _, ...relayed } = shop.row('p3') ?? {}
  shop.rows.put(relayed)
  expect((await shop.answered(readStatus(shop.system))).holds).toEqual([])
  expect((await shop.answered(listDeadLetters(shop.system))).holds).toBeUndefined()
  expect((await shop.answered(showEvent(shop.system, { id: shop.hold.id })))?.notes).toBeUndefined()
  expect((await shop.verified()).notes).toBeUndefined()
})

it('`forget` of a held group erases the waiting events before it releases them', async () => {
  const shop = await openShop()
  const erased: unknown[] = []
  shop.rows.onChange(({ before, after }) => {
    if (before?.['body'] !== undefined && after?.['body'] === undefined) erased.push(before['id']?.S)
  })
  await shop.answered(forget(shop.system, { source: 'shop', group: 'p' }, { by: 'ann', undelivered: true }))
  await shop.drain(15_000)
  expect([erased.length, erased.at(-1), shop.saved]).toEqual([4, shop.hold.id, ['p1']])
})
