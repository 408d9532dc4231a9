import { describe, expect, it } from 'vitest'
import { listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { asks, followedBy, refused } from '../../../support/wire.ts'
import { ANN, MINUTE, openWiredShop, type WiredShop } from '../../../support/wired-shop.ts'

const upTo = (last: number): number[] => Array.from({ length: last }, (_, n) => n + 1)
const moved = (shop: WiredShop, MessageGroupId: string) =>
  shop.deadLetters.accept({ MessageBody: 'moved', MessageGroupId, MessageDeduplicationId: shop.clock.id() })

describe('while SQS still counts 0 messages', () => {
  const open = (options = {}) => {
    const shop = openWiredShop(options)
    shop.deadLetters.setCountLag(10 * MINUTE)
    return shop
  }

  it('a listing finds the messages that its first pass has missed', async () => {
    const shop = open({ withoutLetters: true })
    for (const group of ['a', 'b', 'c'])
      await shop.order(
        upTo(7).map((n) => group + n),
        group,
      )
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 21 }, hidden: 0 })
  })

  it('a listing says that a long group may hide more', async () => {
    const shop = open({ withoutLetters: true })
    await shop.order(upTo(12), 'g')
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 10 }, hidden: 1 })
  })

  it('a listing asks each group that ended a page, however many there are', async () => {
    const shop = open()
    for (const n of upTo(200)) moved(shop, `g${Math.ceil(n / 5)}`)
    moved(shop, 'g40')
    expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 201 }, hidden: 0 })
  })

  it('a redrive notes the copy that it cannot reach', async () => {
    const shop = open()
    const ids = await shop.order(upTo(12), 'g')
    expect(await redrive(shop.system, { ...ANN, select: { ids: ids.slice(-1) } })).toMatchObject({
      done: 1,
      leftover: 1,
    })
  })
})

it('the ledger outweighs a count that is old, but not too low for the messages in hand', async () => {
  const shop = openWiredShop()
  await shop.order(upTo(10), 'g')
  shop.deadLetters.setCountLag(10 * MINUTE)
  const ids = await shop.order([11], 'g')
  expect(await redrive(shop.system, { ...ANN, select: { ids } })).toMatchObject({ done: 1, leftover: 1 })
})

it('a listing of many groups costs at most twice as much, whatever hides a message', async () => {
  const shop = openWiredShop()
  for (const n of upTo(300)) await shop.write({ key: String(n), group: `g${n}` })
  await shop.run()
  const list = async (meanwhile?: () => unknown) => {
    const first = shop.operator.requests.length
    const isLastPage = (request: Parameters<ReturnType<typeof asks>>[0]): boolean =>
      asks('ReceiveMessage')(request) &&
      shop.operator.requests.slice(first).filter(asks('ReceiveMessage')).length === 30
    if (meanwhile) shop.operator.once(isLastPage, followedBy(meanwhile))
    const { items, hidden } = await listDeadLetters(shop.system)
    // The queries for dead rows are the same for any number of dead letters.
    const cost = shop.operator.requests
      .slice(first)
      .filter(({ text }) => !text.includes(shop.system.outboxTable)).length
    return { listed: items.length, hidden, cost }
  }
  const calm = await list()
  const cases = [await list(() => shop.order(['late'], 'g299')), await list(() => moved(shop, 'shop/g1'))]
  // Somebody else reads the first copy of g1, which also hides the message behind it.
  shop.deadLetters.receive(1)
  cases.push(await list())
  expect(cases).toMatchObject([
    { listed: 301, hidden: 0 },
    { listed: 302, hidden: 0 },
    { listed: 301, hidden: 2 },
  ])
  for (const { cost } of cases) expect(cost).toBeLessThanOrEqual(2 * calm.cost)
})

it('redriven letters, whose copies are gone, neither cost a search nor explain a hidden message', async () => {
  const shop = openWiredShop()
  const ids = []
  for (const n of upTo(120)) ids.push(await shop.write({ key: String(n), group: `g${Math.ceil(n / 2)}` }))
  await shop.run()
  await redrive(shop.direct, { ...ANN, select: { ids: ids.filter((_, n) => n % 2 === 1) } })
  moved(shop, 'other')
  // Somebody else reads the only message that has no letter.
  const received = upTo(7).flatMap(() => shop.deadLetters.receive(10))
  for (const { body, handle = '' } of received) if (body !== 'moved') shop.deadLetters.changeVisibility(handle, 0)

  expect(await listDeadLetters(shop.system)).toMatchObject({ items: { length: 120 }, hidden: 1 })
  expect(shop.operator.requests.filter(asks('ReceiveMessage')).length).toBeLessThan(20)
})

it('a repeated redrive notes the copy that an interrupted one could not reach', async () => {
  const shop = openWiredShop()
  shop.handle = ({ event }) => Promise.reject(new Error(event.key === '12' ? 'another cause' : 'refused'))
  await shop.order(upTo(12), 'g')
  const options = { ...ANN, select: { failure: 'another cause' } }
  shop.operator.once(asks('TransactWrite', 'leftovers'), refused())
  await expect(redrive(shop.system, options)).rejects.toThrow()
  expect(await redrive(shop.system, options)).toMatchObject({ done: 1, leftover: 1, hidden: 0 })
})
