import { describe, expect, it } from 'vitest'
import type { Publisher } from '../../../src/destination/destinations.ts'
import { keyOfRow, orderedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'
import { fail, SECRET, THROWN, textOf } from './hostile-things.ts'

const ROWS = [unorderedRow('k1'), unorderedRow('k2'), orderedRow('g', 1), orderedRow('g', 2)]

/** Relays `ROWS` to a healthy queue and to a faulty publisher, whose properties are overridden by `odd`. */
async function relayTo(odd: Partial<Record<keyof Publisher, unknown>>) {
  const world = createRelayWorld({
    routes: (queue, clock) => [{ to: [queue, { ...createFakeQueue('odd', clock), ...odd } as Publisher] }],
  })
  await world.relay(ROWS)
  return { world, states: ROWS.map((image) => stateOf(world.store.get(keyOfRow(image)))) }
}

const answers = (make: (count: number) => unknown) => async (messages: readonly unknown[]) => make(messages.length)
const each = (outcome: unknown) => answers((count) => Array(count).fill(outcome))

/** `publish` implementations that neither clearly accept nor reject a message, so the rows must stay pending. */
const UNCLEAR: ReadonlyArray<readonly [title: string, publish: unknown]> = [
  ['throws', fail],
  ...THROWN.map(([title, make]) => [`rejects with ${title}`, () => Promise.reject(make())] as const),
  ...[undefined, null, 'accepted', []].map(
    (answer) => [`responds with ${JSON.stringify(answer)}`, answers(() => answer)] as const,
  ),
  ['responds with null for each message', each(null)],
  ['responds with an unknown status', each({ status: 'ok' })],
  ['responds with a status that is an object', each({ status: { toString: () => 'accepted' } })],
  ['fails without a reason', each({ status: 'failed' })],
  ['fails with a reason that is not text', each({ status: 'failed', reason: { toString: fail } })],
  ['returns undefined instead of a promise', () => undefined],
  ['never responds', () => new Promise(() => {})],
  [
    'responds only after the relay has stopped waiting',
    () => new Promise((resolve) => setImmediate(() => setImmediate(resolve))),
  ],
]

const ACCEPTED = { status: 'accepted' }
const all = (state: string) => Array(ROWS.length).fill(state)

describe('a faulty custom destination of the relay', () => {
  it.each(UNCLEAR)('does not block other destinations when it %s', async (_, publish) => {
    const { world, states } = await relayTo({ publish })
    expect(world.queue.delivered).toHaveLength(ROWS.length)
    expect(states).toEqual(all('pending'))
    expect(textOf([...world.log, ...world.store.all()])).not.toContain(SECRET)
  })

  it.each([
    ['no reason', undefined],
    ['a reason that is not text', { toString: fail }],
    ['an empty reason', ''],
    ['a 1 MB reason containing control characters', `\u0000\ud800${'x'.repeat(1_000_000)}`],
  ])('that refuses events with %s produces dead letters with a short, printable reason', async (_, reason) => {
    const { world, states } = await relayTo({ publish: each({ status: 'refused', reason }) })
    expect(states).toEqual(all('dead'))
    for (const { failure } of world.store.all()) {
      expect(failure?.S).toMatch(/^\P{Cc}+$/u)
      expect(Buffer.byteLength(failure?.S ?? '')).toBeLessThanOrEqual(512)
    }
  })

  it('gets one message per request if its `sizeOf` function throws or returns an invalid size', async () => {
    for (const sizeOf of [fail, ...[Number.NaN, -5, undefined, Number.POSITIVE_INFINITY].map((size) => () => size)]) {
      const requests: number[] = []
      const publish = answers((count) => {
        requests.push(count)
        return Array(count).fill(ACCEPTED)
      })
      expect((await relayTo({ sizeOf, publish })).states).toEqual(all('relayed'))
      expect(requests).toEqual([1, 1, 1, 1])
    }
  })

  it('gets every event even if it declares invalid batch limits or returns too many results', async () => {
    for (const limit of [0, Number.NaN]) {
      const odd = { maxEntries: limit, maxBytes: limit, publish: each(ACCEPTED) }
      expect((await relayTo(odd)).states).toEqual(all('relayed'))
    }
    const publish = answers((count) => Array(count + 5).fill(ACCEPTED))
    expect((await relayTo({ publish })).states).toEqual(all('relayed'))
  })
})
