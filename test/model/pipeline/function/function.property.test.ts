import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { ListTablesCommand } from '@aws-sdk/client-dynamodb'
import { EventBridgeClient, ListEventBusesCommand } from '@aws-sdk/client-eventbridge'
import { ListQueuesCommand } from '@aws-sdk/client-sqs'
import type { Context } from 'aws-lambda'
import * as fc from 'fast-check'
import { afterEach, expect, it, vi } from 'vitest'
import { relayFromEnvironment } from '../../../../functions/runtime/relay-options.ts'
import { clientSettings } from '../../../../src/aws/client-settings.ts'
import { createDynamoClient } from '../../../../src/aws/dynamo-client.ts'
import { createSqsClient } from '../../../../src/aws/sqs-client.ts'
import { HANG_MS } from '../../../support/hang.ts'
import { runs } from '../../runs.ts'

afterEach(() => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
})

/**
 * A random invocation: the handler's duration, Lambda's remaining time, and whether the handler throws. Times are real
 * milliseconds, not simulated.
 */
const run = fc.record({
  runsMs: fc.integer({ min: 0, max: 25 }),
  remainingMs: fc.integer({ min: 0, max: 25 }),
  ends: fc.constantFrom('well', 'badly'),
})

it('the middy wrapper waits for the handler to finish, even near the Lambda timeout', async () => {
  for (const stream of [process.stdout, process.stderr]) vi.spyOn(stream, 'write').mockImplementation(() => true)
  vi.stubEnv('OUTBOX_TABLE', 'table')
  vi.stubEnv('OUTBOX_ROUTES', '[{ "to": [] }]')
  const { onMiddy } = relayFromEnvironment()
  await fc.assert(
    fc.asyncProperty(fc.array(run, { minLength: 1, maxLength: 8 }), async (runs) => {
      const seen = await Promise.all(
        runs.map(async ({ runsMs, remainingMs, ends }) => {
          const context = { getRemainingTimeInMillis: () => remainingMs } as Context
          let hasEnded = false
          const handle = onMiddy(async () => {
            await delay(runsMs)
            hasEnded = true
            if (ends === 'badly') throw new Error('of its own')
          })
          await handle({}, context).catch(() => {})
          return hasEnded
        }),
      )
      expect(seen).toEqual(runs.map(() => true))
    }),
    runs(20),
  )
})

/**
 * Starts an HTTP server that cycles through `moods`: it responds immediately for `true`, and never responds for
 * `false`.
 */
async function startMoody(moods: readonly boolean[]): Promise<Server> {
  let requests = 0
  const server = createServer((_, response) => {
    if (moods[requests++ % moods.length])
      response.writeHead(200, { 'content-type': 'application/x-amz-json-1.0' }).end('{}')
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return server
}

/** How long the test waits for all calls. A call should time out within 4 s, but can take longer on a busy machine. */
const LONGEST_MS = HANG_MS / 2

it('the DynamoDB, SQS and EventBridge clients time out instead of hanging when the server does not respond', async () => {
  const [moods = []] = await fc.sample(fc.array(fc.boolean(), { minLength: 60, maxLength: 60 }), {
    numRuns: 1,
    seed: 1,
  })
  const server = await startMoody(moods)
  vi.stubEnv('AWS_ENDPOINT_URL', `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  vi.stubEnv('AWS_REGION', 'eu-west-1')
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'local')
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'local')
  const [dynamo, sqs, events] = [createDynamoClient(), createSqsClient(), new EventBridgeClient(clientSettings())]
  const calls = Array.from({ length: 12 }, () => [
    dynamo.send(new ListTablesCommand()),
    sqs.send(new ListQueuesCommand()),
    events.send(new ListEventBusesCommand()),
  ])
  const all = Promise.allSettled(calls.flat())
  const ends = await Promise.race([all, delay(LONGEST_MS, [], { ref: false })])
  server.closeAllConnections()
  await new Promise((resolve) => server.close(resolve))
  expect(ends).toHaveLength(36)
  // Both outcomes must occur: some calls succeeded, possibly after a retry, and others timed out.
  expect(new Set(ends.map(({ status }) => status))).toEqual(new Set(['fulfilled', 'rejected']))
})
