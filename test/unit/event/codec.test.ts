import { CloudEvent, HTTP } from 'cloudevents'
import { describe, expect, it } from 'vitest'
import { decodeBody, decodeSource, encodeBody, encodeSource } from '../../../src/event/codec.ts'
import { proves } from '../../support/project/cases.ts'

const parts = {
  id: '0b3f6c1e-5f0a-4d0e-9c55-3c1f1d0c7a11',
  source: 'shop',
  key: 'order-7:placed',
  group: 'order-7',
  sequence: 42,
  type: 'order.placed',
  time: '2026-01-31T12:00:00.000Z',
  dataText: '{"total":1}',
  headers: { tenant: 'a', traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01' },
}

/** All printable ASCII characters except the space and `/`, for building source names. */
const PUNCTUATION = Array.from({ length: 94 }, (_, n) => String.fromCharCode(33 + n)).filter((c) => c !== '/')

describe('encodeBody', () => {
  it("returns an event that passes the CloudEvents SDK's validation", () => {
    const event = HTTP.toEvent({ headers: { 'content-type': 'application/cloudevents+json' }, body: encodeBody(parts) })
    if (Array.isArray(event) || !(event instanceof CloudEvent)) throw new Error('one event expected')
    expect(event.validate()).toBe(true)
    expect(event.toJSON()).toMatchObject({
      specversion: '1.0',
      id: parts.id,
      source: 'shop',
      type: 'order.placed',
      subject: 'order-7:placed',
      time: '2026-01-31T12:00:00.000Z',
      datacontenttype: 'application/json',
      sequence: '0000000000000042',
      partitionkey: 'order-7',
      tenant: 'a',
      traceparent: parts.headers.traceparent,
      data: { total: 1 },
    })
  })

  it.each(['null', '{}', '""', '0', 'false', '[]', '[null]'])(
    'returns a valid CloudEvent for the payload %s',
    proves('empty-payload'),
    (dataText) => {
      const body = encodeBody({ ...parts, dataText })
      const event = HTTP.toEvent({ headers: { 'content-type': 'application/cloudevents+json' }, body })
      expect(event).toMatchObject({ specversion: '1.0', type: 'order.placed' })
      expect(decodeBody(body)).toMatchObject({ ok: true, event: { data: JSON.parse(dataText) } })
    },
  )

  it('encodes any source as a URI reference that the CloudEvents SDK accepts', () => {
    const odd = ['1:2', '1a:b', 'urn:x', '#a#b', '%41', 'a%zz']
    for (const source of [...PUNCTUATION, ...PUNCTUATION.map((c) => `a${c}b:${c}`), ...odd]) {
      const body = encodeBody({ ...parts, source })
      expect(() => new CloudEvent(JSON.parse(body)).validate()).not.toThrow()
      expect(decodeBody(body)).toMatchObject({ ok: true, event: { source } })
    }
  })

  it('outputs only characters that SQS accepts', proves('odd-characters'), () => {
    const data = `${Array.from({ length: 0x10000 }, (_, code) => String.fromCharCode(code)).join('')}😀\u{10FFFF}\u{1FFFE}`
    const body = encodeBody({ ...parts, dataText: JSON.stringify({ [data]: data }) })
    expect(body).toMatch(/^[\t\n\r\u0020-\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]*$/u)
    expect(decodeBody(body)).toMatchObject({ ok: true, event: { data: { [data]: data } } })
  })

  it('encodes special characters in the source reversibly', () => {
    const sources = PUNCTUATION.flatMap((c) => [c, `a${c}`, `${c}:`, `a:${c}`, `%${c}`, `%2${c}`])
    expect(sources.map((source) => decodeSource(encodeSource(source)))).toEqual(sources)
  })
})

describe('decodeBody', () => {
  const LACKS = 'the event has no id, source or type'
  it.each([
    ['', 'the body is not JSON'],
    ['x', 'the body is not JSON'],
    ['1', 'the body is not a JSON object'],
    ['null', 'the body is not a JSON object'],
    ['[]', 'the body is not a JSON object'],
    ['"a"', 'the body is not a JSON object'],
    ['{}', 'the body is not a CloudEvents 1.0 event'],
    ['{"specversion":"0.3"}', 'the body is not a CloudEvents 1.0 event'],
    ['{"specversion":"1.0","id":"1"}', LACKS],
    ['{"specversion":"1.0","source":"s","type":"t"}', LACKS],
    ['{"specversion":"1.0","id":"1","type":"t"}', LACKS],
    ['{"specversion":"1.0","id":"1","source":"s"}', LACKS],
    ['{"specversion":"1.0","id":"","source":"s","type":"t"}', LACKS],
    ['{"specversion":"1.0","id":1,"source":"s","type":"t"}', LACKS],
  ])('rejects %j with a reason', proves('undecodable-row'), (text, reason) => {
    expect(decodeBody(text)).toEqual({ ok: false, reason })
  })

  it('restores the event that encodeBody serialized', () => {
    const { dataText, ...event } = parts
    expect(decodeBody(encodeBody(parts))).toEqual({ ok: true, event: { ...event, data: JSON.parse(dataText) } })
    const { key: _, group: __, sequence: ___, ...plain } = parts
    expect(JSON.parse(encodeBody(plain))).not.toHaveProperty('subject')
    expect(decodeBody(encodeBody(plain))).toMatchObject({
      ok: true,
      event: expect.not.objectContaining({ key: 'order-7:placed' }),
    })
  })

  it("maps a third-party CloudEvent's subject to the key, and its extensions to headers", () => {
    const least = { specversion: '1.0', id: '1', source: '/a%20b', type: 't' }
    const event = { id: '1', source: '/a%20b', type: 't', time: '', data: null, headers: {} }
    expect(decodeBody(JSON.stringify(least))).toEqual({ ok: true, event })
    const standard = { datacontenttype: 'text/plain', dataschema: 'https://example.org/s', data_base64: 'eA==' }
    const given = { subject: 'k', time: 'then', data: [1] }
    const extensions = { word: 'a', count: 1, good: true, partitionkey: 'p', sequence: 'x' }
    const body = { ...least, ...standard, ...given, ...extensions, odd: {}, none: null }
    const headers = { ...extensions, count: '1', good: 'true' }
    expect(decodeBody(JSON.stringify(body))).toEqual({
      ok: true,
      event: { ...event, key: 'k', time: 'then', data: [1], headers },
    })
  })
})
