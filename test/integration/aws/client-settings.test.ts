import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DynamoDBClient, ListTablesCommand } from '@aws-sdk/client-dynamodb'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { clientSettings } from '../../../src/aws/client-settings.ts'
import { createDynamoClient } from '../../../src/aws/dynamo-client.ts'
import { createSqsClient } from '../../../src/aws/sqs-client.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'

// The sockets are real. Only `Date` and the interval timer that drives the request timeout are faked.
beforeEach(() => void vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'Date'] }))
afterEach(() => vi.useRealTimers().unstubAllEnvs())

/**
 * Starts an HTTP server that responds only when the test calls `answer`. `drop` invalidates its connections without
 * closing them, as Lambda does with idle connections.
 */
async function startEndpoint() {
  const [known, dropped] = [new Set<Socket>(), new Set<Socket>()]
  const waiting: { response: ServerResponse; body: string }[] = []
  const seen = { resets: 0 }
  const server = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    known.add(request.socket)
    const body = (await request.toArray()).join('')
    if (dropped.has(request.socket)) {
      seen.resets += 1
      request.socket.resetAndDestroy()
    } else server.emit('waiting', waiting.push({ response, body }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const env = { AWS_ENDPOINT_URL: url, AWS_REGION: 'eu-west-1', AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'a' }
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  const arrived = async (count: number) => {
    while (waiting.length < count) await once(server, 'waiting')
  }
  const take = (count = 1) => arrived(count).then(() => waiting.splice(0, count))
  const answer = async (count = 1) => {
    const taken = await take(count)
    for (const { response } of taken) response.end('{"Successful":[{"Id":"0","MessageId":"m"}]}')
    return taken
  }
  const drop = () => {
    for (const socket of known) dropped.add(socket)
  }
  return { url, seen, arrived, take, answer, drop }
}

const EVENT = { source: 'shop', type: 'order.placed', data: {} }
const times = <T>(length: number, run: () => Promise<T>) => Promise.all(Array.from({ length }, run))
const CLIENTS = [
  ['the default client', () => ({})],
  ['your own client', () => ({ client: new DynamoDBClient({ maxAttempts: 2 }) })],
] as const

it('the default client builds its middleware once, and a spy on the SDK still sees each call', async () => {
  const { answer } = await startEndpoint()
  const client = createDynamoClient()
  const list = (Limit: number) => client.send(new ListTablesCommand({ Limit }))
  await Promise.all([list(1), answer()])

  const builds = vi.spyOn(ListTablesCommand.prototype, 'resolveMiddleware')
  const calls = vi.spyOn(DynamoDBClient.prototype, 'send')
  onTestFinished(() => void vi.restoreAllMocks())
  const [requests] = await Promise.all([answer(3), list(2), list(3), list(4)])

  expect(requests.map(({ body }) => JSON.parse(body).Limit).sort()).toEqual([2, 3, 4])
  expect(calls).toHaveBeenCalledTimes(3)
  expect(builds).not.toHaveBeenCalled()
})

it.each(CLIENTS)('with %s, `transact` recovers from silently dropped TCP connections', async (_, own) => {
  const { answer, drop, seen } = await startEndpoint()
  const outbox = createOutbox({ tableName: 'outbox', ...own() })
  await Promise.all([times(4, () => outbox.transact({ events: [EVENT] })), answer(4)])
  drop()
  await Promise.all([outbox.transact({ events: [{ ...EVENT, group: 'g' }] }), answer().then(() => answer())])
  expect(seen.resets).toBeGreaterThan(0)
})

it.each([
  [1, 1],
  [60, 0],
])('the SQS publisher recovers from silently dropped connections after %i s of idle time', async (seconds, resets) => {
  const { url, answer, drop, seen } = await startEndpoint()
  const { publish } = createSqsPublisher({ client: createSqsClient(), queueUrl: `${url}/1/q.fifo` })
  const send = () => publish([{ body: '{}', groupId: 'g', deduplicationId: 'd' }])
  await Promise.all([times(20, send), answer(20)])
  await new Promise(setImmediate)
  drop()
  vi.setSystemTime(Date.now() + seconds * 1000)
  void answer()
  expect(await send()).toEqual([{ status: 'accepted' }])
  expect(seen.resets).toBe(resets)
})

it.each(CLIENTS)('with %s, waiting for a free socket does not count toward the request timeout', async (_, own) => {
  const { answer, arrived } = await startEndpoint()
  const outbox = createOutbox({ tableName: 'outbox', ...own() })
  const calls = times(250, () => outbox.transact({ events: [EVENT] }))
  const requests = []
  for (let round = 0; round < 5; round++) {
    await arrived(50)
    vi.advanceTimersByTime(1500)
    requests.push(...(await answer(50)))
  }
  await calls
  expect(new Set(requests.map(({ body }) => body)).size).toBe(250)
  expect(new Set(requests.map(({ response }) => response.req.socket)).size).toBe(50)
})

it.each(CLIENTS)('with %s, a hung request is retried even while other requests succeed', async (_, own) => {
  const { answer, take } = await startEndpoint()
  const outbox = createOutbox({ tableName: 'outbox', ...own() })
  const call = outbox.transact({ events: [EVENT] })
  const [lost] = await take()
  vi.advanceTimersByTime(1500)
  await Promise.all([outbox.transact({ events: [EVENT] }), answer()])
  vi.advanceTimersByTime(4000)
  const [[again]] = await Promise.all([answer(), call])
  expect(again?.body).toBe(lost?.body)
})

it('a request that gets no response is retried once, then fails with TimeoutError', async () => {
  const { take } = await startEndpoint()
  const call = createDynamoClient().send(new ListTablesCommand())
  for (const _try of [1, 2]) {
    await take()
    vi.advanceTimersByTime(2250)
  }
  await expect(call).rejects.toMatchObject({ name: 'TimeoutError', $metadata: { attempts: 2 } })
})

describe.each(['AssumeRoleWithWebIdentity', 'AssumeRole'])('after %s has timed out with the usual limit', (action) => {
  const CREDENTIALS = `<${action}Response><${action}Result><Credentials><AccessKeyId>role</AccessKeyId><SecretAccessKey>a</SecretAccessKey><SessionToken>a</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></${action}Result></${action}Response>`

  function useRole(): void {
    const folder = mkdtempSync(join(tmpdir(), 'role-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const token = join(folder, 'token')
    const source = action === 'AssumeRole' ? 'credential_source = Environment' : `web_identity_token_file = ${token}`
    writeFileSync(token, 'token')
    writeFileSync(join(folder, 'config'), `[profile role]\nrole_arn = arn:aws:iam::111111111111:role/r\n${source}\n`)
    vi.stubEnv('AWS_CONFIG_FILE', join(folder, 'config')).stubEnv('AWS_EC2_METADATA_DISABLED', 'true')
  }

  it.each([
    [2000, 9000],
    [30_000, 29_000],
  ])('of %i ms, STS may take %i ms, and DynamoDB keeps its limit', async (limitMs, slowMs) => {
    const { take, answer } = await startEndpoint()
    useRole()
    const call = new DynamoDBClient({ ...clientSettings(limitMs), profile: 'role' }).send(new ListTablesCommand())
    await take()
    vi.advanceTimersByTime(limitMs + 250)

    const [slow] = await take()
    expect(new URLSearchParams(slow?.body).get('Action')).toBe(action)
    vi.advanceTimersByTime(slowMs)
    slow?.response.end(CREDENTIALS)

    const [lost] = await take()
    expect(lost?.response.req.headers.authorization).toContain('Credential=role/')
    vi.advanceTimersByTime(limitMs + 250)
    await answer()
    expect(await call).toMatchObject({ $metadata: { attempts: 2 } })
  })
})
