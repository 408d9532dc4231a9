import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { shellQuote } from '../../../src/base/words.ts'
import { on } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import { openDrill } from './drill.ts'
import { createProvider } from './provider.ts'
import { readQuoted } from './quoted.ts'

it('a handler paused for three hours catches up in order after `resume`', async () => {
  const provider = createProvider()
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay', {})] } })
  const start = drill.clock.now()
  for (const n of upTo(202, 200)) await drill.write({ key: `${n}`, group: 'customer-9' })
  await drill.run(2 * MINUTE)
  expect((await drill.type('pause shop/pya', 1)).words).toMatch(/No sign that shop\/pya .* shop\/pay/)
  const next = await drill.read('operate/runbook.md#a-service-is-down', { 'shop/send-confirmation': 'shop/pay' })
  expect((await next('pause')).words).not.toContain('SQS')
  drill.deploy()
  const { calls } = provider
  await drill.run(180 * MINUTE)
  expect(provider.calls).toBe(calls)
  const { pauses, concerns } = await drill.json('status', 1)
  expect(concerns[0].text).toMatch(/shop\/pay is paused by ann .*provider is down\)$/)
  expect(pauses[0].deadline).toBeGreaterThanOrEqual(start + 14 * DAY)
  expect(pauses[0].deadline).toBeLessThan(pauses[0].operator.since + 14 * DAY)
  expect((await drill.type('resume shop --yes', 1)).words).toMatch(/no pause of shop\. ! shop\/pay is paused/)
  provider.isDown = false
  await next('resume')
  await drill.run(10 * MINUTE)
  expect(provider.done).toEqual(['pay 200', 'pay 201', 'pay 202'])
  await drill.type('status')
})

const GROUP = "Zoë's $(tea)"

/**
 * Delivers price events 1, 2 and 3 in one group. Event 2 becomes a dead letter, and the handler is then fixed so that a
 * redrive will succeed.
 */
async function openPrices(onDeadLetter: 'hold' | 'continue') {
  const prices: unknown[] = []
  let refused = 2
  const store = ({ data }: { data: unknown }) =>
    data === refused ? Promise.reject(new Error('no')) : prices.push(data)
  const drill = await openDrill({
    shop: { handlers: [on('order.placed', 'price', store, { maxAttempts: 1, onDeadLetter })] },
  })
  const ids = []
  for (const data of [1, 2, 3]) ids.push(await drill.write({ group: GROUP, data }))
  await drill.run()
  refused = 0
  const next = await drill.read('operate/runbook.md#a-dead-letter-belongs-to-a-group', {
    'customer-9': shellQuote(GROUP),
  })
  return { drill, prices, ids, next }
}

it("`redrive` needs --out-of-order when later events of the dead letter's group were already handled", async () => {
  const { drill, prices, next } = await openPrices('continue')
  const { words } = await next('redrive', 1)
  expect(words).toMatch(/Later events of group .* were handled/)
  await next('redrive', 1)
  await drill.run()
  expect(prices).toEqual([1, 3])

  const quoted = await readQuoted('operate/runbook.md#later-events')
  await drill.type(`${quoted('redrive --source', { 'customer-9': shellQuote(GROUP) })} --yes`)
  await drill.run()
  expect(prices).toEqual([1, 3, 2])
  const replay = quoted('replay', { 'customer-9': shellQuote(GROUP), 'shop/profile': 'shop/price' })
  expect((await drill.type(replay)).words).toContain('3 finished events may commit again')
  await drill.type(`${replay} --yes`)
  await drill.run()
  expect(prices.at(-1)).toBe(3)
})

it('the CLI shows which dead letter is blocking a group', async () => {
  const { drill, prices, ids, next } = await openPrices('hold')
  for (const { words } of [await drill.type('status', 1), await next('dead-letters', 1)])
    expect(words).toContain(`shop/price holds group ${shellQuote(GROUP)} of shop: 1 parked event behind ${ids[1]}`)
  expect((await drill.type(`show ${ids[2]}`)).words).toContain(`waits behind ${ids[1]}`)
  expect((await next('redrive')).words).not.toContain('!')
  expect(prices).toEqual([1])
  await next('redrive')
  await drill.run()
  expect(prices).toEqual([1, 2, 3])
  await drill.type('status')
})

it('after a deployment that crashed at startup, `status` explains that messages are waiting out their visibility timeout', async () => {
  const provider = Object.assign(createProvider(), { isDown: false })
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay')] } })
  await drill.write({ key: '1', group: 'g' })
  await drill.relayPending()
  // Simulates a crash at import: Lambda receives the batch, but none of the consumer's code runs.
  const sentAt = drill.queue.receive(10)[0]?.sentAt ?? 0
  await drill.write({ key: '2', group: 'g' })
  await drill.run(10 * MINUTE)
  expect(provider.done).toEqual([])
  const explanation = /after a bad deployment.* visibility timeout \(30 min\)/
  expect((await drill.type('status')).words).toMatch(/needs attention\. .* Not checked: how long the messages of shop/)

  const cloudWatch = createServer(async (request, response) => {
    const { Namespace, MetricName, Dimensions } = (await json(request)) as Record<string, unknown>
    const asked = JSON.stringify([Namespace, MetricName, Dimensions])
    const isKnown = asked === '["AWS/SQS","ApproximateAgeOfOldestMessage",[{"Name":"QueueName","Value":"shop.fifo"}]]'
    const point = { Timestamp: drill.clock.now() / 1000, Maximum: (drill.clock.now() - sentAt) / 1000 }
    response.end(JSON.stringify({ Datapoints: isKnown ? [point] : [] }))
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void cloudWatch.close())
  await once(cloudWatch, 'listening')
  drill.env['AWS_ENDPOINT_URL_CLOUDWATCH'] = `http://127.0.0.1:${(cloudWatch.address() as AddressInfo).port}`
  const { words } = await (await drill.read('operate/runbook.md#a-batch-is-stuck-in-flight'))('status', 1)
  expect(words).toMatch(/! a message of shop has waited for 1\d min/)
  expect(words).toMatch(explanation)
  expect(words).toContain('read its log')
  await drill.run(21 * MINUTE)
  expect(provider.done).toEqual(['pay 1', 'pay 2'])
})
