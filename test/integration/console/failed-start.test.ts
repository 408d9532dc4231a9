import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { expect, it, onTestFinished, vi } from 'vitest'
import { runCli } from '../../../src/cli/run-cli.ts'
import type { ApiResponses } from '../../../src/console/views/api.ts'
import { on } from '../../../src/consumer/index.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { serveParameters, startSystemWithCli } from '../../support/setups/system-with-cli.ts'

/** Reports that the oldest message of this queue, and of no other, is ten minutes old. */
async function serveCloudWatch(queueName: string): Promise<string> {
  const server = createServer(async (request, response) => {
    const { MetricName, Dimensions } = Object(await json(request))
    const isAsked = MetricName === 'ApproximateAgeOfOldestMessage' && Dimensions[0].Value === queueName
    response.writeHead(200, { 'content-type': 'application/x-amz-json-1.0' })
    response.end(JSON.stringify({ Datapoints: isAsked ? [{ Timestamp: Date.now() / 1000, Maximum: 600 }] : [] }))
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

it('`console` shows the log command of a deployed consumer that cannot start', async () => {
  const dynamo = await startDynamo()
  onTestFinished(() => dynamo.stop())
  const world = await startSystemWithCli(dynamo.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  const { outboxTable, consumers } = world.system
  await serveParameters({
    'Shop/Outbox': { kind: 'outbox', outboxTable, relay: 'relay-fn', sweeper: 'sweeper-fn' },
    'Shop/Consumer': { kind: 'consumer', ...consumers[0], outboxTable, handler: 'shop-fn' },
  })
  const env = { AWS_ENDPOINT_URL_CLOUDWATCH: await serveCloudWatch(world.queue.name) }
  vi.stubEnv('AWS_ENDPOINT_URL_CLOUDWATCH', env.AWS_ENDPOINT_URL_CLOUDWATCH)

  // Lambda receives the message, and its invocation fails before the consumer runs.
  await world.write({})
  await world.relayPending()
  world.queue.receive(1)

  const stop = new AbortController()
  const printed = Promise.withResolvers<string>()
  const io = { out: printed.resolve, err: () => {}, env, isTerminal: false, columns: 80, signal: stop.signal }
  const ended = runCli(['console', '--port', '0', '--json'], io, '0')
  const { origin, hash } = new URL(JSON.parse(await printed.promise).url)
  const answer = await fetch(`${origin}/api/status`, { headers: { authorization: `Bearer ${hash.slice(1)}` } })
  const { causes, failedStarts } = (await answer.json()) as ApiResponses['status']
  stop.abort()
  await ended

  const text = expect.stringMatching(/^a message of shop has waited for 10 min.*read its log$/)
  const shell = expect.stringMatching(
    /^aws logs filter-log-events .* --function-name shop-fn .* --region eu-central-1$/,
  )
  expect(causes).toContainEqual(expect.objectContaining({ mood: 'bad', text, shell }))
  expect(failedStarts).toEqual([{ consumer: 'shop', text, shell }])
})
