import { describe, expect, it } from 'vitest'
import type { NewEvent } from '../../../src/event/event.ts'
import { replay } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const POLL = { source: 'shop', type: 'order.placed', key: 'poll', data: 'poll' }
const CONFLICT = { code: 'EVENT_CONFLICT', message: expect.stringContaining('the event being handled') }

/** Writes `first`, whose handler commits these events. Returns each commit's result or error. */
async function commitOnce(first: NewEvent, events: (later: Date) => NewEvent[]) {
  const shop = openWiredShop({ handler: { eventsAgain: true } })
  const id = await shop.write(first)
  const outcomes: unknown[] = []
  shop.handle = async ({ event, ctx }) => {
    const later = new Date(shop.clock.now() + HOUR)
    if (event.id === id) outcomes.push(await ctx.commit([], { events: events(later) }).catch((error) => error))
  }
  await shop.run()
  return { shop, id, outcomes }
}

describe("a commit with the handled event's own key", () => {
  it.each<[string, Partial<NewEvent>, (deliverAt: Date) => Partial<NewEvent>]>([
    ['for later', {}, (deliverAt) => ({ deliverAt })],
    ['for now', {}, () => ({})],
    ['in a group', { group: 'g' }, () => ({ group: 'g' })],
    ['with a timer', {}, (deliverAt) => ({ deliverAt, timer: 'next' })],
  ])('throws EVENT_CONFLICT, and fails the attempt: %s', async (_, first, next) => {
    const { shop, outcomes } = await commitOnce({ ...POLL, ...first }, (later) => [
      { ...POLL, key: 'other' },
      { ...POLL, ...next(later) },
    ])
    expect(outcomes).toMatchObject([
      { ...CONFLICT, message: expect.stringMatching(/events\[1\] is that of the event/) },
    ])
    expect(await shop.listed()).toEqual(['poll dead'])
    expect(shop.runs).toEqual(['pay poll'])
  })

  it('throws in a worker too', async () => {
    const kit = openWiredWorkers()
    const errors: unknown[] = []
    await kit.write(POLL)
    const poll = kit.handler('h', (_, ctx) => ctx.commit([], { events: [POLL] }).catch((error) => errors.push(error)))
    const worker = kit.start([poll], { outbox: kit.outbox })
    await kit.pass(2000)
    await worker.stop()
    expect(errors).toMatchObject([CONFLICT])
  })

  it('is a duplicate in a replay', async () => {
    let key = 'first-run'
    const { shop, id, outcomes } = await commitOnce(POLL, () => [{ ...POLL, key }])
    key = POLL.key
    await replay(shop.direct, { ...ANN, events: [{ id }], handlers: ['c/pay'], again: true })
    await shop.run(MINUTE)
    expect(outcomes).toMatchObject([{ events: [{ inserted: true }] }, { events: [{ inserted: false }] }])
  })

  it('is written if the outbox table does not have that key, as for an event from another table', async () => {
    const shop = openWiredShop()
    await shop.write(POLL)
    await shop.relayPending()
    shop.outboxRows.delete('K#shop/poll', '-')
    await shop.write({ ...POLL, key: 'used' })
    let result: unknown
    shop.handle = async ({ event, ctx }) => {
      if (event.key === 'poll') result ??= await ctx.commit([], { events: [{ ...POLL, key: 'used' }, POLL] })
    }
    await shop.run()
    expect(result).toMatchObject({ events: [{ inserted: false }, { inserted: true }] })
  })
})

it.each<[string, Partial<NewEvent>]>([
  ['a timer and no key', { key: undefined, timer: 'next' }],
  ['a new key', { key: 'poll/2' }],
  ['the same key in another source', { source: 'billing' }],
])('a poll continues with %s', async (_, change) => {
  const { shop, outcomes } = await commitOnce(POLL, (deliverAt) => [{ ...POLL, deliverAt, ...change }])
  expect(outcomes).toMatchObject([{ events: [{ inserted: true, state: 'scheduled' }] }])
  expect(await shop.listed()).toEqual([])
})
