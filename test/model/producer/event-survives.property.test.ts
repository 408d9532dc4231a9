import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { decodeBody, encodeBody } from '../../../src/event/codec.ts'
import { canonicalJson, jsonText } from '../../../src/event/json.ts'
import { anyText, data, event, json } from '../../support/any-event.ts'
import { proves } from '../../support/project/cases.ts'
import { runs } from '../runs.ts'

describe('an event', () => {
  it('is unchanged by a round trip through an SQS message body', proves('every-field-survives'), async () => {
    await fc.assert(
      fc.property(event, fc.uuid(), ({ data: value, ...rest }, id) => {
        const body = encodeBody({ ...rest, id, dataText: jsonText(value, 'data') })
        expect(body).toMatch(/^[\t\n\r\u0020-\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]*$/u)
        expect(decodeBody(body)).toEqual({
          ok: true,
          event: { ...rest, id, data: JSON.parse(JSON.stringify(value)) },
        })
      }),
      runs(500),
    )
  })
})

describe('jsonText', () => {
  it('writes any JSON value as JSON.stringify does', proves('json-semantics'), async () => {
    await fc.assert(
      fc.property(data, (value) => jsonText(value, 'data') === JSON.stringify(value)),
      runs(1000),
    )
  })
})

describe('canonicalJson', () => {
  it('returns the same text regardless of property order, and different text for different values', async () => {
    const reverse = (value: unknown): unknown => {
      if (Array.isArray(value)) return value.map(reverse)
      if (typeof value !== 'object' || value === null) return value
      return Object.fromEntries(
        Object.entries(value)
          .reverse()
          .map(([key, member]) => [key, reverse(member)]),
      )
    }
    await fc.assert(
      fc.property(json, (value) => canonicalJson(value) === canonicalJson(reverse(value))),
      runs(100),
    )
    await fc.assert(
      fc.property(json, (value) => canonicalJson(JSON.parse(canonicalJson(value))) === canonicalJson(value)),
      runs(100),
    )
    await fc.assert(
      fc.property(json, (value) => canonicalJson(value) !== canonicalJson([value])),
      runs(100),
    )
  })
})

describe('decodeBody', () => {
  it('never throws', async () => {
    await fc.assert(
      fc.property(
        fc.oneof(
          anyText,
          json.map((value) => JSON.stringify(value)),
        ),
        (text) => typeof decodeBody(text).ok === 'boolean',
      ),
      runs(100),
    )
    const attributes = fc.dictionary(
      fc.constantFrom('specversion', 'id', 'source', 'type', 'subject', 'sequence', 'data'),
      fc.oneof(fc.constant('1.0'), json),
    )
    await fc.assert(
      fc.property(attributes, (body) => typeof decodeBody(JSON.stringify(body)).ok === 'boolean'),
      runs(100),
    )
  })
})
