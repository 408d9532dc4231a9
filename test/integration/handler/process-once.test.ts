import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { silentTelemetry } from '../../../src/base/telemetry.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { processOnce } from '../../../src/handler/process-once.ts'
import { createConsumerKit, START } from '../../support/setups/consumer-kit.ts'

const quiet = { info: () => {}, warn: () => {}, error: () => {} }

/** Returns `run`, which calls `processOnce` for event `e1`. Its `changes` argument overrides the options. */
function setup() {
  const { ledger, clock, store, committer } = createConsumerKit({ handlers: [on('t', 'h', () => {})] })
  const options = { consumer: 'mail', handler: 'send', eventId: 'e1', clock, logger: quiet, telemetry: silentTelemetry }
  const run = <Result>(work: (context: HandlerContext) => Result | Promise<Result>, changes: object = {}) =>
    processOnce(ledger, { ...options, ...changes }, work)
  return { run, clock, store, committer }
}
const fail = (error: unknown) => () => Promise.reject(error)

describe('processOnce', () => {
  it('runs its callback once for an event, and returns `duplicate` for later deliveries', async () => {
    const { run } = setup()
    expect(await run(() => 42)).toEqual({ status: 'handled', result: 42 })
    expect(await run(() => 43)).toEqual({ status: 'duplicate' })
  })

  it('returns `later` with the retry time and the error when its callback throws', async () => {
    const { run } = setup()
    const error = new Error('broken')
    const due = START + 5000
    expect(await run(fail(error))).toEqual({ status: 'later', due, error })
    expect(await run(() => 42)).toEqual({ status: 'later', due })
  })

  it('returns `later` with the lease expiry while another call is processing the event', async () => {
    const { run } = setup()
    const gate = Promise.withResolvers<void>()
    const first = run(() => gate.promise, { leaseSeconds: 10 })
    await new Promise((resolve) => setImmediate(resolve))
    expect(await run(() => 42)).toEqual({ status: 'later', due: START + 10_000 })
    gate.resolve()
    expect((await first).status).toBe('handled')
  })

  it('returns `exhausted` after a permanent error, until the caller calls `markDead`', async () => {
    const { run } = setup()
    const doomed = () => run(fail(permanentError('no such mailbox')))
    expect(await doomed()).toMatchObject({ status: 'exhausted', reason: 'no such mailbox', attempts: 1 })
    const second = await doomed()
    if (second.status !== 'exhausted') throw new Error(second.status)
    expect(await second.markDead()).toBe(true)
    expect(await doomed()).toEqual({ status: 'dead' })
  })

  it('returns `suspect` instead of retrying a crashed event when called with `alone: false`', async () => {
    const { run, clock, store } = setup()
    void run(() => new Promise(() => {}), { leaseSeconds: 1 })
    while (store.all().length === 0) await new Promise((resolve) => setImmediate(resolve))
    await clock.advance(1000)
    expect(await run(() => 42, { alone: false })).toEqual({ status: 'suspect' })
    expect(await run(() => 42)).toEqual({ status: 'handled', result: 42 })
  })

  it('returns `later` without running its callback while the ledger is unavailable', async () => {
    const { run, store } = setup()
    store.faults.push('outage')
    expect(await run(() => expect.unreachable())).toEqual({ status: 'later', due: START + 5000 })
  })

  it('runs a handled event again when called with a higher `round`, as in a replay', async () => {
    const { run, clock } = setup()
    expect((await run(() => 1)).status).toBe('handled')
    const later = { round: 1, backoff: { firstSeconds: 7 } }
    expect(await run(fail(new Error('broken')), later)).toMatchObject({ status: 'later', due: START + 7000 })
    await clock.advance(7000)
    expect(await run(({ attempt }) => attempt, later)).toEqual({ status: 'handled', result: 2 })
  })

  it('gives `commit` a timeout that ends shortly before the lease expires', async () => {
    const { run, store, committer } = setup()
    for (const leaseSeconds of [60, 2])
      expect(await run(({ commit }) => commit([]), { eventId: `e${leaseSeconds}`, leaseSeconds })).toMatchObject({
        status: 'handled',
      })
    expect(committer.requests.map(({ deadline }) => deadline)).toEqual([START + 59_000, START + 1600])
    expect(store.all()).toMatchObject(Array(2).fill({ name: 'mail/send', status: 'done' }))
  })

  it.each([
    [
      'an unknown option',
      { lease: 3 },
      'processOnce: "lease" is not an option; allowed are consumer, handler, eventId, round,',
    ],
    ['a consumer name that contains a slash', { consumer: 'a/b' }, 'consumer must be 1–64'],
    ['an empty handler name', { handler: '' }, 'handler must be 1–64'],
    ['an empty `eventId`', { eventId: '' }, 'eventId must be text of 1–1024 bytes.'],
    [
      'an `eventId` of more than 1,024 characters',
      { eventId: 'x'.repeat(1025) },
      'eventId must be text of 1–1024 bytes.',
    ],
    [
      'an `eventId` whose multibyte characters exceed 1,024 bytes',
      { eventId: 'é'.repeat(513) },
      'eventId must be text of 1–1024 bytes.',
    ],
    ['a number as `eventId`', { eventId: 7 }, 'eventId must be text of 1–1024 bytes.'],
    ['NaN as the `round` option', { round: Number.NaN }, 'round must be whole milliseconds since 1970.'],
    ['a negative `round` option', { round: -1 }, 'round must be whole milliseconds since 1970.'],
    ['NaN as `backoff.firstSeconds`', { backoff: { firstSeconds: Number.NaN } }, 'backoff.firstSeconds must be'],
    ['`maxAttempts: 0`', { maxAttempts: 0 }, 'maxAttempts must be a whole number'],
    [
      'a `leaseSeconds` of more than one hour',
      { leaseSeconds: 3601 },
      'leaseSeconds must be a whole number of seconds from 1 to 3600.',
    ],
  ])('rejects %s', async (_, changes, message) => {
    await expect(setup().run(() => 1, changes)).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: expect.stringContaining(message),
    })
  })

  it('rejects an invalid ledger, and a callback that is not a function', async () => {
    for (const alien of [undefined, {}])
      await expect(processOnce(alien as never, {} as never, () => 1)).rejects.toThrow('ledger must be made by')
    await expect(setup().run(1 as never)).rejects.toThrow('fn must be a function.')
  })

  it('accepts a call that sets all options, including an `eventId` of the maximum 1,024 bytes', async () => {
    const { run, committer: outbox } = setup()
    const { signal } = new AbortController()
    const least = { round: 0, leaseSeconds: 1, maxAttempts: 1, backoff: { firstSeconds: 1 }, alone: true }
    const all = { ...least, eventId: 'x'.repeat(1024), outbox, signal }
    expect(await run((context) => context.signal === signal, all)).toEqual({ status: 'handled', result: true })
  })
})
