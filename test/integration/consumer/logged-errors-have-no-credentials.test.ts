import { Agent } from 'node:https'
import { PassThrough } from 'node:stream'
import { runInNewContext } from 'node:vm'
import { InternalServerError } from '@aws-sdk/client-dynamodb'
import middy from '@middy/core'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { instrumentConsumer } from '../../../functions/middleware.ts'
import { OutboxError } from '../../../src/base/errors.ts'
import { consoleLogger } from '../../../src/base/telemetry.ts'
import { createConsumer, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { bodyFor } from '../../support/identity.ts'
import { listenToOutput } from '../../support/output.ts'
import { createConsumerKit, rowNames } from '../../support/setups/consumer-kit.ts'

afterEach(() => vi.restoreAllMocks())

async function logged(fields: object) {
  const lines = listenToOutput()
  const handlers = [on('order.placed', 'ship', (_, { logger }) => logger.info('failed', fields))]
  const kit = createConsumerKit({ handlers })
  const { logger: _, ...options } = kit.options
  await kit.send({ n: 1 })
  await kit.invoke(10, middy(createConsumer(options)).use(instrumentConsumer()) as never)
  expect(lines()[0]).toMatchObject({ message: 'failed' })
  return JSON.parse(JSON.stringify(lines()[0]))
}

const config = { headers: { Authorization: 'Bearer SECRET' }, data: '{"card":"SECRET"}' }
const url = 'https://me:SECRET@pay.example/v1?key=SECRET&access_token=SECRET'
const failure = (more: object) => Object.assign(new Error('status 502'), { code: 'E_BAD', ...more })
const likeAxios = () => failure({ config, toJSON: () => ({ config, code: 'E_BAD', status: 502 }) })

it.each<[string, () => object]>([
  ['nested objects', () => ({ error: failure({ config, response: { config } }) })],
  ['a toJSON', () => ({ error: likeAxios() })],
  ['a toJSON that hides a property', () => ({ error: failure({ pin: 'SECRET', toJSON: () => ({ code: 'E_BAD' }) }) })],
  ['a cause', () => ({ error: new Error('outer', { cause: new Error('inner', { cause: likeAxios() }) }) })],
  ['a response as its cause', () => ({ error: failure({ cause: { config, data: 'SECRET' } }) })],
  ['a list as its cause', () => ({ error: new Error('all', { cause: [likeAxios(), 'SECRET'] }) })],
  ['a place deep in the fields', () => ({ results: [{ status: 'rejected', reason: likeAxios() }] })],
  ["a place in another value's toJSON", () => ({ result: { toJSON: () => failure({ config }) } })],
  ['another realm', () => ({ error: Object.assign(runInNewContext('new Error()'), { code: 'E_BAD', config }) })],
  ['a URL', () => ({ error: failure({ url }) })],
  ['a URL in its message', () => ({ error: failure({ cause: new Error(`Request failed: POST ${url}`) }) })],
  ['a URL as its cause', () => ({ error: failure({ cause: url }), other: failure({ cause: new URL(url) }) })],
  ...'authorization accessToken apiKey jwt body requestBody responseText rawResponse data payload _header'
    .split(' ')
    .map((name): [string, () => object] => [`the text ${name}`, () => ({ error: failure({ [name]: 'SECRET' }) })]),
])('logs neither credentials nor bodies of an error with %s', async (_, fields) => {
  const line = JSON.stringify(await logged(fields()))
  expect(line).toContain('E_BAD')
  expect(line).not.toContain('SECRET')
})

it('keeps what log queries use, and the fields beside the error', async () => {
  const scalars = { status: 502, statusText: 'Bad Gateway', requestId: 'r', hasBody: true, url: '/v1?page=2', of: null }
  const error = failure({ ...scalars, size: 5n, at: new Date(0), cause: failure({ cause: 'reset' }) })
  const basics = { name: 'Error', message: 'status 502', code: 'E_BAD', stack: expect.stringContaining('at ') }
  const located = { ...basics, location: expect.stringMatching(/\.test\.ts.*:\d+$/) }
  const line = await logged({ error, other: likeAxios(), order: { data: { n: 1 } } })
  const cause = { ...located, cause: 'reset' }
  expect(line.error).toEqual({ ...located, ...scalars, size: '5', at: '1970-01-01T00:00:00.000Z', cause })
  expect(line.other).toEqual({ ...located, status: 502 })
  expect(line.order).toEqual({ data: { n: 1 } })
})

it('leaves out a cause that is the error itself, or bytes', async () => {
  const error = failure({})
  error.cause = error
  const line = await logged({ error, other: failure({ cause: new Uint8Array(2) }) })
  for (const one of [line.error, line.other])
    expect(Object.keys(one).sort()).toEqual(['code', 'location', 'message', 'name', 'stack'])
})

function loggedByDefault(fields: Record<string, unknown>) {
  const info = vi.spyOn(console, 'info').mockImplementation(() => {})
  consoleLogger.info('failed', fields)
  return JSON.parse(info.mock.lastCall?.[0])
}

it.each([
  ['instrumentConsumer', logged],
  ['the default logger', loggedByDefault],
])('%s hides the credentials of a request or response, and keeps its status and data', async (_, log) => {
  const data = { problem: 'no funds' }
  const request = Object.assign(new PassThrough(), { method: 'GET', path: '/?key=SECRET', _header: 'Cookie: SECRET' })
  const got = Object.assign(new PassThrough(), { statusCode: 402, body: data, rawHeaders: ['SECRET'], request })
  Object.assign(request, { res: got })
  const axios = {
    status: 402,
    headers: { 'set-cookie': ['SECRET'] },
    config: { headers: config.headers, url },
    request,
    data,
  }
  const own = { nextToken: 'page-2', link: '/orders?key=o-1' }
  const line = await log({ request, got, axios, own, result: { toJSON: () => failure({ config }) } })
  expect(JSON.stringify(line)).not.toContain('SECRET')
  expect(line).toMatchObject({
    request: { method: 'GET' },
    got: { statusCode: 402, body: data },
    axios: { status: 402, data },
    own,
  })
})

it.each([
  ['a request of got that has no response', Object.assign(new PassThrough(), { options: config })],
  [
    "a response of axios's fetch adapter",
    { config: { headers: config.headers }, request: new Request('https://pay.example') },
  ],
])('both loggers hide the credentials of %s, which is not circular', async (_, field) => {
  expect(JSON.stringify(field)).toContain('SECRET')
  expect(JSON.stringify([await logged({ field }), loggedByDefault({ field })])).not.toContain('SECRET')
})

it.each([
  ['an upload', { data: Buffer.alloc(3000) }],
  ['a client certificate', { httpsAgent: new Agent({ key: 'SECRET', passphrase: 'SECRET', ca: Buffer.alloc(3000) }) }],
])('both loggers keep the data of the response to a request with %s', async (_, config) => {
  const response = { status: 402, config, request: new PassThrough(), data: { problem: 'no funds' } }
  for (const line of [await logged({ response }), loggedByDefault({ response })]) {
    expect(line.response).toMatchObject({ status: 402, data: response.data })
    expect(JSON.stringify(line)).not.toContain('SECRET')
  }
})

/** Logs through `ctx.logger` of a consumer, with the default logger or with that of `instrumentConsumer`. */
async function loggedInHandler(isInstrumented: boolean, fieldsOf: (event: Event) => object, headers = {}) {
  const lines = listenToOutput()
  const info = vi.spyOn(console, 'info').mockReturnValue()
  const handlers = [on('order.placed', 'ship', (event, { logger }) => logger.info('failed', fieldsOf(event)))]
  const kit = createConsumerKit({ handlers })
  const { logger: _, ...options } = kit.options
  kit.sqs.queue.accept({ MessageBody: bodyFor(rowNames({ n: 1 }), { headers }), MessageGroupId: 'a' })
  const consumer = createConsumer(options)
  await kit.invoke(10, isInstrumented ? (middy(consumer).use(instrumentConsumer()) as never) : consumer)

  const all = [...lines(), ...info.mock.calls.map(([line]) => JSON.parse(line))]
  const line = all.find(({ handler }) => handler !== undefined)
  expect(line).toHaveProperty('eventId')
  return line
}

describe.each([false, true])('ctx.logger (instrumented: %s)', (isInstrumented) => {
  const secrets = { Authorization: 'Bearer SECRET', 'X-Api-Key': 'SECRET', 'Ocp-Apim-Subscription-Key': 'SECRET' }
  const headers = { ...secrets, 'X-Trace': 'SHOWN' }
  const data = '{"client_secret":"SECRET","n":1}'
  const params = { key: 'SECRET' }
  const settings = { url, method: 'post', headers, params, data, auth: { username: 'me', password: 'SECRET' } }
  const response = { status: 402, headers: { 'set-cookie': ['SECRET'] }, config: settings }
  const error = failure({ config: settings, response })
  const rawHeaders = Object.entries(headers).flat()

  it.each<[string, object]>([
    ['a spread error of axios', { ...error }],
    ['the result of its toJSON', { name: 'AxiosError', config: { ...settings, headers: { toJSON: () => headers } } }],
    ['its config', settings],
    ['its response', response],
    ['a form', { url, headers, data: 'client_secret=SECRET&grant_type=password' }],
    ['the defaults of a client', { baseURL: url, headers: { common: headers } }],
    ['the options of node:http', { hostname: 'pay.example', path: '/?token=SECRET', auth: 'me:SECRET', headers }],
    ['a request of node:http', { method: 'GET', path: '/SHOWN', _header: 'GET / HTTP/1.1\r\nCookie: SECRET\r\n' }],
    ['a request of got', Object.assign(new PassThrough(), { requestUrl: url, options: settings, id: 'SHOWN' })],
    ['a request of undici', { method: 'GET', headers: rawHeaders }],
    ['a request of the AWS SDK', { method: 'POST', headers: { ...headers, 'x-amz-security-token': 'SECRET' } }],
    ['an event of API Gateway', { request: { headers, queryStringParameters: params } }],
    ['the event of a REST API', { httpMethod: 'POST', headers, queryStringParameters: params, body: data }],
    ['the event of an HTTP API', { rawPath: '/', headers, queryStringParameters: params, body: data }],
    ['a part of such an event', { headers: { accept: 'SHOWN' }, queryStringParameters: params }],
    ['bare headers', { headers }],
    ['bare headers in lower case', { headers: { authorization: 'SECRET', apikey: 'SECRET', accept: 'SHOWN' } }],
    ['headers as pairs', { headers: Object.entries(headers) }],
    ['raw headers', { rawHeaders }],
    ['headers without an owner', headers],
    ['a key without a scheme or an owner', { authorization: 'lin_api_0123456789SECRET', accept: 'SHOWN' }],
    ['a cookie without an owner', { cookie: 'sid=SECRET', accept: 'SHOWN' }],
    ['a list of raw headers', ['Accept', 'SHOWN', 'Cookie', 'sid=SECRET']],
    ['a list of pairs', Object.entries({ accept: 'SHOWN', authorization: 'Bearer SECRET' })],
    ['headers as names and values', { headers: Object.entries(headers).map(([name, value]) => ({ name, value })) }],
    ['the default headers of axios', { headers: { common: { Authorization: 'SECRET', Accept: 'SHOWN' } } }],
    ['a header whose value stands twice', { token: 'SECRET', 'x-api-key': 'SECRET', id: 'SHOWN' }],
  ])('hides the credentials of %s, at any depth, and keeps the rest', async (_, value) => {
    for (const fields of [value, { value }, { calls: [{ value }] }]) {
      const line = JSON.stringify(await loggedInHandler(isInstrumented, () => fields))
      expect(line).toContain('SHOWN')
      expect(line).not.toContain('SECRET')
      vi.restoreAllMocks()
    }
  })

  it.each(['authorization', 'Authorization', 'Proxy-Authorization'])('hides any text in the field %s', async (name) => {
    const line = await loggedInHandler(isInstrumented, () => ({ [name]: 'SECRET', accept: 'SHOWN' }))
    expect(line).toMatchObject({ [name]: '[hidden]', accept: 'SHOWN' })
  })

  it.each(['params', 'query'])('hides a key in `%s` only beside a secret header, and keeps the rest', async (name) => {
    const own = { nextToken: 'page-2', item: { key: 'k-1' } }
    const query = { key: 'SECRET', page: 2 }
    const line = await loggedInHandler(isInstrumented, () => ({ headers, [name]: query, ...own }))
    expect(line).toMatchObject({ [name]: { key: '[hidden]', page: 2 }, ...own })

    vi.restoreAllMocks()
    const csv = { headers: ['password', 'name'], [name]: { key: 'orders.csv' } }
    expect(await loggedInHandler(isInstrumented, () => csv)).toMatchObject(csv)
  })

  it.each([
    ['Headers', (own: object) => new Headers(Object.entries(own))],
    ['Map', (own: object) => new Map(Object.entries(own))],
  ])('hides a key in `params` only if the %s beside it has a credential', async (_, collect) => {
    const query = { params: { key: 'SECRET', page: 2 } }
    for (const place of [(call: object) => call, (call: object) => ({ calls: [call] })]) {
      const line = await loggedInHandler(isInstrumented, () => place({ headers: collect(headers), ...query }))
      expect(line).toMatchObject(place({ params: { key: '[hidden]', page: 2 } }))

      vi.restoreAllMocks()
      const plain = place({ headers: collect({ accept: 'text/csv' }), ...query })
      expect(await loggedInHandler(isInstrumented, () => plain)).toMatchObject(place(query))
      vi.restoreAllMocks()
    }
  })

  it.each([
    ['a property of a Headers', () => Object.assign(new Headers(), { 'Ocp-Apim-Subscription-Key': 'SECRET' })],
    ['a Headers whose name for it has no hyphen', () => new Headers({ api_key: 'SECRET' })],
    ['a Headers in `common`', () => ({ common: new Headers(headers) })],
  ])('finds a credential in %s', async (_, create) => {
    const line = await loggedInHandler(isInstrumented, () => ({ headers: create(), params }))
    expect(JSON.stringify(line)).not.toContain('SECRET')
  })

  it('keeps the data beside a Map of columns whole', async () => {
    const own = { nextToken: 'page-2', params: { key: 'orders.csv' }, rows: Array.from({ length: 2000 }, (_, n) => n) }
    const columns = new Map(Object.entries({ sortKey: 0, password: 1 }))
    const line = await loggedInHandler(isInstrumented, () => ({ csv: { headers: columns, ...own } }))
    expect(line).toMatchObject({ csv: own })
  })

  it('keeps the data beside a Set of columns whole', async () => {
    const own = { nextToken: 'page-2', params: { key: 'orders.csv' } }
    const line = await loggedInHandler(isInstrumented, () => ({ csv: { headers: new Set(['sort-key']), ...own } }))
    expect(line).toMatchObject({ csv: own })
  })

  it('does not ask a store named `headers` for its keys', async () => {
    const store = { get: vi.fn(), keys: vi.fn(async () => []) }
    await loggedInHandler(isInstrumented, () => ({ headers: store }))
    expect(store.keys).not.toHaveBeenCalled()
  })

  it('hides a key in `params` if the headers beside it cannot be read', async () => {
    const unreadable = Object.create(Map.prototype)
    const line = await loggedInHandler(isInstrumented, () => ({ headers: unreadable, params: { ...params, page: 2 } }))
    expect(line).toMatchObject({ params: { key: '[hidden]', page: 2 } })
  })

  it("keeps the fields beside a payment's `authorization` code whole", async () => {
    const rows = Array.from({ length: 2000 }, (_, n) => n)
    const own = { authorizationId: 'a-1', nextToken: 'page-2', 'cart-key': 'k-1', card: { signature: 'signed' }, rows }
    const line = await loggedInHandler(isInstrumented, () => ({ authorization: 'A12345', ...own }))
    expect(line).toMatchObject({ authorization: '[hidden]', ...own })
  })

  it.each([Buffer.from(data), new TextEncoder().encode(data)])('cuts a binary request body', async (bytes) => {
    const config = { ...settings, data: bytes }
    const line = await loggedInHandler(isInstrumented, () => ({
      ...failure({ config, response: { status: 402, config } }),
    }))
    expect(line).toMatchObject({ config: { data: '[cut]' }, response: { status: 402, config: { data: '[cut]' } } })
  })

  it("keeps an event's own headers, although their names look like credentials", async () => {
    const own = { tenant: 't-1', pagetoken: 'p-2', sessionid: 's-3' }
    const fieldsOf = (event: Event) => ({ event, headers: event.headers, failed: { ...event, status: 500 } })
    const line = await loggedInHandler(isInstrumented, fieldsOf, own)
    expect(line).toMatchObject({ event: { headers: own }, headers: own, failed: { headers: own } })
  })

  it('keeps your own data whole, although it has headers or an authorization', async () => {
    const rows = Array.from({ length: 2000 }, (_, n) => n)
    const fields = {
      csv: { status: 'imported', headers: ['password', 'name'], rows, nextToken: 'page-2' },
      payment: { authorization: 'A12345', method: 'card', nextToken: 'page-2' },
      order: { cookie: 'oatmeal', lines: ['cookie', 'tea'], extra: { name: 'cookie', value: 'large' } },
      headers: { 'Idempotency-Key': 'k-1', 'Retry-After': '5', 'X-Author': 'Ann' },
    }
    expect(await loggedInHandler(isInstrumented, () => fields)).toMatchObject(fields)
  })
})

it('an error has the same fields beside and inside a circular field', async () => {
  const error = likeAxios()
  const job = { error, result: { toJSON: () => error }, headers: {}, self: {} }
  job.self = job
  const line = await logged({ error, job })
  for (const one of [line.error, line.job.error, line.job.result])
    expect(one).toMatchObject({ status: 502, stack: error.stack })
})

it("keeps the user's own circular object whole, also beside a circular request that is no stream", async () => {
  const ids = Array.from({ length: 2000 }, (_, n) => n)
  const data = { nextToken: 'page-2', ids, hasHeaders: true, authorization: { amount: 5 } }
  const circular = (one: object) => Object.assign(one, { self: one })
  const line = await logged({ page: circular({ ...data }), request: circular({ headers: config.headers }) })
  expect(line.page).toEqual(data)
  expect(line.request.headers).toEqual({ Authorization: '[hidden]' })
})

it.each([{ authorization: 'Bearer SECRET' }, { _header: { cookie: 'SECRET' } }, { reqHeaders: { cookie: 'SECRET' } }])(
  'hides the credential of a circular request with %j',
  async (request) => {
    const line = JSON.stringify(await logged({ request: Object.assign(request, { self: request }) }))
    expect(line).toContain('[hidden]')
    expect(line).not.toContain('SECRET')
  },
)

it('keeps the metadata of an AWS error, and the details of an OutboxError without its item', async () => {
  const $metadata = { requestId: 'r-1', httpStatusCode: 500, attempts: 3 }
  const cause = new InternalServerError({ message: 'down', $metadata })
  const details = { index: 0, table: 'orders', item: { card: 'SECRET' } }
  const error = new OutboxError('CONDITION_FAILED', 'failed', { details, cause })
  const line = await logged({
    error,
    aws: cause,
    other: failure({ details: { card: 'SECRET' }, $metadata: { config } }),
  })
  expect(line).toMatchObject({
    error: { details: { index: 0, table: 'orders' }, cause: { $metadata } },
    aws: { $metadata },
  })
  expect(JSON.stringify(line)).not.toContain('SECRET')
})

const message = `POST ${url}&page=2 failed`
const hidden = 'POST https://[hidden]@pay.example/v1?key=[hidden]&access_token=[hidden]&page=2 failed'

it('both loggers hide the credentials in the message of an error', async () => {
  expect((await logged(new Error(message))).error.message).toBe(hidden)
  expect(loggedByDefault({ error: new Error(message) }).error.message).toBe(hidden)
})

it.each<[string, unknown, number]>([
  ['an error', new Error(message), 1],
  ['a cause', new Error('outer', { cause: new Error(message) }), 1],
  ['a string', message, 1],
  ['permanentError', permanentError(message), 1],
  ['retryLater', retryLater({ reason: message, all: true }), 0],
])('the credentials in a URL of %s are neither stored nor logged', async (_, thrown, deadLetters) => {
  const handlers = [on('order.placed', 'ship', () => Promise.reject(thrown))]
  const kit = createConsumerKit({ handlers, consumer: { logErrorMessages: true } })
  await kit.send({ n: 1 })
  await kit.drain()
  const copies = kit.deadLetters()
  const stored = [kit.row({ n: 1 }, 'ship'), ...copies]
  expect(copies).toHaveLength(deadLetters)
  for (const one of stored) expect(JSON.stringify(one)).toContain(hidden)
  expect(JSON.stringify([stored, kit.lines])).not.toContain('SECRET')
})

it.each(['#', '/', '?', '%23'])('a password with %s that fetch rejects is neither stored nor logged', async (sign) => {
  const error = await fetch(`https://me:SECRET${sign}SECRET@127.0.0.1:9/v1`).catch((thrown) => thrown)
  expect(error.message).toContain('SECRET')
  const handlers = [on('order.placed', 'ship', () => Promise.reject(error))]
  const kit = createConsumerKit({ handlers, consumer: { logErrorMessages: true } })
  await kit.send({ n: 1 })
  await kit.drain()
  const lines = [kit.lines, await logged({ error }), await logged(error), loggedByDefault({ error })]
  expect(kit.deadLetters()).toHaveLength(1)
  for (const one of [kit.row({ n: 1 }, 'ship'), ...kit.deadLetters(), ...lines]) {
    expect(JSON.stringify(one)).toContain('https://[hidden]@127.0.0.1:9/v1')
    expect(JSON.stringify(one)).not.toContain('SECRET')
  }
})
