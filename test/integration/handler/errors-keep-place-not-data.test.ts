import { expect, it, onTestFinished, vi } from 'vitest'
import { consoleLogger } from '../../../src/base/telemetry.ts'
import { type ConsumerOptions, type HandleFunction, on } from '../../../src/consumer/index.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

async function fail(handle: HandleFunction, consumer: Partial<ConsumerOptions> = {}) {
  const kit = createFailureKit({ handlers: [on('order.placed', 'pay', handle)], consumer })
  await kit.send({ n: 1 })
  await kit.drain()
  return { row: await kit.rowOf(kit.key({ n: 1 })), log: JSON.stringify(kit.lines) }
}

const refused = Object.assign(new Error('connect to ada.example'), { code: 'ECONNREFUSED' })
const looped = new Error('ada')
looped.cause = looped

it.each([
  [
    'an error with nested causes',
    new TypeError('fetch failed', { cause: new AggregateError([refused]) }),
    'TypeError: fetch failed; caused by Error: connect to ada.example',
    'ECONNREFUSED',
  ],
  [
    'a plain object with a response body',
    { status: 402, body: { user: 'ada' } },
    '{ status: 402, body: { user: ada } }',
    '402',
  ],
  [
    'a plain object with an Authorization header',
    { statusCode: 401, headers: { Authorization: 'ada' } },
    '{ statusCode: 401, headers: { Authorization: … } }',
    '401',
  ],
  ['a fetch Response', new Response('ada', { status: 503 }), '{ status: 503 }', '503'],
  [
    'an error whose code is an email address',
    Object.assign(new Error('no'), { code: 'ada@example.com' }),
    'Error: no',
    'errors-keep-place-not-data.test.ts',
  ],
  [
    'an error whose message looks like a stack frame',
    new Error('no\n    at ada:1:2'),
    'Error: no     at ada:1:2',
    'errors-keep-place-not-data.test.ts',
  ],
  ['an error that is its own cause', looped, 'Error: ada', 'errors-keep-place-not-data.test.ts'],
])(
  'when a handler throws %s, the ledger stores the failure and the logs contain no personal data',
  async (_, thrown, failure, logged) => {
    const { row, log } = await fail(() => Promise.reject(thrown))
    expect(row?.failure).toBe(failure)
    expect(log).toContain(logged)
    expect(log).not.toMatch(/\bada\b/)
  },
)

it("the ledger stores a handler's latest errors and their stack frames in at most 4 KB", async () => {
  const { row } = await fail(() => Promise.reject(new Error('x'.repeat(9000), { cause: refused })))
  const errors = row?.errors ?? []
  expect(errors.slice(-2)).toMatchObject([{ attempt: 7 }, { attempt: 8, causes: [{ code: 'ECONNREFUSED' }] }])
  expect(errors[0]?.frames[0]).toMatch(/errors-keep-place-not-data\.test\.ts.*:\d+:\d+/)
  expect(JSON.stringify(errors).length).toBeLessThanOrEqual(4096)
})

it("a handler's error messages are logged when `logErrorMessages` is set", async () => {
  expect((await fail(() => Promise.reject(refused), { logErrorMessages: true })).log).toContain('ada.example')
})

it('an error that a handler itself passes to `ctx.logger` is logged with its message', async () => {
  const printed = vi.spyOn(console, 'error').mockReturnValue()
  onTestFinished(() => printed.mockRestore())
  await fail((_, { logger }) => logger.error('x', { error: refused, more: [{ looped }], n: 1n }), {
    logger: consoleLogger,
  })
  expect(JSON.parse(printed.mock.calls[0]?.[0])).toMatchObject({
    error: { message: refused.message, code: 'ECONNREFUSED' },
    more: [{ looped: { message: 'ada' } }],
    n: '1',
  })
})
