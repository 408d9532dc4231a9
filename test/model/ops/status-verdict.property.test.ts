import { once } from 'node:events'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type HandlerContext, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { readStatus } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'
import { runs, sampleOf } from '../runs.ts'

/* The model records every call of a handler, and compares the verdict of `status` with that record about once a minute. */

type Call = {
  readonly shop: WiredShop
  readonly ctx: HandlerContext
  readonly key: number
  readonly ageMs: number
  readonly earlierCalls: number
}
type Behavior = (call: Call) => unknown

const reason = 'the provider is down'
const later = (options = {}): Promise<never> => Promise.reject(retryLater({ reason, ...options }))
const rejectedCommit =
  (name: string): Behavior =>
  ({ shop, ctx }) => {
    const id = shop.clock.id()
    shop.consumer.always(asks('TransactWriteItems', id), refused(name))
    return ctx.commit([{ Put: { TableName: 'payments', Item: { id: { S: id } } } }])
  }
const hang: Behavior = ({ shop, ctx }) => {
  const aborted = once(ctx.signal, 'abort')
  shop.skip(2001)
  return aborted
}

/** The ways in which the handler can fail, each with the text that `status` must include in its reason. */
const FAILURES = {
  throws: [() => Promise.reject(new Error(reason)), reason],
  'throws a permanent error': [() => Promise.reject(permanentError(reason)), reason],
  'calls retryLater': [() => later(), reason],
  'calls retryLater for 2 s': [() => later({ seconds: 2 }), reason],
  'calls retryLater for 50 s': [() => later({ seconds: 50 }), reason],
  'calls retryLater for an hour': [() => later({ seconds: 3600 }), reason],
  'pauses itself': [() => later({ seconds: 20, all: true }), reason],
  'throws or calls retryLater': [({ key }) => (key % 2 ? later() : Promise.reject(new Error(reason))), reason],
  'has its commit denied': [rejectedCommit('AccessDeniedException'), 'AccessDenied'],
  'commits to a missing table': [rejectedCommit('ResourceNotFoundException'), 'ResourceNotFound'],
  'times out': [hang, 'timeoutSeconds'],
  crashes: [({ shop }) => shop.crash(), 'process'],
} satisfies Record<string, readonly [Behavior, string]>

/** These failures look like polling until the handler has been called three times for one event. Until then, a note is enough. */
const LIKE_POLLING: readonly (keyof typeof FAILURES)[] = [
  'calls retryLater',
  'calls retryLater for 2 s',
  'calls retryLater for 50 s',
  'pauses itself',
  'throws or calls retryLater',
]

const SOUND = {
  succeeds: () => {},
  'polls a job that takes 20 s': ({ ageMs }) => ageMs < 20_000 && later({ seconds: 20 }),
  'postpones each event twice': ({ earlierCalls }) => earlierCalls < 2 && later({ seconds: 5 }),
  'gets a 429 for one event in five': ({ key, ageMs }) => key % 5 === 0 && ageMs === 0 && later({ seconds: 1 }),
} satisfies Record<string, Behavior>

const SOUND_UNDER_A_LIMIT = {
  'postpones each event twice by the default delay': ({ earlierCalls }) => earlierCalls < 2 && later(),
  'postpones each event twice by 45 s': ({ earlierCalls }) => earlierCalls < 2 && later({ seconds: 45 }),
  'postpones each event twice by 2 min': ({ earlierCalls }) => earlierCalls < 2 && later({ seconds: 120 }),
} satisfies Record<string, Behavior>

const OPTIONS = ['no option', 'rateLimit', 'a key', 'a shared limit', 'when', 'hold', 'backoff', 'pages'] as const
type Option = (typeof OPTIONS)[number]

const OPTION_LABELS: Record<Option, string> = {
  'no option': 'a handler with default options',
  rateLimit: 'a rate-limited handler',
  'a key': 'a handler with a per-key rate limit',
  'a shared limit': 'a handler with a shared rate limit',
  when: 'a rate-limited handler with a `when` filter',
  hold: "a rate-limited handler with `onDeadLetter: 'hold'`",
  backoff: 'a rate-limited handler with a custom backoff',
  pages: 'a rate-limited fan-out handler',
}

const FAILURE_LABELS: Record<keyof typeof FAILURES, string> = {
  throws: 'thrown errors',
  'throws a permanent error': 'permanent errors',
  'calls retryLater': 'retryLater calls',
  'calls retryLater for 2 s': '2-second retryLater delays',
  'calls retryLater for 50 s': '50-second retryLater delays',
  'calls retryLater for an hour': 'one-hour retryLater delays',
  'pauses itself': 'self-imposed pauses',
  'throws or calls retryLater': 'mixed errors and retryLater calls',
  'has its commit denied': 'commits denied by IAM',
  'commits to a missing table': 'commits to a missing table',
  'times out': 'timeouts',
  crashes: 'crashes',
}

const plans = fc.record({
  perSeconds: fc.constantFrom(8, 15, 30),
  events: fc.constantFrom(3, 12, 45, 100),
  groups: fc.constantFrom(0, 0, 1, 4),
  healthyCalls: fc.constantFrom(0, 2),
  fifo: fc.boolean(),
  coldStarts: fc.boolean(),
  everyMs: fc.integer({ min: 45_000, max: 75_000 }),
})
type Plan = typeof plans extends fc.Arbitrary<infer Value> ? Value : never

function optionsOf(option: Option, { perSeconds }: Plan): NonNullable<Parameters<typeof on>[3]> {
  const rateLimit = { name: 'provider', runs: 1, perSeconds }
  if (option === 'no option') return {}
  if (option === 'a key')
    return { rateLimit: { ...rateLimit, perSeconds: 3 * perSeconds, key: ({ key }) => Number(key) % 3 } }
  if (option === 'when') return { rateLimit, when: ({ key }) => Number(key) % 4 !== 0 }
  if (option === 'hold') return { rateLimit, onDeadLetter: 'hold' }
  if (option === 'backoff') return { rateLimit, maxAttempts: 100, backoff: { firstSeconds: 45, capSeconds: 45 } }
  return { rateLimit }
}

/**
 * Runs the handler for 15 simulated minutes. About once a minute, yields a function that reads `status`, and `isDown`.
 * `isDown` is true after at least ten consecutive failed calls over at least ten minutes.
 */
async function* observe(behave: Behavior, option: Option, plan: Plan) {
  const callTimes = new Map<string, readonly number[]>()
  let failedAt: number[] = []
  let calls = 0
  const options = optionsOf(option, plan)
  const pay = on(
    'order.placed',
    'pay',
    async ({ id, key }, ctx) => {
      const now = shop.clock.now()
      failedAt.push(now)
      if (option === 'pages' && ctx.cursor === undefined && Number(key) <= 3) await ctx.commit([], { next: 2 })
      else if (++calls > plan.healthyCalls) {
        const earlier = callTimes.get(id) ?? []
        callTimes.set(id, [...earlier, now])
        await behave({ shop, ctx, key: Number(key), ageMs: now - (earlier[0] ?? now), earlierCalls: earlier.length })
        ctx.signal.throwIfAborted()
        await ctx.commit([])
      } else await ctx.commit([])
      failedAt = []
    },
    { ...options, ...(behave === hang && { timeoutSeconds: 2 }) },
  )
  const isShared = option === 'a shared limit'
  const handlers = isShared ? [pay, on('order.seen', 'mail', () => {}, options)] : [pay]
  const shop: WiredShop = openWiredShop({ handlers, fifo: plan.fifo || plan.groups > 0 || option === 'hold' })
  for (const n of upTo(plan.events)) {
    const type = isShared && n % 3 > 0 ? 'order.seen' : 'order.placed'
    await shop.write({ type, key: String(n), group: plan.groups > 0 ? `g${n % plan.groups}` : undefined })
  }
  for (const end = shop.clock.now() + 15 * MINUTE; shop.clock.now() < end;) {
    await shop.run(plan.everyMs)
    if (plan.coldStarts) shop.deploy()
    const isDown = failedAt.length >= 10 && shop.clock.now() - Math.min(...failedAt) >= 10 * MINUTE
    const mostCalls = Math.max(...Array.from(callTimes.values(), ({ length }) => length))
    yield { isDown, mostCalls, read: () => verdictOf(shop) }
  }
}

/**
 * Returns the problems that `status` reports, except the missing sweeper, which this test does not run. `reasons` also
 * includes each handler's failure message, because the cause can appear in either place.
 */
async function verdictOf({ direct }: WiredShop) {
  const status = await readStatus(direct)
  const concerns = status.concerns.filter(({ kind }) => kind !== 'no-sweeper').map(({ text }) => text)
  return {
    concerns,
    notes: status.notes.join('\n'),
    reasons: [...concerns, ...status.handlers.map(({ failure }) => failure)].join('\n'),
  }
}

const crossed = <Name extends string>(all: Record<Name, unknown>) =>
  sampleOf(
    (Object.keys(all) as Name[])
      .flatMap((name) => OPTIONS.map((option) => [name, option] as const))
      .map((pair, n) => [...pair, n] as const),
  )

/** Each combination gets its own plans. A plain and a shared limit also get one with a long backlog. */
function check(n: number, option: Option, play: (plan: Plan) => Promise<void>): Promise<void> {
  const { numRuns, seed } = runs(1)
  const backlog: Plan = {
    perSeconds: 15,
    events: 45,
    groups: 0,
    healthyCalls: 0,
    fifo: true,
    coldStarts: false,
    everyMs: 61_000,
  }
  const examples: [Plan][] = option === 'rateLimit' || option === 'a shared limit' ? [[backlog]] : []
  return fc.assert(fc.asyncProperty(plans, play), {
    numRuns: numRuns + examples.length,
    seed: seed * 1000 + n,
    examples,
    endOnFailure: true,
  })
}

it.each(
  crossed(FAILURES).map(([name, option, n]) => [FAILURE_LABELS[name], OPTION_LABELS[option], name, option, n] as const),
)('`status` reports ten minutes of %s in %s', (_failure, _handler, name, option, n) =>
  check(n, option, async (plan) => {
    const [behave, expected] = FAILURES[name]
    // A handler that uses a small part of its limit is only a concern once one process has made ten of the calls.
    const losesStreak = plan.coldStarts && (option === 'a shared limit' || name === 'pauses itself')
    for await (const { isDown, mostCalls, read } of observe(behave, option, plan)) {
      if (!isDown) continue
      const { concerns, notes, reasons } = await read()
      const mayBeNote = option !== 'no option' && (losesStreak || (mostCalls < 3 && LIKE_POLLING.includes(name)))
      if (!mayBeNote) expect(concerns).not.toEqual([])
      expect(mayBeNote ? reasons + notes : reasons).toContain(expected)
    }
  }),
)

const sound = [...crossed(SOUND), ...crossed(SOUND_UNDER_A_LIMIT).filter(([, option]) => option !== 'no option')]

it.each(sound.map(([name, option, n]) => [OPTION_LABELS[option], name, option, n] as const))(
  '`status` reports no problem if %s %s',
  (_, name, option, n) =>
    check(n, option, async (plan) => {
      const behave = { ...SOUND, ...SOUND_UNDER_A_LIMIT }[name]
      for await (const { read } of observe(behave, option, plan)) expect((await read()).concerns).toEqual([])
    }),
)
