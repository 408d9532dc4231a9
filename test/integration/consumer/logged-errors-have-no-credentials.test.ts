import { runInNewContext } from 'node:vm'
import middy from '@middy/core'
import { afterEach, expect, it, vi } from 'vitest'
import { instrumentConsumer } from '../../../functions/middleware.ts'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createConsumerKit } from '../../support/consumer-kit.ts'
import { listenToOutput } from '../../support/output.ts'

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
