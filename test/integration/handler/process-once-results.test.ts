import { expect, it } from 'vitest'
import { type HandlerContext, processOnce } from '../../../src/consumer/index.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

function open() {
  const { ledger, clock, shared } = openWiredWorkers()
  const options = { consumer: 'c', handler: 'h', eventId: 'a', maxAttempts: 2, clock, logger: shared.logger }
  return async (fn: (ctx: HandlerContext) => unknown) => {
    const outcome = await processOnce(ledger, options, fn)
    if (outcome.status === 'later') await clock.advance(outcome.due - clock.now())
    return outcome
  }
}

const FAILURES: [title: string, result: unknown, reason: string][] = [
  ['a Response with status 503', new Response('', { status: 503 }), 'status 503'],
  ['a Response with status 404 in an array', [new Response(), new Response('', { status: 404 })], 'status 404'],
  ['a settled Response with status 500', [{ status: 'fulfilled', value: new Response('', { status: 500 }) }], '500'],
  ['an Error', new RangeError('no address'), 'no address'],
]

it.each(FAILURES)('`processOnce` retries after %s, until the function succeeds', async (_, result, reason) => {
  const once = open()
  const error = { message: expect.stringContaining(reason) }
  expect(await once(async () => result)).toMatchObject({ status: 'later', error })
  expect(await once(() => 'sent')).toEqual({ status: 'handled', result: 'sent' })
})

it.each(FAILURES)('`processOnce` uses up an attempt for %s', async (_, result, reason) => {
  const once = open()
  await once(() => result)
  expect(await once(() => result)).toMatchObject({
    status: 'exhausted',
    attempts: 2,
    reason: expect.stringContaining(reason),
  })
})

it.each([
  ['an Observable', { subscribe() {}, pipe() {} }],
  ['an Effect', { [Symbol.for('effect/Effect')]: {} }],
  ['promises in an array', [Promise.resolve()]],
  ['a generator', (function* () {})()],
])('`processOnce` gives up at once for work that nothing runs: %s', async (_, result) => {
  expect(await open()(() => result)).toMatchObject({ status: 'exhausted', attempts: 1 })
})

it.each([
  ['a Response with status 200', new Response()],
  ['a redirect', new Response(null, { status: 302 })],
  ['`{ statusCode: 422 }`', { statusCode: 422 }],
  ['`{ ok: false, error }`', { ok: false, error: 'declined' }],
  ['`false`', false],
])('`processOnce` passes %s to its caller as the answer', async (_, result) => {
  const once = open()
  expect(await once(() => result)).toEqual({ status: 'handled', result })
  expect(await once(() => result)).toEqual({ status: 'duplicate' })
})

it('`processOnce` passes a failed Response to its caller after a commit, which has handled the event', async () => {
  const result = new Response('', { status: 409 })
  expect(await open()((ctx) => ctx.commit([]).then(() => result))).toEqual({ status: 'handled', result })
})
