import { type DynamoDBClient, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { expect, it } from 'vitest'
import { hashedId } from '../../../../src/event/hashed-id.ts'
import { forget, type GroupView, type ShowGroupOptions, showGroup } from '../../../../src/ops/index.ts'
import { deadShard, rowKey } from '../../../../src/table/row.ts'
import { deny } from '../../../support/faults/through.ts'
import { ANN, createRecorder, startLossySystem } from '../../../support/setups/lossy-system.ts'
import { storeRoutes } from '../../../support/shown.ts'
import { upTo } from '../../../support/up-to.ts'

const GROUP = { source: 'shop', group: 'customer-9' }

/** Sets up two consumers. After a dead letter, the handler `shop/pay` parks the later events of the group. */
async function openShop() {
  const recorder = createRecorder()
  const world = await startLossySystem({
    shop: { handlers: [recorder.handler('pay', 'order.placed', { onDeadLetter: 'hold' })] },
    mail: { handlers: [recorder.handler('send')] },
  })
  await storeRoutes(world.system, [{ to: world.system.consumers.map(({ name, queueUrl }) => ({ name, queueUrl })) }])
  const order = (sequence: number, group = GROUP.group) =>
    world.write({ key: `${group}/${sequence}`, group, sequence, data: 'zoe@example.org' })
  const show = (options?: ShowGroupOptions) => showGroup(world.system, GROUP, options)
  return { ...world, ...recorder, order, show }
}

const lines = ({ events }: GroupView): string[] =>
  events.map(({ sequence, state, handlers }) =>
    [`${sequence} ${state}`, ...handlers.map((one) => `${one.name} ${one.state}`)].join(', '),
  )

it("showGroup lists a group's events in order, with the state of each handler", async () => {
  const shop = await openShop()
  shop.refusing.add('pay customer-9/9')
  shop.retrying.add('send customer-9/10')
  for (const n of [2, 9, 10, 11]) await shop.order(n)
  await shop.order(1, 'customer-90')
  await shop.write({ source: 'other', group: GROUP.group })
  await shop.run()
  await shop.order(12)
  const view = await shop.show()
  expect(lines(view)).toEqual([
    '2 relayed, mail/send handled, shop/pay handled',
    '9 relayed, mail/send handled, shop/pay dead',
    '10 relayed, mail/send retrying, shop/pay parked',
    '11 relayed, mail/send not started, shop/pay parked',
    '12 pending, mail/send not started, shop/pay not started',
  ])
  expect(view.events.map(({ owedBy }) => owedBy.length)).toEqual([0, 0, 2, 2, 2])
  expect(view.events[1]).toMatchObject({
    key: 'customer-9/9',
    handlers: [{}, { reason: expect.stringContaining('refused') }],
  })
  expect(Object.keys(view)).toEqual(['source', 'group', 'events'])
  expect(JSON.stringify(view)).not.toContain('zoe')
  expect((await shop.show({ data: true })).events.filter(({ body }) => body?.includes('zoe'))).toHaveLength(5)
})

it('showGroup includes unfinished events whose outbox rows have expired', async () => {
  const shop = await openShop()
  shop.refusing.add('pay customer-9/2').add('pay other/1')
  shop.retrying.add('send customer-9/3')
  const ids = []
  for (const n of [1, 2, 3, 4, 5]) ids.push(await shop.order(n))
  await shop.order(1, 'other')
  await shop.run()
  for (const id of ids.slice(0, 3)) await shop.expire(id)
  const pages = [await shop.show({ limit: 1, data: true })]
  for (let after = pages[0]?.next; after !== undefined; after = pages.at(-1)?.next)
    pages.push(await shop.show({ limit: 1, after }))
  expect(pages.map(lines)).toEqual([
    ['2 no row, mail/send handled, shop/pay dead'],
    ['3 no row, mail/send retrying, shop/pay parked'],
    ['4 relayed, mail/send not started, shop/pay parked'],
    ['5 relayed, mail/send not started, shop/pay parked'],
  ])
  expect(pages[0]?.events[0]?.body).toContain('zoe')
  expect(await shop.show({ limit: 1, page: 3 })).toEqual(pages[2])
  expect(await shop.show({ limit: 1, page: 5 })).toEqual({ ...GROUP, events: [] })
  expect((await shop.show({ scanLedgers: true })).events.map(({ id }) => id)).toEqual(ids)

  const again = await shop.write({ ...GROUP, sequence: 2 })
  expect(await shop.show({ limit: 1 })).toMatchObject({ events: [{ id: ids[1] }, { id: again }], next: '2' })
})

it("the read cost of one showGroup page does not grow with the group's size", async () => {
  const shop = await openShop()
  const cost = async (after: number) => {
    const used = { requests: 0, items: 0 }
    const send = async (command: never) => {
      const answer: { Items?: unknown[] } = Object(await shop.system.dynamo.send(command))
      used.requests += 1
      used.items += answer.Items?.length ?? 0
      return answer
    }
    const system = { ...shop.system, dynamo: { send } as unknown as DynamoDBClient }
    expect((await showGroup(system, GROUP, { limit: 2, after: String(after) })).events).toHaveLength(2)
    return used
  }
  shop.refusing.add('pay customer-9/1')
  for (const n of upTo(10)) await shop.order(n)
  await shop.run()
  const before = await cost(2)
  for (const n of upTo(30)) {
    shop.refusing.add(`pay other-${n}/1`)
    await shop.order(10 + n)
    await shop.order(1, `other-${n}`)
  }
  await shop.run()
  expect([await cost(2), await cost(25)]).toEqual([before, before])
})

it('showGroup lists an erased event without its data', async () => {
  const shop = await openShop()
  await shop.order(1)
  await shop.run()
  await shop.order(2)
  await forget(shop.system, GROUP, { ...ANN, undelivered: true })
  const view = await shop.show({ data: true })
  expect(lines(view)).toEqual(['1 forgotten, mail/send handled, shop/pay handled', '2 forgotten'])
  expect(JSON.stringify(view)).not.toContain('zoe')
})

it('showGroup ignores the ledger rows of an earlier event with the same id', async () => {
  const shop = await openShop()
  await shop.deliver({})
  const [names, id, life] = [{ ...GROUP, sequence: 1 }, hashedId('shop', 'customer-9 1'), shop.clock.now()]
  const event = {
    specversion: '1.0',
    id,
    source: 'shop',
    type: 'order.placed',
    subject: 'customer-9 1',
    life: `${life}`,
  }
  const key = rowKey(names)
  const row = { ...key, v: 1, instance: 'i', type: 'order.placed', created: life, body: JSON.stringify(event) }
  const put = (TableName: string | undefined, item: object) =>
    shop.system.dynamo.send(new PutItemCommand({ TableName, Item: marshall(item) }))
  await put(shop.system.outboxTable, { ...row, shard: deadShard(key), due: life, failure: 'too large' })
  const done = { pk: id, status: 'done', token: 't', lease: 0, attempts: 0, due: 0, expires: 4e9 }
  await put(shop.system.consumers[0]?.ledgerTable, { ...done, sk: 'shop/pay', life })
  await put(shop.system.consumers[1]?.ledgerTable, { ...done, sk: 'mail/send', life: life - 1 })
  const view = await shop.show()
  expect(view.events).toMatchObject([{ id, failure: 'too large' }])
  expect(lines(view)).toEqual(['1 dead, mail/send not started, shop/pay handled'])
})

it('showGroup returns partial results with a warning if access to one ledger is denied', async () => {
  const shop = await openShop()
  const id = await shop.order(1)
  await shop.run()
  const table = shop.ledger.tableName
  for (const part of ['', id]) {
    const dynamo = deny(shop.system.dynamo, (input) => input.includes(table) && input.includes(part))
    const view = await showGroup({ ...shop.system, dynamo }, GROUP)
    expect(lines(view)).toEqual(['1 relayed, mail/send handled'])
    expect(view.unchecked).toContain(`the handlers in table ${table}: that needs dynamodb:Query`)
  }
})

it('showGroup lists a handler only once if two consumers share a queue and ledger', async () => {
  const shop = await openShop()
  await shop.deliver({})
  await shop.order(1)
  const consumers = shop.system.consumers.flatMap((one) => [one, { ...one, name: `${one.name}-canary` }])
  expect(lines(await showGroup({ ...shop.system, consumers }, GROUP))).toEqual([
    '1 pending, mail/send not started, shop/pay not started',
  ])
})

it('showGroup returns no events for an unknown group, and rejects invalid input', async () => {
  const shop = await openShop()
  expect(await shop.show()).toEqual({ ...GROUP, events: [] })
  const refusal = { code: 'INVALID_SETTING' }
  for (const options of [
    { limit: 0 },
    { limit: 1001 },
    { page: 0 },
    { after: '' },
    { after: '-1' },
    { after: '9'.repeat(16) },
  ])
    await expect(shop.show(options)).rejects.toMatchObject(refusal)
  for (const ref of [
    undefined,
    { source: 'shop' },
    { ...GROUP, group: '' },
    { ...GROUP, group: 'x'.repeat(2000) },
    { ...GROUP, sequence: 1 },
  ])
    await expect(showGroup(shop.system, ref as never)).rejects.toMatchObject(refusal)
})
