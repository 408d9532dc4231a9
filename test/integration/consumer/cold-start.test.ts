import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Clock, systemClock } from '../../../src/base/clock.ts'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { runningVersionOf, versionOf } from '../../../src/handler/define/manifest.ts'
import { packVersions } from '../../../src/ledger/manifests/version-list.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { pendingRow, TYPE } from '../../lab/bench/events.ts'
import { messageOf } from '../../lab/bench/steps.ts'

afterEach(() => vi.unstubAllEnvs())

/** A clock whose sleeps all last an hour, so that no timeout fires on a slow test machine. */
const patient: Clock = { ...systemClock, sleep: (_, signal) => systemClock.sleep(3_600_000, signal) }

/**
 * Creates a consumer whose default AWS clients call a local HTTP server. `manifest` returns the HTTP status for each
 * write of the manifest (the consumer's handler list).
 */
async function open(clock: Clock, manifest: (handled: Promise<void>) => Promise<number>) {
  const connections = new Set<unknown>()
  const seen = { manifests: 0, atHandler: [] as number[] }
  let handled = Promise.withResolvers<void>()
  const server = createServer(async (request, response) => {
    const action = String(request.headers['x-amz-target'])
    const { Statements, RequestItems } = Object(await json(request))
    if (action.startsWith('DynamoDB')) connections.add(request.socket)
    if (action.endsWith('UpdateItem')) {
      seen.manifests += 1
      response.statusCode = await manifest(handled.promise)
    }
    // An earlier process has already listed this version.
    const key = RequestItems?.ledger.Keys.find(({ pk }: { pk: { S: string } }) => pk.S === 'manifests')
    const listed = { ...versionOf(runningVersionOf({ name: 'shop', handlers: [note] })), since: 0 }
    const versions = { B: Buffer.from(packVersions([listed])).toString('base64') }
    const items = key ? { ledger: [{ ...key, versions }] } : {}
    response.end(JSON.stringify({ Responses: Statements?.map(() => ({})) ?? items }))
  })
  const endpoint = `http://127.0.0.1:${await listen(server)}`
  onTestFinished(() => void server.close().closeAllConnections())
  vi.stubEnv('AWS_ENDPOINT_URL', endpoint)
  vi.stubEnv('LEDGER_TABLE', 'ledger')
  vi.stubEnv('DEAD_LETTER_QUEUE_URL', `${endpoint}/000000000000/dead.fifo`)
  const note = on(TYPE, 'note', () => {
    seen.atHandler.push(seen.manifests)
    handled.resolve()
  })
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const consumer = createConsumer({ name: 'shop', handlers: [note], clock, logger })
  const invoke = async (key: string) => {
    handled = Promise.withResolvers()
    const Records = [messageOf(pendingRow({ source: 'shop', key }), 0)]
    expect(await consumer({ Records }, { getRemainingTimeInMillis: () => 60_000 })).toEqual({ batchItemFailures: [] })
  }
  return { invoke, connections, seen }
}

describe("a consumer's cold start", () => {
  it('the first invocation opens only one connection to DynamoDB', async () => {
    const { invoke, connections, seen } = await open(patient, async () => 200)
    await invoke('a')
    expect(connections.size).toEqual(1)
    expect(seen.atHandler).toEqual([1])
  })

  it('the event is handled even if writing the list of handlers to the ledger hangs', async () => {
    const { invoke, seen } = await open(systemClock, (handled) => handled.then(() => 200))
    await invoke('a')
    expect(seen).toMatchObject({ manifests: 1, atHandler: { length: 1 } })
  })

  it('the next invocation retries a failed write of the list of handlers, in the background', async () => {
    const { invoke, seen } = await open(patient, async (handled) =>
      seen.manifests === 1 ? 400 : handled.then(() => 200),
    )
    await invoke('a')
    await invoke('b')
    expect(seen).toMatchObject({ manifests: 2, atHandler: { length: 2 } })
  })
})
