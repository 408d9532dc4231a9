import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { through } from '../../support/faults/through.ts'
import type { Process } from '../simulator/process.ts'
import { openShop, SEEDS, type Shop } from './harness/shop.ts'

function invokeVerifier(shop: Shop, routed: readonly string[], wrap = (client: DynamoDBClient) => client) {
  return shop.perform(() => {
    const process = shop.simulator.spawn('operator')
    const consumers = ['shop', 'shipping'].map((name) => {
      const { queue, deadLetters } = shop.queuesOf(name)
      return { name, ledgerTable: `${name}-ledger`, queueUrl: queue.url, deadLetterQueueUrl: deadLetters.url }
    })
    const clients = {
      dynamo: wrap(shop.simulator.dynamo.clientFor(process)),
      sqs: shop.simulator.sqs.clientFor(process),
    }
    const system = { ...clients, outboxTable: 'outbox', consumers, clock: process.clock }
    const queueUrls = routed.map((name) => shop.queuesOf(name).queue.url)
    return runVerifier(system, { until: shop.now() + 9 * MINUTE, queueUrls })
  })
}

/** Loses one message for `shipping`, and returns what the verifier reports before that and a day later. */
async function loseMessage(shop: Shop, routed: readonly string[]) {
  const invoke = () => invokeVerifier(shop, routed)
  await shop.start()
  const before = await invoke()
  await shop.deploy({ consumers: { shipping: { isEnabled: false } } }, { orders: 1 })
  await shop.place('a')
  const { queue } = shop.queuesOf('shipping')
  do await shop.pass(MINUTE, 0)
  while (queue.depth().visible === 0)
  queue.delete(queue.receive(1)[0]?.handle ?? '')
  await shop.deploy({ consumers: { shipping: { isEnabled: true } } }, { orders: 1 })
  expect((await shop.redriveAndFinish()).never).toHaveLength(1)
  const cancels = [{ source: 'shop', timer: 'stock' }]
  await shop.perform(() => shop.outboxFor(shop.simulator.spawn('writer')).transact({ cancels }))
  shop.traffic.isOn = true
  await shop.pass(24 * HOUR)
  return [before, await invoke()]
}

const HEALTHY = { unaccounted: 0, unchecked: [], heldGroups: 0, isLate: false }
/** The shop starts with one held group. */
const AT_START = { ...HEALTHY, heldGroups: 1 }

it.each(SEEDS)('the verifier reports a lost event, but no retry or dead letter (seed %i)', async (seed) => {
  expect(await loseMessage(openShop(seed), ['shop', 'shipping'])).toEqual([AT_START, { ...HEALTHY, unaccounted: 1 }])
})

it('it reports no loss behind a bus or topic, even with access to the ledger', async () => {
  const routes = (process: Process) => {
    const client = shop.simulator.sqs.clientFor(process)
    const { queueUrl: _, ...bus } = createSqsPublisher({ client, queueUrl: shop.queuesOf('shipping').queue.url })
    return [{ type: ['order.paid'], to: { ...bus, name: 'bus' } }]
  }
  const shop: Shop = openShop(1, () => ({ routes, consumers: { shipping: { route: false } } }))
  expect(await loseMessage(shop, ['shop'])).toEqual([AT_START, HEALTHY])
})

it('the alarm Unchecked names the missing permission, and is resolved by the grant', async () => {
  const shop = openShop(1)
  const routed = ['shop', 'shipping']
  const withoutGrant = (client: DynamoDBClient) =>
    through(client, ({ input }, send) =>
      JSON.stringify(input).includes('shipping-ledger') ? Promise.reject(awsError('AccessDeniedException')) : send(),
    )
  await shop.start()
  expect(await invokeVerifier(shop, routed, withoutGrant)).toMatchObject({ unchecked: [expect.any(String)] })

  const page = await shop.read('operate/runbook.md#unchecked')
  const says = /verifier could not check the events of shipping/
  expect((await page.peek('status', 1)).out.replace(/\s+/g, ' ')).toMatch(says)
  expect(await invokeVerifier(shop, routed)).toEqual(AT_START)
  expect((await page.next('status', 'any')).out.replace(/\s+/g, ' ')).not.toMatch(says)
})
