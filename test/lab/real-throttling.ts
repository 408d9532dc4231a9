/*
 * One of two queues throttles for 25 seconds, with the real SQS client and in real time. There is no sweeper, so each
 * event must arrive with a retry. CI does not run this, because a slow machine makes fast errors slow.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { SQSClient } from '@aws-sdk/client-sqs'
import { clientSettings } from '../../src/aws/client-settings.ts'
import { systemClock as clock } from '../../src/base/clock.ts'
import { createRelay, createSqsPublisher } from '../../src/relay/index.ts'
import { createFakeDynamo } from '../../src/testing/dynamodb/fake-dynamo.ts'
import { streamRecord } from '../../src/testing/lambda-events.ts'
import { createRelayFunction } from '../model/routes/relay-function.ts'
import { silent } from '../model/simulator/simulator.ts'
import { REGION, unorderedRow } from '../support/outbox-rows.ts'
import { fastClient } from '../support/services/fast-client.ts'

type Batch = { readonly QueueUrl: string; readonly Entries: readonly { Id: string; MessageBody: string }[] }

const begin = clock.now() + 4000
const seconds = (): number => (clock.now() - begin) / 1000
const arrivals = new Map<string, number>()
const server = createServer(async (request, response) => {
  const { QueueUrl, Entries } = (await json(request)) as Batch
  await clock.sleep(20)
  if (QueueUrl.endsWith('/failing') && seconds() >= 0 && seconds() < 25)
    return void response.writeHead(400).end(JSON.stringify({ __type: 'com.amazonaws.sqs#RequestThrottled' }))
  for (const { MessageBody } of Entries) arrivals.set(`${QueueUrl} ${MessageBody}`, seconds())
  response.end(JSON.stringify({ Successful: Entries.map(({ Id }) => ({ Id })), Failed: [] }))
})
await once(server.listen(0, '127.0.0.1'), 'listening')
const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`

/** Each instance has its own client, and so its own quota of the SDK's retries. */
const createInstance: typeof createRelay = (options) => {
  const credentials = { accessKeyId: 'local', secretAccessKey: 'local' }
  const client = new SQSClient({ ...clientSettings(), endpoint, region: REGION, credentials, md5: false })
  const to = ['failing', 'healthy'].map((name) => createSqsPublisher({ client, queueUrl: `${endpoint}/1/${name}` }))
  return createRelay({ ...options, routes: [{ to }] })
}
const fake = createFakeDynamo({ clock })
const relay = createRelayFunction(clock)
const options = { client: fastClient(fake), tableName: fake.outboxTable, routes: [], region: REGION, logger: silent }
relay.start(options, { versions: [createInstance] })

let events = 0
while (seconds() < 35) {
  const Records = []
  while (events < (seconds() + 4) * 20) {
    const row = unorderedRow(`k${++events}`, { body: JSON.stringify({ events }), created: clock.now() }) as never
    fake.table(fake.outboxTable).put(row)
    Records.push(streamRecord({ newImage: row, sequence: events, createdAt: clock.now() }))
  }
  await Promise.all([relay.invoke({ Records }), clock.sleep(250)])
}
while (arrivals.size < 2 * events && seconds() < 120) await clock.sleep(1000)
const leftToSweeper = 2 * events - arrivals.size
console.log({ events, leftToSweeper, caughtUpSeconds: Math.max(...arrivals.values()) })
process.exit(leftToSweeper === 0 ? 0 : 1)
