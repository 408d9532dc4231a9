import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { DynamoDBClient, QueryCommand, TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { listen } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { type LocalAws, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { createAppTables } from '../../support/services/app-tables.ts'

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
  vi.unstubAllEnvs()
})

const order = (data: unknown, more: object = {}) => ({ source: 'shop', type: 'order.placed', data, ...more })
const outboxOf = (aws: LocalAws) => createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })

describe('the test kit under fake timers', () => {
  it('shows the fake time to a handler that `runHandler` calls', async () => {
    vi.useFakeTimers({ now: Date.UTC(2031, 0) })
    await using aws = await startLocalAws({ tables: { days: ['day'] } })
    const ship = on('order.placed', 'ship', async (_, { commit }) => {
      const Put = { TableName: 'days', Item: { day: new Date().toISOString() } }
      await commit([{ Put: { ...Put, ConditionExpression: 'attribute_exists(nothing)' } }]).catch(() => {})
      await commit([{ Put }])
    })
    const { items } = await aws.runHandler(ship, { data: {} })
    expect(items).toMatchObject([{ Put: { Item: { day: '2031-01-01T00:00:00.000Z' } } }])
    await expect(
      aws.runHandler(
        on('t', 'fail', () => BigInt(0.5)),
        { data: {} },
      ),
    ).rejects.toThrow(RangeError)
  })

  it('retries a failed handler once the test advances the timers', async () => {
    await using aws = await startLocalAws()
    const queue = await aws.createQueue('shop', { deadLetter: true })
    vi.useFakeTimers()
    const attempts: number[] = []
    const fail = (_: unknown, { attempt }: { attempt: number }) => attempts.push(attempt) === 1 && BigInt(0.5)
    const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
    const handlers = [on('order.placed', 'ship', fail, { backoff: { firstSeconds: 600 } })]
    await aws.startRelay({ queue })
    const consumer = aws.startConsumer({ queue, name: 'shop', handlers, logger })
    await outboxOf(aws).transact({ events: [order(1)] })
    await waitFor(() => attempts.length === 1 && consumer.function.running() === 0)
    await expect(aws.idle({ timeoutMs: 100 })).rejects.toMatchObject({ code: 'TIMED_OUT' })
    vi.advanceTimersByTime(601_000)
    await aws.idle()
    expect(attempts).toEqual([1, 2])
  })
})

it.each([
  ['fake timers', () => vi.useFakeTimers()],
  ['a global `fetch` stub', () => vi.stubGlobal('fetch', async () => Response.json({}))],
])('the test kit still delivers events when a test installs %s', async (_, replace) => {
  for (const isEarly of [true, false]) {
    if (isEarly) replace()
    await using aws = await startLocalAws()
    for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
    const handled: unknown[] = []
    const note = on('order.placed', 'note', ({ data }) => handled.push(data))
    await aws.deliverTo(createConsumer({ name: 'shop', handlers: [note] }))
    if (!isEarly) replace()
    await Promise.all([1, 2].map((n) => createOutbox().transact({ events: [order(n, { group: 'ann' })] })))
    await aws.idle()
    expect(handled).toEqual([1, 2])
    vi.useRealTimers()
    vi.unstubAllGlobals()
  }
})

it('startLocalAws creates local secondary indexes that support consistent reads', async () => {
  const orders = { keys: ['customer', 'id'], localIndexes: { byTotal: ['total:N'], byDay: ['customer', 'day'] } }
  await using aws = await startLocalAws({ tables: { orders } })
  const put = (id: string, total: string) => ({
    Put: { TableName: 'orders', Item: { customer: { S: 'ann' }, id: { S: id }, total: { N: total } } },
  })
  await outboxOf(aws).transact({ writes: [put('a', '10'), put('b', '9')] })
  const query = {
    TableName: 'orders',
    IndexName: 'byTotal',
    ConsistentRead: true,
    KeyConditionExpression: 'customer = :ann',
    ExpressionAttributeValues: { ':ann': { S: 'ann' } },
  }
  expect((await aws.dynamo.send(new QueryCommand(query))).Items).toMatchObject([{ id: { S: 'b' } }, { id: { S: 'a' } }])

  const create = (keys: string[], index: string[]) =>
    createAppTables(aws.dynamo, { wrong: { keys, localIndexes: { byDay: index } } })
  await expect(create(['id'], ['day'])).rejects.toThrow('tables.wrong needs a sort key')
  await expect(create(['a', 'b'], ['b', 'day'])).rejects.toThrow('must have the same partition key')
})

it("the test kit's `aws.events()` lists each written event once, in write order", async () => {
  await using aws = await startLocalAws()
  expect(await aws.events()).toEqual([])
  const { transact } = outboxOf(aws)
  const events = [
    order('z', { key: 'z', group: 'ann', headers: { tenant: 'blue' } }),
    order('large '.repeat(2000)),
    order('a', { key: 'a' }),
  ]
  const written = await transact({ events })
  await transact({ events: events.slice(0, 1) })
  await transact({ events: [order('later', { timer: 't', deliverAt: Date.now() + 3_600_000 })] })
  await transact({ cancels: [{ source: 'shop', key: 'unwritten' }] })
  const all = [...events.map((event, n) => ({ ...event, id: written.events[n]?.id })), { data: 'later', timer: 't' }]
  expect(await aws.events()).toMatchObject(all)
  await aws.startRelay({ queue: await aws.createQueue('shop') })
  await aws.idle()
  expect(await aws.events()).toMatchObject(all)
})

it.each(['client', 'documentClient'] as const)(
  'writing a grouped event through a mocked `%s` sends a Query and then a TransactWriteItems',
  async (kind) => {
    await using aws = await startLocalAws()
    // Stub `send` on the prototype, as aws-sdk-client-mock does.
    const send = vi.spyOn((kind === 'client' ? DynamoDBClient : DynamoDBDocumentClient).prototype, 'send')
    send.mockResolvedValue({} as never)
    const client = new DynamoDBClient({ region: 'eu-west-1', endpoint: aws.address.dynamoEndpoint })
    const chosen = kind === 'client' ? { client } : { documentClient: DynamoDBDocumentClient.from(client) }
    await createOutbox({ ...(chosen as object), tableName: 'outbox' }).transact({
      events: [order(1, { group: 'ann' })],
    })
    expect(send.mock.calls.map(([command]) => command.constructor)).toEqual([QueryCommand, TransactWriteItemsCommand])
  },
)

describe('the test kit with an external DynamoDB emulator', () => {
  /**
   * Starts the test kit behind a proxy to a DynamoDB emulator. If `answer` is set, the proxy returns it for all PartiQL
   * requests. `rewrite` changes each request's body.
   */
  async function startBehind(answer?: readonly [status: number, body: string], rewrite = (body: string) => body) {
    const engine = await startLocalAws()
    const server = createServer(async (request, response) => {
      const body = rewrite(await text(request))
      const { host, connection, 'content-length': _, ...headers } = request.headers as Record<string, string>
      const pass = () => fetch(engine.address.dynamoEndpoint, { method: 'POST', headers, body })
      const isPartiQl = answer && headers['x-amz-target']?.endsWith('Statement')
      const result = isPartiQl ? new Response(answer[1], { status: answer[0] }) : await pass()
      response.writeHead(result.status).end(await result.text())
    })
    const warn = vi.spyOn(console, 'warn').mockReturnValue()
    onTestFinished(async () => {
      server.close().closeAllConnections()
      await engine.stop()
    })
    const aws = await startLocalAws({ dynamoEndpoint: `http://127.0.0.1:${await listen(server)}` })
    onTestFinished(aws.stop)
    return { aws, warn }
  }
  const ship = on('order.placed', 'ship', () => {})

  it.each([
    ['fails with an HTML page, as moto 5.2 does', [500, '<!doctype html>']],
    ['accepts a second INSERT of the same key', [200, '{"Responses":[{}]}']],
  ] as const)("warns at startup if the emulator's PartiQL implementation %s", async (_, answer) => {
    const { aws, warn } = await startBehind(answer)
    const lack = expect.stringMatching(/lacks the PartiQL.*moto.*Use dynoxide/)
    expect(warn.mock.calls).toEqual([[lack]])
    await expect(aws.runHandler(ship, { data: {} })).rejects.toMatchObject({ code: 'ENGINE_MISSING', message: lack })
    await outboxOf(aws).transact({ events: [order(1)] })
    expect(await aws.events()).toMatchObject([{ data: 1 }])
  })

  it('logs that PartiQL may be unsupported when a ledger request gets an HTML error page', async () => {
    const { aws, warn } = await startBehind([500, '<!doctype html>'])
    const ledger = createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
    await processOnce(ledger, { consumer: 'shop', handler: 'ship', eventId: 'e-1' }, () => {})
    expect(warn).toHaveBeenLastCalledWith(expect.stringMatching(/ledger unavailable.*moto.*PartiQL/))
  })

  it('names the emulator as the cause if it creates tables without their stream, as dynalite does', async () => {
    const withoutStream = (body: string) =>
      body && JSON.stringify({ ...JSON.parse(body), StreamSpecification: undefined })
    await expect(startBehind(undefined, withoutStream)).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: expect.stringMatching(/created without a stream.* emulator .*dynalite.* Use dynoxide/),
    })
  })

  it('does not warn if the emulator supports PartiQL', async () => {
    const { aws, warn } = await startBehind()
    await aws.runHandler(ship, { data: {} })
    expect(warn).not.toHaveBeenCalled()
  })
})
