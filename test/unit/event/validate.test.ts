import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { validateEvent } from '../../../src/event/validate.ts'

const good = { source: 'shop', type: 'order.placed', key: 'o-1', data: null }
const ordered = { source: 'shop', type: 'order.placed', group: 'o', sequence: 1, data: null }

/**
 * Validates an event. Returns the error message, which must start with the invalid field's path, or `undefined` if the
 * event is valid.
 */
function refusal(event: unknown): string | undefined {
  try {
    validateEvent(event, 'event')
    return undefined
  } catch (error) {
    if (!isOutboxError(error, 'INVALID_EVENT')) throw error
    expect(error.message.startsWith(`${error.details.path} `)).toBe(true)
    return error.message
  }
}

describe('an event', () => {
  it('is valid with field values at the edge of the allowed ranges', () => {
    const punctuation = '!"#$%&\'()*+,-./:;<=>?@[\\]^_`{|}~'
    const names = { key: punctuation, type: 'x'.repeat(128), source: punctuation.replace('/', '') }
    expect(refusal({ ...good, ...names })).toBeUndefined()
    for (const sequence of [1, Number.MAX_SAFE_INTEGER, 'auto'])
      expect(refusal({ ...ordered, sequence, key: 'k' })).toBeUndefined()
    expect(refusal({ source: 's', type: 'Order Placed', data: null })).toBeUndefined()
    expect(validateEvent({ ...ordered, sequence: undefined }, 'e')).toMatchObject({ group: 'o', sequence: 'auto' })
  })

  const characters = (count: number) => `other text, ${count} characters long`
  it.each([
    ['source is missing', 'source', undefined, 'undefined'],
    ['source is empty', 'source', '', characters(0)],
    ['source contains a non-ASCII letter', 'source', 'é', characters(1)],
    ['source contains a non-ASCII symbol', 'source', 'a¦b', characters(3)],
    ['source is longer than 256 characters', 'source', 'x'.repeat(257), characters(257)],
    ['type is longer than 128 characters', 'type', 'x'.repeat(129), characters(129)],
    ['type contains two consecutive spaces', 'type', 'a  b', characters(4)],
    ['type ends with a space', 'type', 'a ', characters(2)],
    ['type is an array', 'type', ['t'], 'an array'],
    ['type is a Date', 'type', new Date(0), 'a date'],
    ['key is empty', 'key', '', '0 bytes'],
    ['key is longer than 512 bytes', 'key', 'é'.repeat(257), '514 bytes'],
    ['key is null', 'key', null, 'null'],
    ['key is a number', 'key', 7, 'number'],
    ['group is an object', 'group', {}, 'an object'],
  ])('is rejected if its %s', (_, name, value, got) => {
    const source = '1–256 ASCII letters, digits, spaces and punctuation marks'
    const type = '1–128 characters, with single spaces between words'
    const allowed = `must be ${{ source, type }[name] ?? 'text of 1–512 bytes in UTF-8'}`
    const event = { ...(name === 'group' ? ordered : good), [name]: value }
    expect(refusal(event)).toBe(`event.${name} ${allowed}; got ${got}.`)
  })

  it.each([
    ['a line break', 'a\n'],
    ['an ANSI escape sequence', '\u001b[2J'],
    ['a lone surrogate', '\ud800'],
    ['a Unicode noncharacter', '\ufffe'],
  ])('is rejected if its key contains %s', (_, key) => {
    expect(refusal({ ...good, key })).toContain('event.key must not contain line breaks')
  })

  it('is rejected if it has a sequence number but no group', () => {
    expect(refusal({ ...good, sequence: 1 })).toBe('event.sequence needs a group: it is the number in that group.')
  })

  it.each([0, 1.5, 2 ** 53, '1'])('is rejected if it has the invalid sequence number %j', (sequence) => {
    expect(refusal({ ...ordered, sequence })).toBe(
      'event.sequence must be "auto" or a whole number from 1 to 9007199254740991.',
    )
  })

  it('is rejected if it is not an object, or has unknown properties', () => {
    expect(refusal(null)).toBe('event must be an event; got null.')
    expect(refusal('shop')).toBe('event must be an event; got string.')
    expect(refusal({ ...good, header: {} })).toBe(
      'event has the unknown member header; allowed are source, type, data, key, group, sequence, headers, time, deliverAt, timer.',
    )
  })

  it('does not leak an invalid key or property name into the error message', () => {
    for (const odd of [{ key: 'secret\nkey' }, { 'secret key': 1 }, { headers: { 'secret key': '1' } }])
      expect(refusal({ ...good, ...odd })).toEqual(expect.not.stringContaining('secret'))
  })
})

describe('event headers', () => {
  it('are omitted if their value is undefined', () => {
    const name = 'x'.repeat(20)
    expect(validateEvent({ ...good, headers: { [name]: 'é', a: undefined } }, 'e').headers).toEqual({ [name]: 'é' })
    expect(validateEvent(good, 'e')).toEqual({ ...good, headers: {} })
  })

  it.each([
    ['an array', ['x'], 'an array'],
    ['a Map', new Map([['a', 'x']]), 'an object'],
    ['null', null, 'null'],
    ['a string', 'x', 'string'],
  ])('are rejected if they are %s instead of a plain object', (_, headers, got) => {
    expect(refusal({ ...good, headers })).toBe(`event.headers must be a plain object with text values; got ${got}.`)
  })

  it.each(['Tenant', '', '-a', 'a-', 'x'.repeat(21)])('may not use the malformed name %j', (name) => {
    expect(refusal({ ...good, headers: { [name]: 'x' } })).toBe(
      'event.headers[0] must have a name of 1–20 lower-case letters and digits.',
    )
  })

  const CLOUD_EVENTS = 'specversion id source type subject time datacontenttype dataschema data'.split(' ')
  it.each([...CLOUD_EVENTS, 'sequence', 'partitionkey'])(
    'may not use the reserved CloudEvents attribute name %s',
    (name) => {
      expect(refusal({ ...good, headers: { a: 'x', [name]: 'x' } })).toBe(
        `event.headers[1] must not be named "${name}", because the event already has this attribute.`,
      )
    },
  )

  it.each<[string, unknown]>([
    ['is a number', 1],
    ['contains a line break', 'a\n'],
    ['contains a lone surrogate', '\ud800'],
    ['contains a Unicode noncharacter', '\ufffe'],
  ])('are rejected if a value %s', (_, tenant) => {
    const got = typeof tenant === 'string' ? 'text that has some' : 'number'
    expect(refusal({ ...good, headers: { tenant } })).toBe(
      `event.headers[0] (tenant) must be text without control characters, lone surrogates or noncharacters; got ${got}.`,
    )
  })
})

describe('an event timestamp', () => {
  it.each(['2026-01-31T12:00:00Z', '2024-02-29T00:00:00.1Z', '2026-12-31T23:59:59.123456789-11:30'])(
    'in RFC 3339 format, such as %s, is left unchanged',
    (time) => {
      expect(validateEvent({ ...good, time }, 'e').time).toBe(time)
    },
  )

  it.each([
    '2027-03-01T09:00Z',
    '2027-03-01 09:00:00Z',
    '2027-03-01t09:00:00z',
    '2027-03-01T10:00:00+0100',
    '2027-03-01 10:00:00.000000+01',
    '2027-03-01 04:00:00 -0500',
    '2027-03-01 09:00:00 UTC\n',
    '2027-03-01T10:00+01:00[Europe/Berlin]',
    'Mon, 01 Mar 2027 09:00:00 GMT',
    1_803_891_600_000,
    '1803891600000',
  ])('written as %j is converted to RFC 3339', (time) => {
    const read = '2027-03-01T09:00:00.000Z'
    expect(validateEvent({ ...good, time, deliverAt: time }, 'e')).toMatchObject({ time: read, deliverAt: read })
  })

  it.each(['2027-03-01T09:00:00', '2027-03-01 09:00', '2027-03-01'])(
    'without a time zone, such as %s, is rejected',
    (deliverAt) => {
      expect(refusal({ ...good, deliverAt })).toContain('event.deliverAt has no time zone')
    },
  )

  it.each([0, 60_000, 1_803_891_600, 1_803_891_600_000_000, Number.NaN])(
    'of %d is rejected as implausible for epoch milliseconds',
    (deliverAt) => {
      expect(refusal({ ...good, deliverAt })).toContain('must be milliseconds since 1970')
    },
  )

  it('given as a Date is converted to RFC 3339', () => {
    expect(validateEvent({ ...good, time: new Date(0) }, 'e').time).toBe('1970-01-01T00:00:00.000Z')
  })

  it.each([
    ['an invalid Date', new Date('x'), 'an invalid date'],
    ['the word "yesterday"', 'yesterday', 'text of 9 characters that is not a valid time'],
    ['a Date in the year 275760', new Date(8.64e15), 'a date'],
  ])('is rejected if it is %s', (_, time, got) => {
    expect(refusal({ ...good, time })).toBe(
      `event.time must be a Date, a Temporal.Instant or ZonedDateTime, milliseconds since 1970, or text such as 2026-01-31T12:00Z; got ${got}.`,
    )
  })

  it.each([
    '2026-01-31T12:00:00',
    '2026-02-30T12:00:00Z',
    '2025-02-29T12:00:00Z',
    '2026-13-01T12:00:00Z',
    '2026-01-31T25:00:00Z',
    '+02026-01-31T12:00:00Z',
    '2026-1-31T12:00:00Z',
    '2026-01-1T12:00:00Z',
    '2026-01-31T12:00:00.Z',
    '2026-01-31T12:00:00+2:00',
  ])('written as %j is rejected as malformed', (time) => {
    expect(refusal({ ...good, time })).toContain('event.time')
  })
})
