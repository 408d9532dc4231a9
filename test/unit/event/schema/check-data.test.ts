import { randomUUID } from 'node:crypto'
import { gunzipSync } from 'node:zlib'
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import type { StandardSchema } from '../../../../src/event/define-event.ts'
import { createOutbox, defineEvent, type NewEvent } from '../../../../src/index.ts'
import { throwError } from '../../../support/faults/faults.ts'

const WAYS = ['transact', 'collect'] as const

/**
 * Writes each event twice, so that a repeated warning would show. Returns the first stored payload and the logged
 * warnings.
 */
async function write(events: readonly NewEvent[], way: (typeof WAYS)[number] = 'transact') {
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const outbox = createOutbox({ tableName: 'outbox', region: 'eu-west-1', logger })
  const stored: unknown[] = []
  const send = async ({ TransactItems }: { TransactItems: unknown[] }) => {
    const { body } = Object(TransactItems[0]).Put.Item
    stored.push(JSON.parse(typeof body === 'string' ? body : gunzipSync(body).toString()).data)
  }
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

class Parcel extends Weight {
  id = 1
}

describe('a class instance in the payload', () => {
  const hidden = new WeakMap<object, number>()
  class Compiled {
    id = 1
    get grams() {
      return hidden.get(this)
    }
  }
  const privateGet = (owner: object, field: WeakMap<object, number>) => field.get(owner) ?? throwError('no such field')
  class Transpiled {
    id = 1
    constructor() {
      hidden.set(this, 1250)
    }
    get grams() {
      return privateGet(this, hidden)
    }
  }
  class Money {
    readonly #cents = 5
    cents() {
      return this.#cents
    }
  }

  class Token {
    readonly #text = 'SECRET'
    static textOf = (token: Token): string => token.#text
  }

  it.each([
    ['behind a getter', new Weight()],
    ['behind a method', new Money()],
    ['that it inherits', new (class extends Weight {})()],
    ['that only its class reads', new Token()],
    ['beside an optional field that is not set', Object.assign(new Weight(), { note: undefined })],
  ])('is rejected if it has only private fields %s', async (_, value) => {
    for (const way of WAYS) {
      const refusal = { code: 'INVALID_EVENT', message: expect.stringMatching(/only private fields.*toJSON/) }
      await expect(write([plain(value)], way)).rejects.toMatchObject({
        ...refusal,
        details: { path: 'events[0].data' },
      })
      await expect(write([plain({ lines: [value] })], way)).rejects.toMatchObject(refusal)
    }
  })

  class Invoice {
    readonly id = 1
    readonly #cents = 5
    #sum(): number {
      return this.#cents
    }
    get total(): number {
      return this.#sum()
    }
  }

  it.each([
    ['an inherited private field', new Parcel()],
    ['a private field behind a private method', new Invoice()],
    ['a private field that was compiled to a WeakMap', new Compiled()],
    ["a private field behind a transpiler's helper", new Transpiled()],
  ])('is rejected if it has public fields, and a getter for %s', async (_, value) => {
    for (const way of WAYS)
      await expect(write([plain({ lines: [{ value }] })], way)).rejects.toMatchObject({
        code: 'INVALID_EVENT',
        message: expect.stringMatching(/a getter for a private field.*toJSON/),
        details: { path: 'events[0].data.lines[0].value' },
      })
  })

  it('is stored if JSON serialization loses nothing', async () => {
    const rate = 0.2
    const tax = ({ price }: { price: number }, factor: number) => price * factor
    class Line {
      price = 2
      get tax(): number {
        return tax(this, rate)
      }
      static readonly #discount = 1
      #gross(): number {
        return this.price * 1.2
      }
      get due(): number {
        return this.#gross() - Line.#discount
      }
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
    expect(await write([plain(data)])).toEqual({ stored: JSON.parse(JSON.stringify(data)), warnings: [] })
  })
})

describe('a property that the schema strips', () => {
  const data = {
    id: 'u-1',
    passwordHash: 'SECRET',
    cards: [{ last: 1 }, { last: 2, cvc: 'SECRET' }, { last: 3, cvc: '' }],
  }
  const declared = { id: 'u-1', cards: [{ last: 1 }, { last: 2 }, { last: 3 }] }
  const user = z.object({ id: z.string(), cards: z.array(z.object({ last: z.number() })) })

  it.each<[string, StandardSchema]>([
    ['Zod', user],
    ['a transform that unsets it', user.transform((all) => ({ ...all, passwordHash: undefined }))],
    ['a `preprocess` that reads everything', z.preprocess((all) => structuredClone(all), user)],
    ['a transform that renames', user.transform(({ id, cards }) => ({ userId: id, list: cards }))],
    ['a transform that adds a token', user.transform((all) => ({ ...all, token: 'SECRET' }))],
    ['an async refinement', user.refine(async () => true)],
    ['Valibot', v.object({ id: v.string(), cards: v.array(v.object({ last: v.number() })) })],
    ['ArkType', type({ '+': 'delete', id: 'string', cards: type({ '+': 'delete', last: 'number' }).array() })],
  ])('is not stored, for a schema that uses %s', async (_, schema) => {
    for (const way of WAYS) expect(await write([typed(schema, data)], way)).toEqual({ stored: declared, warnings: [] })
  })

  it.each<[string, StandardSchema]>([
    ['a transform that overwrites it', user.transform((all) => ({ ...all, passwordHash: '***' }))],
    ['a transform that sets it to null', user.transform((all) => ({ ...all, passwordHash: null }))],
    [
      'a Valibot transform that overwrites it',
      v.pipe(
        v.object({ id: v.string(), cards: v.array(v.object({ last: v.number() })) }),
        v.transform((all) => ({ ...all, passwordHash: '***' })),
      ),
    ],
  ])('is refused, for a schema that uses %s', async (_, schema) => {
    for (const way of WAYS) {
      const error = await write([typed(schema, data)], way).catch((thrown) => thrown)
      expect(error).toMatchObject({ code: 'INVALID_EVENT', details: { path: 'events[0].data' } })
      expect(error.message).toMatch(/ignores or replaces data\.passwordHash, .*Leave it out/)
      expect(error.message).not.toContain('SECRET')
      expect(await write([typed(schema, declared)], way)).toEqual({ stored: declared, warnings: [] })
    }
  })

  it('is refused in a list that a transform turns into text', async () => {
    const schema = user.transform((all) => JSON.stringify(all))
    await expect(write([typed(schema, data)])).rejects.toThrow('ignores or replaces data[…][…].cvc, ')
    expect((await write([typed(schema, { ...declared, passwordHash: 'SECRET' })])).stored).toEqual(declared)
  })

  it('is refused in one item of an array, although another item needs it', async () => {
    const card = z.object({ kind: z.literal('card'), pin: z.string() }).transform(({ pin }) => ({ code: pin }))
    const schema = z.array(z.union([card, z.object({ kind: z.literal('cash') })]))
    const needed = { kind: 'card', pin: '1' }
    await expect(write([typed(schema, [needed, { kind: 'cash', pin: 'SECRET' }])])).rejects.toThrow('data[…].pin, ')
    const { stored } = await write([typed(schema, [needed, { kind: 'cash' }])])
    expect(stored).toEqual([needed, { kind: 'cash' }])
  })

  it('is not stored if a transform gives its name to another property', async () => {
    const line = z
      .object({ user_id: z.string(), at: z.coerce.date() })
      .transform(({ user_id, at }) => ({ id: user_id, at }))
    const needed = { user_id: 'u-1', at: '2027-01-15' }
    const schema = z.object({ lines: z.array(line) })
    await expect(write([typed(schema, { lines: [{ ...needed, id: 'SECRET' }] })])).rejects.toThrow(
      'ignores or replaces',
    )
    for (const given of [needed, { ...needed, id: { pin: 'SECRET' } }])
      expect((await write([typed(schema, { lines: [given] })])).stored).toEqual({ lines: [needed] })
  })

  it('is refused if a `preprocess` has copied it, and gives its name to another property', async () => {
    const rename = ({ user_id, ...rest }: Record<string, unknown>) => ({ ...rest, id: user_id })
    const schema = z.preprocess(rename, z.object({ id: z.string() }))
    await expect(write([typed(schema, { user_id: 'u-1', id: 'SECRET' })])).rejects.toThrow('replaces data.id, ')
    expect((await write([typed(schema, { user_id: 'u-1' })])).stored).toEqual({ user_id: 'u-1' })
  })

  it('is refused if it is the only one, and a transform overwrites it', async () => {
    const mask = (all: { id: string }) => ({ ...all, pin: '****' })
    for (const schema of [
      z.object({ id: z.string() }).transform(mask),
      v.pipe(v.object({ id: v.string() }), v.transform(mask)),
      type({ '+': 'delete', id: 'string' }).pipe(mask),
    ])
      await expect(write([typed(schema, { id: 'a', pin: 'SECRET' })])).rejects.toThrow('replaces data.pin, ')
  })

  it('is not stored if its name is `__proto__`', async () => {
    const given = JSON.parse('{ "id": "a", "__proto__": { "pin": "SECRET" } }')
    const { stored } = await write([typed(z.object({ id: z.string() }), given)])
    expect(JSON.stringify(stored)).toBe('{"id":"a"}')
  })

  const whole = { id: z.string(), passwordHash: z.string(), cards: z.unknown() }
  it.each<[string, StandardSchema]>([
    ['a Zod looseObject', z.looseObject({ id: z.string() })],
    ['a Valibot looseObject', v.looseObject({ id: v.string() })],
    ['an ArkType object', type({ id: 'string' })],
    ['a transform that renames properties', z.object(whole).transform(({ id, cards }) => ({ key: id, list: cards }))],
    ['a transform to a Map', z.record(z.string(), z.any()).transform((all) => new Map(Object.entries(all)))],
    [
      'a Valibot transform',
      v.pipe(
        v.looseObject({}),
        v.transform((all) => ({ all })),
      ),
    ],
    ['an ArkType morph', type({ id: 'string', passwordHash: 'string', cards: 'unknown' }).pipe((all) => ({ all }))],
  ])('is stored if the schema declares or allows it, as %s does', async (_, schema) => {
    expect(await write([typed(schema, data)])).toEqual({ stored: data, warnings: [] })
  })

  describe.each<[string, (all: object) => unknown]>([
    ['has a function', (all) => ({ ...all, print: () => all })],
    ['is an instance with a private field', (all) => Object.assign(new Parcel(), all)],
  ])("if the schema's output %s,", (_, transform) => {
    const schema = user.transform(transform)

    it('makes the write fail with its path', async () => {
      const error = await write([typed(schema, data)]).catch((thrown) => thrown)
      expect(error).toMatchObject({ code: 'INVALID_EVENT', details: { path: 'events[0].data' } })
      expect(error.message).toContain('ignores or replaces data.passwordHash, data[…][…].cvc, ')
    })

    it('a property that a `preprocess` renames, or that the schema allows, is stored', async () => {
      const rename = ({ user_id, ...rest }: Record<string, unknown>) => ({ ...rest, id: user_id })
      const given = { user_id: 'u-1' }
      for (const object of [z.preprocess(rename, z.object({ id: z.string().optional() })), z.looseObject({})])
        expect((await write([typed(object.transform(transform), given)])).stored).toEqual(given)
    })

    it('a property that a `preprocess` converts is stored', async () => {
      const convert = ({ cents }: { cents?: unknown }) => ({ amount: Number(cents) / 100 || 0 })
      const converting = z.preprocess(convert, z.object({ amount: z.number() })).transform(transform)
      expect((await write([typed(converting, { cents: 150 })])).stored).toEqual({ cents: 150 })
    })

    it('data without it is stored as it was given', async () => {
      expect((await write([typed(schema, declared)])).stored).toEqual(declared)
    })
  })

  it('is not named in the error if its name may be customer data', async () => {
    const schema = z.looseObject({ id: z.number() }).transform(({ id }) => [id])
    await expect(write([typed(schema, { id: 1, cus_4711: 1, 'a."b': 1 })])).rejects.toThrow(
      'ignores or replaces data[…], ',
    )
  })
})

describe("a schema's default", () => {
  const id = z.string().default(() => randomUUID())
  const generated = expect.stringMatching(/^[0-9a-f-]{36}$/)

  it.each<[string, StandardSchema]>([
    ['Zod', z.object({ id })],
    ['Valibot', v.object({ id: v.optional(v.string(), () => randomUUID()) })],
    ['ArkType', type({ id: ['string', '=', () => randomUUID()] })],
    ['a strict schema whose transform adds a property', z.strictObject({ id }).transform((all) => ({ ...all, n: 1 }))],
    [
      'a schema that also converts another default',
      z.object({
        id,
        tags: z
          .string()
          .prefault('a,b')
          .transform((text) => text.split(',')),
      }),
    ],
  ])('is stored, with %s', async (_, schema) => {
    for (const way of WAYS) expect((await write([typed(schema, {})], way)).stored).toEqual({ id: generated })
  })

  it('is stored if Zod coerces the property, so that no value is invalid', async () => {
    const schema = z.object({ isGift: z.coerce.boolean().default(false), note: z.coerce.string().default('') })
    expect((await write([typed(schema, { pin: 'SECRET' })])).stored).toEqual({ isGift: false, note: '' })
  })

  it('is not stored if a transform puts a secret in its place', async () => {
    const fill = (all: object) => ({ ...all, token: 'SECRET' })
    for (const schema of [
      z.object({ token: z.string().default('') }).transform(fill),
      v.pipe(v.object({ token: v.optional(v.string()) }), v.transform(fill)),
    ])
      expect((await write([typed(schema, {})])).stored).toEqual({})
  })

  it('is stored as text if it is the current time', async () => {
    const schema = z.object({ at: z.coerce.date().default(() => new Date()) })
    expect((await write([typed(schema, {})])).stored).toEqual({ at: expect.stringMatching(/^\d{4}-.*Z$/) })
  })

  it('does not replace a given value, even one that equals it or that the schema converts', async () => {
    const schema = z.object({ n: z.number().default(1), at: z.coerce.date() }).transform(({ n, at }) => ({ m: n, at }))
    const given = { n: 1, at: '2027-01-15' }
    expect((await write([typed(schema, given)])).stored).toEqual(given)
  })

  it('is stored beside a large record whose values the schema changes', async () => {
    const names = Object.fromEntries(Array.from({ length: 800 }, (_, n) => [`n${n}`, ' a']))
    const schema = z.object({ id, names: z.record(z.string(), z.string().trim()) })
    expect((await write([typed(schema, { names, pin: 'SECRET' })])).stored).toEqual({ id: generated, names })
  })

  it('does not replace an invalid value, although it is its fallback', async () => {
    const schema = v.object({ n: v.fallback(v.number(), 0) })
    for (const n of ['12', 0, 12]) expect((await write([typed(schema, { n })])).stored).toEqual({ n })
  })

  it('does not cost a given 0 or empty text its place, if the schema coerces and renames it', async () => {
    const schema = z.object({ n: z.coerce.number().default(0), text: z.coerce.string().default('') })
    const given = { n: 0, text: '' }
    expect((await write([typed(schema.transform(Object.values), given)])).stored).toEqual(given)
  })
})

describe('an optional property that a transform fills in', () => {
  type Fill = (all: { n: number; token?: string | undefined }) => object
  const LIBRARIES = {
    Zod: (fill: Fill) => z.object({ n: z.number().default(1), token: z.string().optional() }).transform(fill),
    ArkType: (fill: Fill) => type({ n: 'number = 1', 'token?': 'string' }).pipe(fill),
  }
  const storedBy = async (schema: StandardSchema, data: unknown = {}) => (await write([typed(schema, data)])).stored

  it.each(Object.entries(LIBRARIES))('is not stored if the transform always overwrites it, with %s', async (_, of) => {
    expect(await storedBy(of((all) => ({ ...all, token: 'SECRET' })))).toEqual({ n: 1 })
  })

  it.each(['Zod', 'ArkType'] as const)('is not stored if %s declares it without a default', async (library) => {
    const schema = LIBRARIES[library]((all) => ({ ...all, token: all.token ?? 'SECRET' }))
    expect(await storedBy(schema)).toEqual({ n: 1 })
    expect(await storedBy(schema, { token: 'given' })).toEqual({ n: 1, token: 'given' })
  })

  it.each<[string, z.ZodType, unknown]>([
    ['a number', z.number(), 4711],
    ['an array', z.array(z.string()), ['SECRET']],
    ['an object', z.object({ isLive: z.boolean(), key: z.string() }), { isLive: true, key: 'SECRET' }],
  ])('is not stored if it is %s', async (_, field, token) => {
    expect(await storedBy(z.object({ token: field.optional() }).transform(() => ({ token })))).toEqual({})
  })

  it('is not stored in an array, a union or a named definition, or beside a date', async () => {
    const card = z
      .object({ at: z.coerce.date(), token: z.string().optional() })
      .meta({ id: 'card' })
      .transform((all) => ({ ...all, token: all.token ?? 'SECRET' }))
    const given = { cards: [{ at: '2027-01-15' }, 'cash'] }
    expect(await storedBy(z.object({ cards: z.array(z.union([card, z.string()])) }), given)).toEqual(given)
  })

  it.each<[string, () => unknown]>([
    ['generated', randomUUID],
    ['the time as text', () => new Date().toISOString()],
    ['the time in seconds', () => Math.floor(Date.now() / 1000)],
  ])('is stored if it is %s, so that each handler gets the same value', async (_, next) => {
    const field = z.union([z.string(), z.number()]).optional()
    const schema = z.object({ at: field }).transform(({ at }) => ({ at: at ?? next() }))
    expect(await storedBy(schema)).toEqual({ at: expect.anything() })
  })

  it('is told from a default in a pipe, or on a transform', async () => {
    const currency = z.string().default('EUR')
    const upper = z.string().transform((text) => text.toUpperCase())
    for (const schema of [
      z.object({ currency: z.string().optional().pipe(currency) }),
      z.object({ currency: upper.default('EUR') }).transform((all) => all),
    ])
      expect(await storedBy(schema)).toEqual({ currency: 'EUR' })
  })

  it('does not cost a constant default its place', async () => {
    const upper = z.string().transform((text) => text.toUpperCase())
    const constants = { currency: 'EUR', kind: 'card', tags: [], limits: { day: 5 } }
    const zod = z.object({
      currency: upper.default('EUR'),
      kind: z.enum(['card', 'cash']).default('card'),
      tags: z.array(z.string()).default([]),
      limits: z.object({ day: z.number().default(5) }).prefault({}),
    })
    const valibot = v.object({
      currency: v.optional(v.string(), 'EUR'),
      kind: v.optional(v.picklist(['card', 'cash']), 'card'),
      tags: v.optional(v.array(v.string()), []),
      limits: v.optional(v.object({ day: v.number() }), { day: 5 }),
    })
    const arkType = type({
      currency: ['string', '=', () => 'EUR'],
      kind: "'card' | 'cash' = 'card'",
      tags: ['string[]', '=', () => []],
      limits: [{ day: 'number' }, '=', () => ({ day: 5 })],
    })
    for (const schema of [zod, valibot, arkType]) expect(await storedBy(schema)).toEqual(constants)
  })
})

it('a schema that throws makes the write fail with an error that names the event, and does not quote the data', async () => {
  const schema = z.object({ json: z.string().transform((text): unknown => JSON.parse(text)) })
  expect((await write([typed(schema, { json: '1' })])).stored).toEqual({ json: '1' })

  const error = await write([typed(schema, { json: 'SECRET' })]).catch((thrown) => thrown)
  expect(error).toMatchObject({ code: 'INVALID_EVENT', details: { path: 'events[0].data' } })
  expect(error.cause).toBeInstanceOf(SyntaxError)
  expect(error.message).not.toContain('SECRET')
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
      'suggests toJSON for a private field',
      z.object({ a: z.object({ grams: z.number() }) }),
      new Parcel(),
      /data\.a is an instance.*toJSON/,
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

it('an event is refused if its schema throws in a later run, as it would for a handler', async () => {
  const transform = vi.fn((): object => throwError('only once')).mockReturnValueOnce({})
  const event = typed(z.object({ id: z.number() }).transform(transform), { id: 1 })
  await expect(write([event])).rejects.toThrow('a handler would get another value for data.')
})
