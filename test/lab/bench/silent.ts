import { once } from 'node:events'
import { createServer } from 'node:http'
import { SQSClient } from '@aws-sdk/client-sqs'
import { createRelay, createSqsPublisher } from '../../../src/relay/index.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { createClients } from './clients.ts'
import { identities, pendingRow, REGION, streamBatch, TYPE } from './events.ts'
import type { Part } from './figure.ts'
import { context, silent } from './steps.ts'
import { startStub } from './stub.ts'

const BATCH = 1000
const QUIET = 'quiet'
const SECONDS = 70

/**
 * One of a hundred events goes to a queue that accepts connections and never answers. Measures how many of the others
 * arrive.
 */
export const measureSilent: Part = async (say) => {
  const stub = await startStub()
  const server = createServer(() => {})
  const endpoint = `http://127.0.0.1:${await listen(server)}`
  const { dynamo, sqs } = createClients('ours', { dynamo: stub.endpoint, sqs: stub.endpoint })
  // With the settings of the functions.
  const quiet = new SQSClient({
    region: REGION,
    credentials: { accessKeyId: 'bench', secretAccessKey: 'bench' },
    endpoint,
    maxAttempts: 2,
    requestHandler: { connectionTimeout: 1000, requestTimeout: 2000, throwOnRequestTimeout: true },
  })
  const routes = [
    {
      type: QUIET,
      to: createSqsPublisher({ client: quiet, queueUrl: `${endpoint}/000000000000/quiet.fifo`, name: QUIET }),
    },
    { type: TYPE, to: createSqsPublisher({ client: sqs, queueUrl: stub.queueUrl, name: 'others' }) },
  ]
  const relay = createRelay({ client: dynamo, tableName: 'outbox', routes, logger: silent })
  say(`${SECONDS} s of batches`)
  const started = performance.now()
  const elapsed = (): number => (performance.now() - started) / 1000
  let relayed = 0
  for (let n = 0; elapsed() < SECONDS; n++) {
    const rows = identities(BATCH, `b${n}`).map((identity, at) => {
      const row = pendingRow(identity)
      return at % 100 === 0 ? { ...row, type: { S: QUIET } } : row
    })
    await relay({ Records: streamBatch(rows) }, context)
    relayed += BATCH * 0.99
  }
  const value = relayed / elapsed()
  stub.stop()
  server.closeAllConnections()
  server.close()
  await once(server, 'close')
  const label = 'relay: events a second of one shard, while a queue for 1 % of them never answers'
  return [{ key: 'eventsPerSecondBesideSilence', label, value, bound: { atLeast: 1000 } }]
}
