import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Handler, on, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'
import { pause } from '../../../src/ops/index.ts'
import { createManualClock, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

const FIVE_MINUTES = Temporal.Duration.from({ minutes: 5 })
const event = { source: 'shop', type: 'due', data: {} }

async function start(handler: Handler) {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  await aws.deliverTo({ name: 'shop', handlers: [handler], logger: silent })
  return { aws, outbox: createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }) }
}

describe('a Temporal.Duration', () => {
  it('is the delay of `retryLater`', async () => {
    let runs = 0
    const { aws, outbox } = await start(
      on('due', 'run', () => {
        if (++runs === 1) throw retryLater(FIVE_MINUTES)
      }),
    )
    await outbox.transact({ events: [event] })

    await aws.advanceTime(3 * MINUTE)
    expect(runs).toBe(1)
    await aws.advanceTime(4 * MINUTE)
    expect(runs).toBe(2)
  })

  it.each([
    ['PT1H30S', 3630],
    ['P2W', 14 * 86_400],
  ])('%s makes `retryLater` wait %i seconds', (text, seconds) => {
    expect(retryLater(Temporal.Duration.from(text))).toMatchObject({ seconds, all: false })
  })

  it.each(['P15D', 'P1M', 'P40Y'])('%s is too long for `retryLater`', (text) => {
    expect(() => retryLater(Temporal.Duration.from(text))).toThrow('must be from 0 to 1209600')
  })
})

describe.each([
  ['Duration', FIVE_MINUTES],
  ['Instant', Temporal.Now.instant()],
  ['Date', new Date()],
])('a %s is refused', (_, value) => {
  it.each<[string, (given: never) => unknown]>([
    ["as a handler's options", (given) => on('due', 'run', () => {}, given)],
    ['as `backoff`', (backoff) => on('due', 'run', () => {}, { backoff })],
    ['as `rateLimit`', (rateLimit) => on('due', 'run', () => {}, { rateLimit })],
    ['as `timeoutSeconds`', (timeoutSeconds) => on('due', 'run', () => {}, { timeoutSeconds })],
    ['as `seconds` of `retryLater`', (seconds) => retryLater({ seconds })],
    ['as the start of a manual clock', (start) => createManualClock(start)],
    ['as the step of a manual clock', (ms) => createManualClock().advance(ms)],
    ['as `timeoutMs` of a wait', (timeoutMs) => waitFor(() => true, { timeoutMs })],
  ])('%s', async (_, pass) => {
    await expect(Promise.try(pass, value as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  })
})

it('`pause` names the form of `until` if it gets an Instant in the future', async () => {
  const { aws } = await start(on('due', 'run', () => {}))
  const until = Temporal.Now.instant().add({ hours: 1 }) as never
  await expect(pause(aws.system(), { name: 'shop', by: 'ann', until })).rejects.toThrow('milliseconds since 1970')
})

describe('`time` and `deliverAt`', () => {
  it('take an Instant and a ZonedDateTime, in `transact`, `create` and `ctx.commit`', async () => {
    const time = Temporal.ZonedDateTime.from('2026-03-01T09:00[Europe/Berlin]')
    const inAnHour = () => Temporal.Now.instant().add({ hours: 1 })
    const times: string[] = []
    const { aws, outbox } = await start(
      on(
        'due',
        'run',
        async (due, ctx) => {
          if (times.push(due.time) > 1) return
          const deliverAt = inAnHour().toZonedDateTimeISO('Asia/Tokyo')
          await ctx.commit([], { events: [{ ...event, time: time.toInstant(), deliverAt }] })
        },
        { emits: ['due'] },
      ),
    )
    await outbox.transact({
      events: [defineEvent({ type: 'due' }).create({ source: 'shop', data: {}, time, deliverAt: inAnHour() })],
    })

    for (const expected of [0, 1, 2]) {
      await aws.advanceTime(0.8 * HOUR)
      expect(times).toEqual(Array(expected).fill('2026-03-01T08:00:00.000Z'))
    }
  })

  it.each([
    ['a Temporal.PlainDate', Temporal.PlainDate.from('2027-03-01')],
    ['a Temporal.PlainDateTime', Temporal.PlainDateTime.from('2027-03-01T09:00')],
    ['a Temporal.Duration', FIVE_MINUTES],
    ['an object', { epochMilliseconds: null }],
  ])('refuse %s, which is no exact time', async (got, deliverAt) => {
    const outbox = createOutbox({ tableName: 'outbox', region: 'us-east-1' })
    await expect(outbox.transact({ events: [{ ...event, deliverAt: deliverAt as never }] })).rejects.toThrow(
      new RegExp(`Temporal.Instant or ZonedDateTime.*got ${got}`),
    )
  })
})

it('`Temporal.Now` follows `advanceTime` until the kit stops', async () => {
  const { Now } = Temporal
  const daysAhead = (): number[] =>
    [
      Now.instant(),
      Now.zonedDateTimeISO(),
      Now.plainDateTimeISO('Asia/Tokyo').toZonedDateTime('Asia/Tokyo'),
      Now.plainDateISO('UTC').toZonedDateTime({ timeZone: 'UTC', plainTime: Now.plainTimeISO('UTC') }),
    ].map(({ epochMilliseconds }) => Math.abs(Math.round((epochMilliseconds - started) / DAY)))
  const started = Date.now()
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())

  await aws.advanceTime(3 * DAY)
  expect(daysAhead()).toEqual([3, 3, 3, 3])
  await aws.stop()
  expect(daysAhead()).toEqual([0, 0, 0, 0])
})

it('`Temporal.Now` follows `advanceTime` from a fixed date', async () => {
  const now = Date.parse('2030-01-01T12:00Z')
  vi.useFakeTimers({ now, toFake: ['Date', 'Temporal'], shouldAdvanceTime: true, advanceTimeDelta: 1 })
  onTestFinished(() => void vi.useRealTimers())
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())

  expect(String(Temporal.Now.plainDateISO('UTC'))).toBe('2030-01-01')
  await aws.advanceTime(3 * DAY)
  expect(String(Temporal.Now.plainDateISO('UTC'))).toBe('2030-01-04')
})
