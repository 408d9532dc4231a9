import { PassThrough } from 'node:stream'
import { expect, it, onTestFinished, vi } from 'vitest'
import { type Logger, safeInstruments } from '../../../src/base/telemetry.ts'

const toJson = (message: string, fields: object) => console.warn(JSON.stringify({ message, ...fields }))
const OWN = { info: toJson, warn: toJson, error: toJson }

function logged(fields: Record<string, unknown>, logger?: Logger) {
  const warn = vi.spyOn(console, 'warn').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  safeInstruments({ logger }).logger.warn('failed', fields)
  expect(warn).toHaveBeenCalledOnce()
  return String(warn.mock.lastCall?.[0])
}

it.each([
  ['the default logger', undefined],
  ['a custom logger', OWN],
])('%s logs a circular HTTP response without leaking credentials', (_, logger) => {
  const request = Object.assign(new PassThrough(), { path: '/mail', _header: 'Authorization: SECRET' })
  const shared = { n: 1n, at: new Date(0) }
  const config = { headers: { Authorization: 'SECRET', 'X-Api-Key': 'SECRET' } }
  const response: Record<string, unknown> = { status: 503, request, config, data: [shared, shared] }
  response.self = response
  const line = logged({ eventId: 'e-1', error: new RangeError('full'), response }, logger)
  expect(JSON.parse(line)).toMatchObject({
    message: 'failed',
    eventId: 'e-1',
    error: { name: 'RangeError', message: 'full' },
    response: {
      status: 503,
      self: '[circular]',
      request: { path: '/mail' },
      data: Array(2).fill({ n: '1', at: '1970-01-01T00:00:00.000Z' }),
    },
  })
  expect(line).not.toContain('SECRET')
})

it.each(['privateKey', 'passphrase', 'accessKey', 'jwt', 'pwd'])('the logger hides %s in a circular field', (name) => {
  const options = { [name]: 'SECRET', sortKey: 'o-1', passed: 2 }
  const client = Object.assign(options, { self: options })
  for (const logger of [undefined, OWN]) {
    expect(JSON.parse(logged({ client }, logger)).client).toEqual({ ...client, [name]: '[hidden]', self: '[circular]' })
    vi.restoreAllMocks()
  }
})

it('the logger prints [unreadable] for a field whose getter or toJSON throws', () => {
  const fail = () => BigInt(0.5)
  const order = Object.defineProperty({ id: 1, odd: { toJSON: fail } }, 'total', { get: fail, enumerable: true })
  expect(JSON.parse(logged({ order })).order).toEqual({ id: 1, odd: '[unreadable]', total: '[unreadable]' })
})

it('the logger limits the length of a log line for a large, cyclic object graph', () => {
  const web: object[] = Array.from({ length: 50 }, () => ({}))
  for (const one of web) Object.assign(one, web)
  const line = logged({ web, eventId: 'e-1' })
  expect(line.length).toBeLessThan(50_000)
  expect(JSON.parse(line).eventId).toBe('e-1')
})
