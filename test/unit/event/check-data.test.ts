import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import type { StandardSchema } from '../../../src/event/define-event.ts'
import { createOutbox, defineEvent, type NewEvent } from '../../../src/index.ts'
import { throwError } from '../../support/faults/faults.ts'

const WAYS = ['transact', 'collect'] as const

/**
 * Writes each event twice, so that a repeated warning would show. Returns the first stored payload and the logged
 * warnings.
 */
async function write(events: readonly NewEvent[], way: (typeof WAYS)[number] = 'transact') {
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const outbox = createOutbox({ tableName: 'outbox', region: 'eu-west-1', logger })
  const stored: unknown[] = []
  const send = async ({ TransactItems }: { TransactItems: unknown[] }) =>
    stored.push(JSON.parse(Object(TransactItems[0]).Put.Item.body).data)
  for (const event of [...events, ...events])
    await (way === 'collect'
      ? outbox.collect((tx) => tx.enqueue(event), { send })
      : outbox.transact({ events: [event], send }))
  return { stored: stored[0], warnings: logger.warn.mock.calls }
}

const plain = (data: unknown) => ({ source: 'shop', type: 't', data })
const typed = (schema: StandardSchema, data: unknown, type = 't') =>
  defineEvent({ type, schema }).create({ source: 'shop', data })

class Weight {
  readonly #grams = 1250
  get grams() {
    return this.#grams
  }
}

describe('a class instance in the payload', () => {
  const hidden = new WeakMap<object, number>()
  class Parcel extends Weight {
    id = 1
  }
  class Compiled {
    id = 1
    get grams() {
      return hidden.get(this)
    }
  }
  class Money {
    readonly #cents = 5
    cents() {
      return this.#cents
    }
  }

  it.each([
    ['a private field behind a getter', new Weight()],
    ['an inherited private field', new Parcel()],
    ['a private field that was compiled to a WeakMap', new Compiled()],
    ['a private field behind a method', new Money()],
  ])('causes one warning if JSON serialization loses %s', async (_, value) => {
    for (const way of WAYS)
      expect(await write([plain({ lines: [{ value }] })], way)).toEqual({
        stored: { lines: [{ value: { ...value } }] },
        warnings: [
          [
            expect.stringContaining('toJSON'),
            { type: 't', paths: ['data[…][0][…]'], classes: [value.constructor.name] },
          ],
        ],
      })
  })

  it('causes no warning if JSON serialization loses nothing', async () => {
    class Line {
      price = 2
      get total(): number {
        throw new Error(`must not be called: ${this.price}`)
      }
    }
    class Converted extends Weight {
      toJSON = () => this.grams
    }
    const data = [
      new Line(),
      new Converted(),
      new (class {})(),
      new Date(),
      new URL('a:b'),
      Object.create(null),
      Object(1),
    ]
    expect((await write([plain(data)])).warnings).toEqual([])
  })
})

describe('the warning about undeclared payload properties', () => {
  const data = {
    id: 'u-1',
    passwordHash: 'SECRET',
    cards: [{ last: 1 }, { last: 2, cvc: 'SECRET' }, { last: 3, cvc: '' }],
  }
  const user = z.object({ id: z.string(), cards: z.array(z.object({ last: z.number() })) })

  it.each<[string, StandardSchema]>([
    ['Zod', user],
    ['Zod with a transform', user.transform(({ id, cards }) => ({ userId: id, count: cards.length }))],
    ['Valibot', v.object({ id: v.string(), cards: v.array(v.object({ last: v.number() })) })],
    ['ArkType', type({ '+': 'delete', id: 'string', cards: type({ '+': 'delete', last: 'number' }).array() })],
  ])('is logged once, without the property values, for a schema that uses %s', async (_, schema) => {
    for (const way of WAYS)
      expect(await write([typed(schema, data)], way)).toEqual({
        stored: data,
        warnings: [
          [expect.stringContaining('loose schema'), { type: 't', paths: ['data.passwordHash', 'data[…][1].cvc'] }],
        ],
      })
  })

  it('is logged once per event type', async () => {
    const schema = z.record(z.string(), z.object({ id: z.number() }))
    const events = [
      typed(schema, {}),
      ...['t', 'u'].map((one) => typed(schema, { 'ann@example.org': { id: 1, pin: 1 }, bob: { id: 2, pin: 1 } }, one)),
    ]
    expect((await write(events)).warnings.map(([, fields]) => fields)).toEqual(
      ['t', 'u'].map((type) => ({ type, paths: ['data[…].pin'] })),
    )
  })

  it.each([
    ['the schema declares no properties', z.object({}), { alice: 1 }],
    ['they contain digits or punctuation', z.object({ id: z.number() }), { id: 1, cus_4711: 1, 'a."b': 1 }],
  ])('redacts property names as possible customer data if %s', async (_, schema, given) => {
    expect((await write([typed(schema, given)])).warnings).toEqual([
      [expect.any(String), { type: 't', paths: ['data[…]'] }],
    ])
  })

  const whole = { id: z.string(), passwordHash: z.string(), cards: z.unknown() }
  it.each<[string, StandardSchema]>([
    ['a Zod looseObject', z.looseObject({ id: z.string() })],
    ['a Valibot looseObject', v.looseObject({ id: v.string() })],
    ['an ArkType object', type({ id: 'string' })],
    ['a transform that renames properties', z.object(whole).transform(({ id, cards }) => ({ key: id, list: cards }))],
    ['a transform to a string', z.object(whole).transform(({ id }) => id)],
    ['a transform to a Map', z.record(z.string(), z.any()).transform((all) => new Map(Object.entries(all)))],
    [
      'a Valibot transform',
      v.pipe(
        v.looseObject({}),
        v.transform((all) => ({ all })),
      ),
    ],
    ['an ArkType morph', type({ id: 'string', passwordHash: 'string', cards: 'unknown' }).pipe((all) => ({ all }))],
  ])('is not logged if the schema is %s', async (_, schema) => {
    expect((await write([typed(schema, data)])).warnings).toEqual([])
  })

  it("needs one extra run of the schema's transform, for the first event only", async () => {
    const rename = vi.fn(({ id }) => ({ key: id }))
    await write([typed(z.object({ id: z.string() }).transform(rename), { id: 'a' })])
    expect(rename).toHaveBeenCalledTimes(3)
  })
})

describe('the error for a payload that fails its schema', () => {
  it.each<[string, StandardSchema]>([
    ['Zod', z.object({ at: z.date() })],
    ['Valibot', v.object({ at: v.date() })],
    ['ArkType', type({ at: 'Date' })],
  ])('suggests accepting a date string if the %s schema expects a Date', async (_, schema) => {
    for (const way of WAYS)
      await expect(write([typed(schema, { at: new Date() })], way)).rejects.toThrow(
        /^events\[0\]\.data\.at does not fit.* checked as JSON, in which data\.at, a Date, is text.*z\.coerce\.date/,
      )
  })

  it.each<[string, StandardSchema, unknown, RegExp]>([
    [
      'explains that JSON serialization turned a class instance into plain data',
      z.object({ a: z.instanceof(URL) }),
      new URL('a:b'),
      /data\.a, an instance of a class, is plain data/,
    ],
    [
      'suggests toJSON if JSON serialization lost a private field',
      z.object({ a: z.object({ grams: z.number() }) }),
      new Weight(),
      /data\.a, an instance.*toJSON/,
    ],
    [
      'does not blame JSON serialization for an unrelated missing property',
      z.object({ a: z.object({ at: z.string(), n: z.number() }) }),
      { at: new Date() },
      /its type\. For the reasons/,
    ],
  ])('%s', async (_, schema, a, message) => {
    await expect(write([typed(schema, { a })])).rejects.toThrow(message)
  })
})

it('an event is still written if its schema throws during the check for undeclared payload properties', async () => {
  const transform = vi.fn((): object => throwError('only once')).mockReturnValueOnce({})
  const event = typed(z.object({ id: z.number() }).transform(transform), { id: 1 })
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const outbox = createOutbox({ tableName: 'outbox', region: 'eu-west-1', logger })
  expect(await outbox.transact({ events: [event], send: async () => {} })).toMatchObject({ duplicate: false })
  expect(transform.mock.results[1]?.type).toBe('throw')
})
