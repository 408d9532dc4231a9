import { expect, it } from 'vitest'
import { listDuplicates } from '../../support/list-duplicates.ts'

const PERIOD = { from: 1000, to: 2000 }
const list = (events: readonly object[], ...flags: string[]) => listDuplicates({ events }, PERIOD, ...flags)
const refusal = (text: string) => ({ code: 2, lines: [], err: expect.stringContaining(text) })
const inState = (state: string) => ({ handlers: [{ name: 'shop/pay', state, changed: 1500 }] })
const queued = (...ids: string[]) => ids.map((id) => `shop/pay ${id} not started`)

/** An event as `search --data --json` prints it. By default, it was written in the period, and is queued. */
const event = (id: string, data: unknown, more: object = {}) => ({
  id,
  type: 'order.paid',
  state: 'relayed',
  created: 1500,
  handlers: [{ name: 'shop/pay', state: 'not started' }],
  body: JSON.stringify({ id, source: 'shop', type: 'order.paid', data }),
  ...more,
})

it('compares whole events, except for the order of keys and the ignored fields', () => {
  const events = [
    event('bad', { orderId: 1, cents: '5', sentAt: 1 }, inState('dead')),
    event('corrected', { orderId: 1, cents: 5, sentAt: 1 }),
    event('reordered', { sentAt: 1, cents: 5, orderId: 1 }),
    event('later', { orderId: 1, cents: 5, sentAt: 2 }),
    event('scheduled', { orderId: 1, cents: 5, sentAt: 1 }, { due: 9000 }),
    event('large', null, { body: '{"data":9007199254740992}' }),
    event('larger', null, { body: '{"data":9007199254740993}' }),
  ]

  expect(list(events).lines).toEqual(queued('reordered'))
  expect(list(events, '--ignore', 'data.sentAt', '--ignore', 'due').lines).toEqual(
    queued('reordered', 'later', 'scheduled'),
  )
})

it('counts a copy only for the handlers that are listed on it, or that get all events', () => {
  const events = [event('original', 1, { handlers: [] }), event('first', 1), event('second', 1)]

  expect(list(events).lines).toEqual(queued('second'))
  expect(list(events, '--gets-all', 'shop/pay').lines).toEqual(queued('first', 'second'))
})

it.for([PERIOD.from - 1, PERIOD.to])('refuses a status that changed back outside the period, at %i', (created) => {
  const events = [
    event('on', 'on', { created: 1 }),
    event('off', 'off', { created: 2 }),
    event('again', 'on', { created }),
  ]

  expect(list(events)).toEqual(refusal('again is a repeat'))
})

it('takes follow-up events for copies only if their causes are, and lists a copy that has run', () => {
  const orders = [1, 2, 3, 3].map((orderId, n) => event(`order-${n}`, { orderId }, inState('handled')))
  const items = orders.map(({ id }, n) => event(`item-${n}`, 'hat', { cause: id, created: 3000 }))

  const { lines, err } = list([...orders, ...items])
  expect(lines).toEqual(['shop/pay order-3 handled', ...queued('item-3')])
  expect(err).toContain('shop/pay: 6 kept, 1 to discard, 1 extra runs already done')
  expect(list(items)).toEqual({ code: 0, lines: [], err: expect.stringContaining('Found no copies') })
})

it('keeps equal follow-up events of one event, unless the cause is ignored', () => {
  const events = ['first', 'second'].map((id) => event(id, 'hat', { cause: 'order' }))

  expect(list(events).lines).toEqual([])
  expect(list(events, '--ignore', 'cause').lines).toEqual(queued('second'))
})

it('keeps what equal follow-up events of one event have caused', () => {
  const orderOfTwoHats = (id: string) => [
    event(id, 'order', { handlers: [] }),
    ...[1, 2].map((n) => event(`${id}-item-${n}`, 'hat', { cause: id, handlers: [] })),
    ...[1, 2].map((n) => event(`${id}-label-${n}`, 'label', { cause: `${id}-item-${n}` })),
  ]

  expect(list(orderOfTwoHats('a')).lines).toEqual([])
  expect(list(['a', 'b'].flatMap(orderOfTwoHats)).lines).toEqual(queued('b-label-1', 'b-label-2'))
})

it('keeps as many equal follow-up events as the furthest copy of their cause has written', () => {
  const orders = ['a', 'b', 'c'].map((id) => event(id, 'order', { handlers: [] }))
  const hat = (id: string, more: object = {}) => event(id, 'hat', { cause: id[0], ...more })

  const hats = ['a1', 'b1', 'b2', 'c1', 'c2'].map((id) => hat(id))
  expect(list([...orders, ...hats]).lines).toEqual(queued('b1', 'c1', 'c2'))

  const repaired = [hat('a1'), hat('b1', inState('discarded')), hat('b2', inState('handled'))]
  expect(list([...orders, ...repaired]).lines).toEqual([])
})

it('keeps a copy that has begun, or else the lower sequence of a group', () => {
  const events = [
    event('queued', 1),
    event('parked', 1, inState('parked')),
    event('retrying', 1, inState('retrying')),
    event('higher', 2, { group: 'g', sequence: 8 }),
    event('lower', 2, { group: 'g', sequence: 7 }),
  ]

  expect(list(events).lines).toEqual([...queued('queued'), 'shop/pay parked parked', ...queued('higher')])
})

it('lists nothing if the search is incomplete, or a flag is invalid', () => {
  const events = [event('a', 1), event('b', 1)]

  expect(listDuplicates({ events, more: true }, PERIOD)).toEqual(refusal('not a complete list'))
  expect(list([event('a', 1, { body: undefined })])).toEqual(refusal('Search with --data'))
  expect(list(events, '--ignore', 'sentAt')).toEqual(refusal('No event has "sentAt"'))
  expect(list(events, '--to', '2027-01-15T08:00:00')).toEqual(refusal('a time with a zone'))
  expect(listDuplicates({ events }, { from: 1, to: 1 })).toEqual(refusal('must be earlier'))
})

it('refuses an id that the shell would cut, and prints no control characters', () => {
  expect(list([event('shop/order', 1), event('shop/order 2', 1)])).toEqual(refusal('xargs cannot pass the id'))
  expect(list([event('a', '\u009b2J'), event('b', '\u009b2J')]).err).toContain('b repeats a: order.paid "?2J"')
})
