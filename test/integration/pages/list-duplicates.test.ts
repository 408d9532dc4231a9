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

it('compares long numbers as text, and short ones by their value', () => {
  const numbers = [
    ...['1', '1.0', '1.000000000000000001', '1.000000000000000002', '1.000000000000000002'],
    ...['-0.10000000000000000001', '-0.10000000000000000002', '12345678.123456789', '12345678.123456788'],
    ...['1e400', '2E+400', '1e-400', '2e-400', '250', '2.5e2'],
  ]
  const events = numbers.map((number, n) => event(`${n}:${number}`, null, { body: `{"data":[${number}]}` }))

  expect(list(events).lines).toEqual(queued('1:1.0', '4:1.000000000000000002', '14:2.5e2'))
})

const FILE = JSON.stringify({ events: [event('a', 'é'), event('b', 'è'), event('c', 'é')], more: false })

it.for<[string, Buffer]>([
  ['UTF-8 with a BOM', Buffer.from(`\ufeff${FILE}`)],
  ['UTF-16LE with a BOM', Buffer.from(`\ufeff${FILE}\r\n`, 'utf16le')],
  ['UTF-16BE with a BOM', Buffer.from(`\ufeff${FILE}`, 'utf16le').swap16()],
])('reads a file in %s', ([, bytes]) => {
  expect(listDuplicates(bytes, PERIOD)).toMatchObject({ code: 0, lines: queued('c') })
})

it('refuses a file in Windows-1252, whose different names would look like copies', () => {
  const text = JSON.stringify({ events: [event('a', 'Müller'), event('b', 'Möller')], more: false })
  const err = expect.stringContaining('events.json has an unsupported encoding')

  expect(listDuplicates(Buffer.from(text, 'latin1'), PERIOD)).toEqual({ code: 2, lines: [], err })
})

it('refuses a file in UTF-16 without a BOM', () => {
  const err = expect.stringContaining('events.json has an unsupported encoding')
  expect(listDuplicates(Buffer.from(FILE, 'utf16le'), PERIOD)).toEqual({ code: 2, lines: [], err })
})

it('does not blame the encoding if the file ends within a character', () => {
  expect(listDuplicates(Buffer.from(FILE).subarray(0, FILE.indexOf('é') + 1), PERIOD).err).toContain('is cut off')
})

it.for([
  ['nothing', '', 'is empty'],
  ['only a BOM and a line break', '\ufeff\r\n', 'is empty'],
  ['text', '3 events match.', 'is not JSON, or is cut off'],
  ['half a list', FILE.slice(0, 200), 'is not JSON, or is cut off'],
  ['null', 'null', 'has no list of events'],
  ['other JSON', '{"more":false}', 'has no list of events'],
] as const)('names the file and the cause, and quotes no content, if it contains %s', ([, text, cause]) => {
  const err = `error: events.json ${cause}. Search again, with --data --json.\n`

  expect(listDuplicates(Buffer.from(text), PERIOD)).toEqual({ code: 2, lines: [], err })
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
  expect(list(items)).toEqual({ code: 0, lines: [], err: expect.stringMatching(/Found no copies.*--data --scan/) })
})

it('keeps equal follow-up events of one event, unless the cause is ignored', () => {
  const events = ['first', 'second'].map((id) => event(id, 'hat', { cause: 'order' }))

  expect(list(events).lines).toEqual([])
  expect(list(events, '--ignore', 'cause').lines).toEqual(queued('second'))
})

it('applies the period to follow-up events only if the cause is ignored', () => {
  const orders = ['a', 'b'].map((id) => event(id, 'order', { handlers: [] }))
  const events = [...orders, ...orders.map(({ id }) => event(`${id}-item`, 'hat', { cause: id, created: PERIOD.to }))]

  expect(list(events).lines).toEqual(queued('b-item'))
  expect(list(events, '--ignore', 'cause')).toEqual(refusal('b-item is a repeat'))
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
