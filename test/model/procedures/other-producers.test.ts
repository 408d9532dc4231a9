import { marshall } from '@aws-sdk/util-dynamodb'
import { expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { SEEDS } from './harness/shop.ts'
import type { DeployedConsumer, Order } from './harness/stack.ts'
import { EXPORTED, openOldApp } from './old-app.ts'
import { readSteps } from './steps.ts'

async function addForeignProducer(
  seed: number,
  consumer: Partial<DeployedConsumer>,
  attributes: object,
  hasTime = true,
) {
  const { shop, ...old } = await openOldApp(seed, 'PutEvents')
  const putRow = (data: Order): void => {
    const time = hasTime ? new Date(shop.now()).toISOString() : undefined
    const body = JSON.stringify({ specversion: '1.0', id: data.name, source: 'python', type: EXPORTED, time, data })
    const shard = `p#${String(data.n % 64).padStart(2, '0')}`
    const row = { pk: data.name, sk: '-', shard, region: shop.region, body, due: shop.now() + 2 * MINUTE }
    shop.table('outbox').put(marshall({ ...row, ...attributes }))
  }
  await shop.deploy({ consumers: { exports: { ...old.successor, ...consumer } } })
  await shop.deploy(old.producing(putRow))
  return shop
}

it.each(SEEDS)('a row from another language reaches a declared consumer (seed %i)', async (seed) => {
  const shop = await addForeignProducer(seed, {}, { type: EXPORTED })
  const page = await readSteps(shop, 'start/other-migrations.md#producers-in-other-languages')
  expect(await shop.redriveAndFinish()).toEqual({})
  await page.type('status')
})

it.each([
  ['keeps its `time`', true, 1],
  ['gets a new `time` if it has none', false, 2],
])('a redriven event from another language %s', async (_, hasTime, different) => {
  const times: string[] = []
  const handler = on(EXPORTED, 'export', ({ id, time }) => {
    if (id === 'redriven' && times.push(time) === 1) throw permanentError('refused')
  })
  const shop = await addForeignProducer(1, { handlers: [handler] }, { type: EXPORTED }, hasTime)
  await shop.place(undefined, 'redriven')
  await shop.pass(4 * MINUTE, 0)
  await shop.type('redrive redriven --yes')
  await shop.pass(MINUTE, 0)
  expect(times.length).toEqual(2)
  expect(new Set(times).size).toEqual(different)
})

it('a catch-all route for rows without a type makes dead letters of all other types', async () => {
  const shop = await addForeignProducer(1, { isDeclared: false }, {})
  expect((await shop.redriveAndFinish()).status).toContainEqual(expect.stringContaining('dead letters'))
})

/** Replaces a topic's subscriber by a consumer. The topic delivers each message to the consumer twice. */
async function replaceSubscriber(seed: number, cutsOver: boolean) {
  const { shop, state, ...old } = await openOldApp(seed, 'PutEvents')
  const notify = (order: Order): void => {
    const TopicArn = `arn:aws:sns:${shop.region}:111111111111:exports`
    const notification = { Type: 'Notification', TopicArn, MessageId: order.name, Message: JSON.stringify(order) }
    for (const _ of [1, 2]) shop.queue('exports').accept({ MessageBody: JSON.stringify(notification) })
    if (!cutsOver) old.direct(order)
  }
  state.isStopped = cutsOver
  if (cutsOver) await old.drain()
  const handlers = [shop.app.handler('exports', 'export')]
  await shop.deploy({ consumers: { exports: { handlers, fifo: false, route: false } }, ...old.producing(notify) })
  state.isStopped = false
  await shop.place('a', 'next')
  return shop.redriveAndFinish()
}

it.each(SEEDS)(
  "a consumer that takes over from a topic's subscriber handles each message once (seed %i)",
  async (seed) => {
    expect(await replaceSubscriber(seed, true)).toEqual({})
  },
)

it('both handle each message while both are subscribed', async () => {
  expect(await replaceSubscriber(1, false)).toEqual({ twice: expect.arrayContaining(['export next']) })
})
