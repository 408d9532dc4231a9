import type { QueryCommandInput } from '@aws-sdk/client-dynamodb'
import { NumberValue } from '@aws-sdk/lib-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import { marshalItem } from '../../../../src/aws/marshal.ts'
import { createConsumer, type HandlerOptions, on, type RateLimit } from '../../../../src/consumer/index.ts'
import { cursorText, parseCursor } from '../../../../src/handler/pages/cursor.ts'
import { defineEvent } from '../../../../src/index.ts'
import type { Claim } from '../../../../src/ledger/claim/decide-claim.ts'

const make = (options: unknown, name = 'h') => on('t', name, () => {}, options as HandlerOptions)
const refusal = (path: string) => expect.objectContaining({ code: 'INVALID_SETTING', details: { path } })
const limit = { runs: 5, perSeconds: 1 }

describe('defining a handler with on()', () => {
  it.each([
    ...[0, 3601, 1.5, '10', null].map((timeoutSeconds) => ['timeoutSeconds', { timeoutSeconds }] as const),
    ...[5, null, [5, 1]].map((rateLimit) => ['rateLimit', { rateLimit }] as const),
    ...[undefined, 0, 501, 0.5, '5', null].map(
      (runs) => ['rateLimit.runs', { rateLimit: { ...limit, runs } }] as const,
    ),
    ...[undefined, 0, 86_401, '1m'].map(
      (perSeconds) => ['rateLimit.perSeconds', { rateLimit: { ...limit, perSeconds } }] as const,
    ),
    ...['a', true, null, [undefined], [{}], ['']].map((emits) => ['emits', { emits }] as const),
    ['rateLimit.name', { rateLimit: { ...limit, name: 'a b' } }] as const,
    ['rateLimit.key', { rateLimit: { ...limit, key: 'tenant' } }] as const,
    ['rateLimit: "max"', { rateLimit: { max: 5 } }] as const,
  ])('rejects the invalid `%s` in the options %j', (path, options) => {
    expect(() => make(options)).toThrow(refusal(path))
  })

  it.each([{ timeoutSeconds: '10' }, { maxAttempts: '3' }, { rateLimit: { ...limit, runs: '5' } }])(
    'rejects the numeric string in %j with an error that names the handler',
    (options) => {
      expect(() => make(options, 'charge')).toThrow(/^on\("charge"\): \S+ must be a whole number .*, but got text/)
    },
  )

  it('accepts the maximum values of timeoutSeconds and rateLimit', () => {
    const options = { timeoutSeconds: 3600, rateLimit: { runs: 43_200_000, perSeconds: 86_400 } }
    expect(make(options)).toMatchObject(options)
  })

  it('accepts both type names and event definitions in `emits`, and removes duplicates', () => {
    const Sent = defineEvent({ type: 'sent', schema: z.object({}) })
    const declared = [[Sent, 'read', 'sent'], [], undefined].map((emits) => make({ emits }).emits)
    expect(declared).toEqual([['sent', 'read'], [], undefined])
  })

  it('passes the schema-parsed payload to the `rateLimit.key` function', async () => {
    const Sent = defineEvent({ type: 'sent', schema: z.object({ tenant: z.string().toLowerCase() }) })
    const shared: RateLimit = { ...limit, key: ({ source }) => source }
    on(Sent, 'a', (_, { cursor }) => ({ TableName: 't', ExclusiveStartKey: cursor }) satisfies QueryCommandInput, {
      rateLimit: shared,
    })
    const { rateLimit } = on(Sent, 'b', () => {}, {
      rateLimit: {
        ...limit,
        key: ({ data }) => {
          expectTypeOf(data).toEqualTypeOf<{ tenant: string }>()
          return data.tenant
        },
      },
    })
    expect(await rateLimit?.key?.({ type: 'sent', data: { tenant: 'ACME' } } as never)).toBe('acme')
  })
})

describe('createConsumer', () => {
  it('rejects handlers that configure different rates under the same rate limit name', () => {
    const handlers = [5, 6].map((runs) => make({ rateLimit: { ...limit, runs, name: 'provider' } }, `h${runs}`))
    expect(() => createConsumer({ name: 'c', handlers })).toThrow(refusal('handlers[1]'))
  })
})

describe('the `next` pagination cursor of ctx.commit', () => {
  const text = (next: unknown) => cursorText(next, {} as Claim)

  it.each([undefined, null, false, ''])('marks the last page if it is %j', (next) => {
    expect(text(next)).toBeUndefined()
  })

  it.each<[string, unknown]>([
    ['0', 0],
    ['true', true],
    ['a string', 'token'],
    ['a nested array', [[1, 'a']]],
    ['a DynamoDB key with a binary attribute', { pk: { S: 'a' }, sk: { B: new Uint8Array([0, 255]) } }],
    ['an object with a BigInt', { id: 2n ** 70n }],
    ['a string of the maximum size', 'é'.repeat(4095)],
  ])('survives serialization and parsing if it is %s', (_, next) => {
    expect(parseCursor(text(next) ?? '')).toEqual(next)
  })

  it.each(['0', '-1.5', '9007199254740993', '1e+30', '0.12345678901234567890123', '-123456789012345678901234567890.5'])(
    'preserves the DynamoDB NumberValue %s exactly',
    (N) => {
      const stored = text({ at: NumberValue.from(N) }) ?? ''
      const cursor = parseCursor(stored) as Record<string, unknown>
      expect(marshall(cursor)).toEqual({ at: { N } })
      expect(marshalItem(cursor)).toEqual({ at: { N } })
      expect(text(cursor)).toEqual(stored)
    },
  )

  it.each([
    ['causes a warning if it is a Date, which JSON turns into a string', new Date(0), ['Date', 'next']],
    [
      'causes a warning if it contains a URL object, which JSON turns into a string',
      { rows: [{ at: new URL('https://example.com') }] },
      ['URL', 'next[…][…][…]'],
    ],
    [
      'has its property names redacted in the warning about a Date',
      { 'ann@example.com': new Date(0) },
      ['Date', 'next[…]'],
    ],
    [
      'causes no warning if it contains only bytes, a NumberValue and a string',
      { bytes: Buffer.from('a'), at: NumberValue.from('1'), text: 'a' },
      [],
    ],
  ])('%s', (_, next, expected) => {
    const named: string[] = []
    cursorText(next, {} as Claim, (...both) => named.push(...both))
    expect(named).toEqual(expected)
  })

  it("is rejected if it contains an object that only resembles DynamoDB's NumberValue", () => {
    expect(() => text({ at: { toAttributeValue: () => ({}) } })).toThrow('must be JSON or a key of DynamoDB')
  })

  const circular: { self?: unknown } = {}
  circular.self = circular
  it.each<[string, unknown]>([
    ['is NaN', Number.NaN],
    ['is a Map', new Map([[1, 2]])],
    ['is a Promise', Promise.resolve(1)],
    ['is a function', () => 1],
    ['contains a Set', { at: new Set() }],
    ['contains a circular reference', circular],
    ['is too large', 'é'.repeat(4096)],
  ])('is rejected if it %s', (_, next) => {
    expect(() => text(next)).toThrow(expect.objectContaining({ code: 'INVALID_USE', details: { path: 'next' } }))
  })
})

describe('a wildcard in the type of a handler', () => {
  it.each(['order.*', '*', ['order.placed', '*.paid']].map((types) => [types]))('is refused: %j', (types) => {
    expect(() => on(types as string, 'pay', () => {})).toThrow('must not contain *')
  })

  it('differs from other signs, which real types contain', () => {
    expect(on('order#placed', 'pay', () => {}).types).toEqual(['order#placed'])
  })
})
