import { describe, expect, it } from 'vitest'
import { discard, listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, followedBy, precededBy, refused } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const upTo = (last: number): number[] => Array.from({ length: last }, (_, n) => n + 1)
const moved = (shop: WiredShop, MessageGroupId: string) =>
  shop.deadLetters.accept({ MessageBody: 'moved', MessageGroupId, MessageDeduplicationId: shop.clock.id() })

describe("while a FIFO DLQ's message count is stale at 0,", () => {
  const open = (options = {}) => {
    const shop = openWiredShop(options)
    shop.deadLetters.setCountLag(10 * MINUTE)
    return shop
  }

  it('listDeadLetters finds the messages that SQS withholds while others of their group are in flight', async () => {
    const shop = open({ withoutLetters: true })
    for (const group of ['a', 'b', 'c'])
      await shop.order(
        upTo(7).map((n) => group + n),
        group,
      )
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 21 }, hidden: 0 })
  })

  it('listDeadLetters reports an incomplete list if a group has more than ten messages', async () => {
    const shop = open({ withoutLetters: true })
    await shop.order(upTo(12), 'g')
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 10 }, hidden: 1 })
  })

  it('listDeadLetters finds a whole group that spans two ReceiveMessage calls', async () => {
    const shop = open()
    for (const n of upTo(200)) moved(shop, `g${Math.ceil(n / 5)}`)
    moved(shop, 'g40')
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 201 }, hidden: 0 })
  })

  it('redrive reports a DLQ message that it cannot delete because ten others are ahead of it', async () => {
    const shop = open()
    shop.deploy({ handler: CONTINUE })
    const ids = await shop.order(upTo(12), 'g')
    expect(await redrive(shop.system, { ...ANN, select: { ids: ids.slice(-1) }, outOfOrder: true })).toMatchObject({
      done: 1,
      leftover: 1,
    })
  })
})

it('redrive reports a DLQ message that it cannot delete, even if the stale SQS message count omits it', async () => {
  const shop = openWiredShop({ handler: CONTINUE })
  await shop.order(upTo(10), 'g')
  shop.deadLetters.setCountLag(10 * MINUTE)
  const ids = await shop.order([11], 'g')
  expect(await redrive(shop.system, { ...ANN, select: { ids }, outOfOrder: true })).toMatchObject({
    done: 1,
    leftover: 1,
  })
})

it('listDeadLetters needs at most twice its usual number of requests to search a large DLQ for one missed message', async () => {
  const shop = openWiredShop({ handler: CONTINUE })
  for (const n of upTo(300)) await shop.write({ key: String(n), group: `g${n}` })
  await shop.run()
  const list = async (meanwhile?: () => unknown) => {
    const first = shop.operator.requests.length
    const isLastPage = (request: Parameters<ReturnType<typeof asks>>[0]): boolean =>
      asks('ReceiveMessage')(request) &&
      shop.operator.requests.slice(first).filter(asks('ReceiveMessage')).length === 30
    if (meanwhile) shop.operator.once(isLastPage, followedBy(meanwhile))
    const { items, hidden } = await listDeadLetters(shop.system)
    // Exclude the outbox table's queries, whose number does not depend on the number of dead letters.
    const cost = shop.operator.requests
      .slice(first)
      .filter(({ text }) => !text.includes(shop.system.outboxTable)).length
    return { listed: items.length, hidden, cost }
  }
  const calm = await list()
  const cases = [await list(() => shop.order(['late'], 'g299')), await list(() => moved(shop, 'shop/g1'))]
  // Another reader receives the first DLQ message of group g1, so SQS also withholds the message behind it.
  shop.deadLetters.receive(1)
  cases.push(await list())
  expect(cases).toMatchObject([
    { listed: 301, hidden: 0 },
    { listed: 302, hidden: 0 },
    { listed: 301, hidden: 2 },
  ])
  for (const { cost } of cases) expect(cost).toBeLessThanOrEqual(2 * calm.cost)
})

it('listDeadLetters does not search the DLQ for events that were already redriven', async () => {
  const shop = openWiredShop()
  const ids = []
  for (const n of upTo(120)) ids.push(await shop.write({ key: String(n), group: `g${Math.ceil(n / 2)}` }))
  await shop.run()
  await redrive(shop.direct, { ...ANN, select: { ids: ids.filter((_, n) => n % 2 === 1) } })
  moved(shop, 'other')
  // Leave one message in flight, as if another reader had it: the only message that is not stored in the ledger.
  const received = upTo(7).flatMap(() => shop.deadLetters.receive(10))
  for (const { body, handle = '' } of received) if (body !== 'moved') shop.deadLetters.changeVisibility(handle, 0)

  expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 120 }, hidden: 1 })
  expect(shop.operator.requests.filter(asks('ReceiveMessage')).length).toBeLessThan(20)
})

it('the rerun of a failed redrive reports the DLQ message that it cannot delete', async () => {
  const shop = openWiredShop({ handler: CONTINUE })
  shop.handle = ({ event }) => Promise.reject(new Error(event.key === '12' ? 'another cause' : 'refused'))
  await shop.order(upTo(12), 'g')
  const options = { ...ANN, select: { failure: 'another cause' }, outOfOrder: true }
  shop.operator.once(asks('TransactWrite', 'leftovers'), refused())
  await expect(redrive(shop.system, options)).rejects.toThrow()
  expect(await redrive(shop.system, options)).toMatchObject({ done: 1, leftover: 1, hidden: 0 })
})

describe.each([
  ['behind', -5 * MINUTE],
  ['right', 0],
  ['ahead', 5 * MINUTE],
])("if the operator's clock is %s,", (_, offset) => {
  const systemOf = ({ system, clock }: WiredShop) => ({
    ...system,
    clock: { ...clock, now: () => clock.now() + offset },
  })
  const beforeReceives = (shop: WiredShop, act: () => unknown) =>
    shop.operator.always(asks('ReceiveMessage'), precededBy(act))

  it.each([false, true])('discard finds all messages that the count omits (listed before: %s)', async (isListed) => {
    const shop = openWiredShop()
    shop.deadLetters.setCountLag(10 * MINUTE)
    for (const n of upTo(45)) moved(shop, `g${n}`)
    if (isListed) await listDeadLetters(shop.direct)
    beforeReceives(shop, () => shop.skip(100))

    expect(await discard(systemOf(shop), { ...WHY, select: { all: true } })).toMatchObject({ done: 45, hidden: 0 })
    expect(shop.deadLetters.depth()).toMatchObject({ visible: 0, invisible: 0 })
  })

  it('listDeadLetters ends although messages keep arriving, and has all older ones', async () => {
    const shop = openWiredShop()
    for (const n of upTo(45)) moved(shop, `g${n}`)
    const arriving = upTo(100)
    beforeReceives(shop, () => {
      shop.skip(500)
      if (arriving.pop()) moved(shop, shop.clock.id())
    })

    const { items, hidden } = await listDeadLetters(systemOf(shop))
    expect(hidden).toBe(0)
    expect(items.length).toBeGreaterThanOrEqual(45)
    expect(items.length).toBeLessThan(60)
  })
})
