import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { PurgeQueueCommand } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { forget, redrive, replay, showEvent, verify } from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { HOUR } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

const by = 'test'
const event = (key: string, more: object = {}) => ({ source: 'shop', type: 'order.placed', key, data: {}, ...more })

async function start(config: { region?: string }, variables: Record<string, string> = {}) {
  const aws = await startLocalAws()
  for (const [name, value] of Object.entries({ ...aws.env, ...variables })) vi.stubEnv(name, value)
  const client = new DynamoDBClient(config)
  onTestFinished(async () => {
    client.destroy()
    vi.unstubAllEnvs()
    await aws.stop()
  })
  const shop = { isDown: false, shipped: [] as unknown[] }
  const ship = on('order.placed', 'ship', ({ key }) => {
    if (shop.isDown) throw new Error('down')
    shop.shipped.push(key)
  })
  return {
    aws,
    outbox: createOutbox({ client }),
    shop,
    shipping: { name: 'shipping', handlers: [ship], logger: silent },
  }
}

it.each([
  [{ region: 'eu-west-2' }, {}],
  [{ region: 'localhost' }, {}],
  [{}, { AWS_REGION: 'ap-south-1' }],
])('deliverTo delivers the events and timers of a client with %j and %j', async (config, variables) => {
  const { aws, outbox, shop, shipping } = await start(config, variables)
  await aws.deliverTo(shipping)
  for (const [n, producer] of [outbox, createOutbox({ client: aws.dynamo }), outbox].entries())
    await producer.transact({ events: [event(`${n}`, { group: 'g' })] })
  await aws.idle()
  // This event overwrites a row, so the stream does not report it.
  await outbox.transact({ cancels: [{ source: 'shop', key: 'revived' }] })
  await outbox.transact({ events: [event('revived')] })
  await aws.idle()
  await outbox.transact({ events: [event('soon', { deliverAt: Date.now() + 500 })] })
  await expect.poll(() => shop.shipped).toContain('soon')
  await outbox.transact({ events: [event('later', { deliverAt: Date.now() + HOUR })] })
  await aws.advanceTime(2 * HOUR)
  expect(shop.shipped).toEqual(['0', '1', '2', 'revived', 'soon', 'later'])
})

it('the operations treat a row of another Region as their own', async () => {
  const { aws, outbox, shop, shipping } = await start({ region: 'eu-west-2' })
  await aws.deliverTo(shipping)
  const system = aws.system()
  const ref = { source: 'shop', key: 'o-1' }
  shop.isDown = true
  await outbox.transact({ events: [event('o-1', { data: { name: 'Ada' } })] })
  await aws.advanceTime(HOUR)
  shop.isDown = false
  await redrive(system, { select: { all: true }, by })
  await aws.idle()
  expect(await verify(system, { afterSeconds: 0, onEstimate: () => true })).toMatchObject({ ok: true, checked: 1 })
  expect(
    await replay(system, { force: true, events: [ref], handlers: ['shipping/ship'], again: true, by }),
  ).not.toHaveProperty('warnings')
  await aws.idle()
  expect(shop.shipped).toEqual(['o-1', 'o-1'])
  await forget(system, ref, { by })
  expect(JSON.stringify(await showEvent(system, ref, { data: true }))).not.toContain('Ada')
})

it('verify repairs a lost event of another Region', async () => {
  const { aws, outbox, shop, shipping } = await start({ region: 'eu-west-2' })
  await aws.deliverTo(shipping)
  shop.isDown = true
  await outbox.transact({ events: [event('o-1')] })
  await aws.advanceTime(1000)
  await aws.sqs.send(new PurgeQueueCommand({ QueueUrl: aws.queue('consumer-1.fifo').url }))
  await aws.advanceTime(8 * HOUR)
  shop.isDown = false
  const options = { afterSeconds: 0, onEstimate: () => true, repair: { by } }
  expect(await verify(aws.system(), options)).toMatchObject({ unaccounted: 1, repaired: 1 })
  await aws.idle()
  expect(shop.shipped).toEqual(['o-1'])
})

it('startRelay and startSweeper leave the rows of another Region, and idle names both Regions', async () => {
  const { aws, outbox } = await start({ region: 'eu-west-2' })
  const queue = await aws.createQueue('orders')
  const relay = await aws.startRelay({ queue })
  const handler = vi.fn()
  await aws.startRelay({ handler })
  await outbox.transact({ events: [event('o-1')] })
  await aws.advanceTime(HOUR)
  await aws.startSweeper({ queue, logger: silent }).run()
  await expect(aws.idle({ timeoutMs: 50 })).rejects.toThrow(/in the Region eu-west-2, .* only those of us-east-1/)
  expect(aws.queue(queue.url).depth().visible).toBe(0)
  expect(relay.function.counts().invoked).toBe(0)
  expect(handler).not.toHaveBeenCalled()
})

it('under deliverTo, idle does not blame the Region for a failing handler', async () => {
  const { aws, outbox, shop, shipping } = await start({ region: 'eu-west-2' })
  await aws.deliverTo(shipping)
  shop.isDown = true
  await outbox.transact({ events: [event('now'), event('later', { deliverAt: Date.now() + HOUR })] })
  const error = await aws.idle({ timeoutMs: 50 }).catch(String)
  expect(error).toContain('Still waiting')
  expect(error).not.toContain('Region')
})

it('idle names a failing handler even if it cannot scan for other Regions', async () => {
  const { aws, outbox, shop, shipping } = await start({})
  const queue = await aws.createQueue('orders')
  aws.startConsumer({ queue, consumer: createConsumer(shipping) })
  await aws.startRelay({ queue })
  shop.isDown = true
  await outbox.transact({ events: [event('o-1')] })
  await aws.advanceTime(1000)
  aws.dynamo.middlewareStack.add(
    (next, { commandName }) =>
      (request) =>
        commandName === 'ScanCommand' ? Promise.reject(new Error('This app must not scan')) : next(request),
  )
  await expect(aws.idle({ timeoutMs: 50 })).rejects.toThrow('The handler shipping/ship has failed')
})
