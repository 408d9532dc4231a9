import { describe, expect, it } from 'vitest'
import { defineEvent, type StandardSchema } from '../../../src/event/define-event.ts'
import type { Event } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'
import { fail, SECRET, THROWN, textOf, thenable, untouchable } from './hostile-things.ts'

const POISON = { group: 'a', n: 1, data: { card: SECRET } }
const FOLLOWER = { group: 'a', n: 2 }
const NEIGHBOUR = { group: 'b', n: 3 }
const MAX_ATTEMPTS = 3

type Handle = (event: Event, context: HandlerContext) => unknown

/**
 * Creates a consumer whose handler calls `misbehave` for the poison event. Queues that event, a later event of the same
 * group, and an event of another group.
 */
async function poisoned(misbehave: Handle) {
  const handled: number[] = []
  let tries = 0
  const handle: Handle = (event, context) => {
    const { sequence = 0 } = event
    if (sequence !== POISON.n) return handled.push(sequence)
    tries += 1
    return misbehave(event, context)
  }
  const kit = createConsumerKit({ handlers: [on('order.placed', 'rerun', handle, { maxAttempts: MAX_ATTEMPTS })] })
  await kit.send(POISON, FOLLOWER, NEIGHBOUR)
  return { kit, handled, tries: () => tries }
}

/**
 * Drains the queue, and asserts that both healthy events were handled once. Returns the poison event's attempt count
 * and dead-letter metadata.
 */
async function outcomeOf(misbehave: Handle) {
  const { kit, handled, tries } = await poisoned(misbehave)
  await kit.drain()
  expect(kit.left()).toBe(0)
  expect(textOf(kit.lines)).not.toContain(SECRET)
  expect(handled.toSorted()).toEqual([FOLLOWER.n, NEIGHBOUR.n])
  return { kit, handled, tries: tries(), notes: kit.deadLetters().map(({ rerun }) => rerun) }
}

/**
 * Asserts that only the poison event is dead-lettered, after all its attempts, with a reason of at most 512 bytes and
 * no control characters.
 */
async function diesAlone(misbehave: Handle) {
  const { kit, handled, tries, notes } = await outcomeOf(misbehave)
  expect({ handled, tries }).toEqual({ handled: [NEIGHBOUR.n, FOLLOWER.n], tries: MAX_ATTEMPTS })
  const reason = expect.toSatisfy((text: string) => /^\P{Cc}+$/u.test(text) && Buffer.byteLength(text) <= 512)
  expect(notes).toMatchObject([{ handlers: ['shop/rerun'], attempts: MAX_ATTEMPTS, reason }])
  return kit
}

describe('a handler', () => {
  it.each(THROWN)('does not affect other events when it throws %s', async (_, make) => {
    const failing = () => {
      throw make()
    }
    await diesAlone(failing)
    await diesAlone(async () => failing())
  })

  it('can signal a permanent error with a plain object shaped like an OutboxError', async () => {
    const imitation = { name: 'OutboxError', code: 'PERMANENT', message: { toString: () => 'no' } }
    const { tries, notes } = await outcomeOf(() => Promise.reject(imitation))
    expect(tries).toEqual(1)
    expect(notes).toMatchObject([{ reason: 'no' }])
  })

  it.each<[title: string, value: unknown]>([
    ['a function', () => {}],
    ['a symbol', Symbol('x')],
    ['a batch response without failures', { batchItemFailures: [] }],
    ['a frozen object', Object.freeze({})],
    ['a thenable that resolves', thenable((ok) => ok(SECRET))],
    ['a thenable that settles twice', thenable((ok, no) => [ok(), no(SECRET)])],
    ['a thenable that throws after it has settled', thenable((ok) => [ok(), fail()])],
  ])('succeeds if it returns %s', async (_, value) => {
    expect(await outcomeOf(() => value)).toMatchObject({ tries: 1, notes: [] })
  })

  it.each<[title: string, make: () => unknown]>([
    ['a thenable that rejects', () => thenable((_, no) => no(SECRET))],
    ['a thenable whose `then` getter throws', () => Object.defineProperty({}, 'then', { get: fail })],
    ['a promise that rejects with a thenable', () => Promise.reject(thenable(() => {}))],
    ['an object that throws on every property access', untouchable],
  ])('fails if it returns %s', async (_, make) => {
    await diesAlone(make)
  })

  it('cannot change the event or the context of other handlers', async () => {
    const seen: unknown[] = []
    const spoil = on('order.placed', 'spoil', (event, context) => {
      Object.assign(event.data as object, { n: 'spoiled' })
      Object.assign(event.headers, { spoiled: 'yes' })
      for (const given of [event, context]) for (const key of Object.keys(given)) Reflect.deleteProperty(given, key)
    })
    const look = on('order.placed', 'look', ({ data, headers, sequence }, { attempt, idempotencyKey }) => {
      seen.push([data, headers, sequence, attempt, idempotencyKey.length])
    })
    const kit = createConsumerKit({ handlers: [spoil, look] })
    await kit.send(FOLLOWER)
    await kit.drain()
    expect(seen).toEqual([[{ n: FOLLOWER.n }, {}, FOLLOWER.n, 1, 64]])
    expect(kit.left()).toBe(0)
  })

  it('fails and writes nothing if it commits invalid items', async () => {
    for (const items of [null, 'text', 5, {}, [null]]) {
      const kit = await diesAlone((_, { commit }) => (commit as (...given: unknown[]) => unknown)(items, null))
      expect(kit.committer.requests).toEqual([])
    }
  })

  it('succeeds even if it logs values that are not JSON-serializable', async () => {
    const log: Handle = (_, { logger }) => {
      logger.info('odd', { big: 1n })
      logger.warn('odd', undefined as never)
    }
    expect(await outcomeOf(log)).toMatchObject({ tries: 1, notes: [] })
  })
})

describe('a broken schema validator', () => {
  const broken = (validate: (value: unknown) => unknown): StandardSchema =>
    ({ '~standard': { version: 1, vendor: 'test', validate } }) as StandardSchema

  it.each<[title: string, validate: (value: unknown) => unknown]>([
    ...THROWN.map(([title, make]): [string, () => unknown] => [`rejects with ${title}`, () => Promise.reject(make())]),
    ['returns undefined', () => undefined],
    ['returns null', () => null],
    ['returns an empty list of issues and no value', () => ({ issues: [] })],
    ['returns issues that are null', () => ({ issues: [null] })],
    [
      'returns issues with malformed paths',
      () => ({ issues: [{ message: SECRET, path: [null, Symbol('x'), { key: 1 }, ''] }] }),
    ],
    ['mutates the data and then rejects', (value) => Promise.reject(Object.assign(value as object, { n: 0 }))],
  ])('does not affect other handlers or events when it %s', async (_, validate) => {
    const Strange = defineEvent({ type: 'strange', schema: broken(validate) })
    const handled: unknown[] = []
    const kit = createConsumerKit({
      handlers: [
        on(Strange, 'validated', () => {}, { maxAttempts: 2 }),
        on('strange', 'plain', (event) => void handled.push(event.data)),
        on('order.placed', 'rerun', (event) => void handled.push(event.sequence)),
      ],
    })
    await kit.send({ ...POISON, type: 'strange', data: { n: 7 } }, FOLLOWER, NEIGHBOUR)
    await kit.drain()
    expect(new Set(handled)).toEqual(new Set([{ n: 7 }, FOLLOWER.n, NEIGHBOUR.n]))
    expect(handled).toHaveLength(3)
    expect(kit.deadLetters()).toMatchObject([{ rerun: { handlers: ['shop/validated'] } }])
    expect(textOf(kit.lines)).not.toContain(SECRET)
    expect(kit.left()).toBe(0)
  })
})
