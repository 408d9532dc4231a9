import { createHash, randomUUID } from 'node:crypto'
import { type } from 'arktype'
import * as Schema from 'effect/Schema'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import type { StandardSchema } from '../../../../src/event/define-event.ts'
import { storedEvent, storedOrRefused } from '../../../support/setups/stored-event.ts'

type Properties = Record<string, unknown>

const ignores = (path: string) => expect.stringContaining(`its schema ignores or replaces ${path}, which`)
const differsIn = (path: string) => expect.stringContaining(`a handler would get another value for ${path}.`)

describe('an added property is no default', () => {
  it('if the schema does not check it', async () => {
    const schema = z.looseObject({ id: z.number() }).transform((data) => ({ token: 'SECRET', ...data }))
    expect(await storedOrRefused(schema, { id: 1 })).toEqual({ id: 1 })
  })

  it('if the schema would change it again', async () => {
    const inCents = z.number().transform((euros) => euros * 100)
    expect(await storedOrRefused(z.object({ fee: inCents.prefault(2) }), {})).toEqual({})
  })
})

describe('a schema that filters or sorts a list', () => {
  const zodLine = z.object({
    sku: z.string(),
    quantity: z.number(),
    gift: z.boolean().optional(),
    card: z.string().optional(),
  })
  const valibotLine = v.object({
    sku: v.string(),
    quantity: v.number(),
    gift: v.optional(v.boolean()),
    card: v.optional(v.string()),
  })
  const arkLine = type({ '+': 'delete', sku: 'string', quantity: 'number', 'gift?': 'boolean', 'card?': 'string' })
  type Change = (lines: { sku: string; quantity: number }[]) => unknown
  const lines = [
    { sku: 'tea', quantity: 0 },
    { sku: 'jam', quantity: 1, gift: true, card: 'For Ada' },
  ]

  describe.each<[string, (change: Change) => StandardSchema]>([
    ['Zod', (change) => z.array(zodLine).transform(change)],
    [
      'Valibot',
      (change) =>
        v.pipe(
          v.array(valibotLine),
          v.transform((all) => change(all)),
        ),
    ],
    ['ArkType', (change) => arkLine.array().pipe(change)],
  ])('with %s', (_, listOf) => {
    it.each<[string, Change]>([
      ['a filter', (all) => all.filter(({ quantity }) => quantity > 0)],
      ['a sort', (all) => all.toSorted((a, b) => b.quantity - a.quantity)],
      ['the last item only', (all) => all.slice(-1)],
      ['no change', (all) => all],
    ])("stores no item's value in another item, after %s", async (_, change) => {
      expect(await storedOrRefused(listOf(change), lines)).toEqual(lines)
    })

    it('refuses an extra property only if the filter has removed an item', async () => {
      const schema = listOf((all) => all.filter(({ quantity }) => quantity > 0))
      const [tea, jam] = lines
      expect(await storedOrRefused(schema, [tea, { ...jam, cost: 1 }])).toEqual(ignores('data[…].cost'))
      expect(await storedOrRefused(schema, [{ ...jam, cost: 1 }])).toEqual([jam])
    })
  })
})

it('does not store an item that a transform puts into an empty list', async () => {
  const tags = v.pipe(
    v.array(v.string()),
    v.transform((all) => (all.length > 0 ? all : ['none'])),
  )
  expect(await storedOrRefused(v.object({ tags }), { tags: [] })).toEqual({ tags: [] })
})

describe('a value that a transform takes from another property', () => {
  const zod = (floor: z.ZodType) => z.object({ street: z.string(), floor })
  const valibot = (floor: v.GenericSchema) => v.object({ street: v.string(), floor })
  const useBilling = <All extends { billing: unknown }>(all: All): All => ({ ...all, shipping: all.billing })
  const number = v.optional(v.number())

  it.each<[string, StandardSchema, unknown]>([
    [
      'Zod',
      z.object({ shipping: zod(z.number().optional()), billing: zod(z.number().optional()) }).transform(useBilling),
      3,
    ],
    [
      'Zod, a boolean',
      z.object({ shipping: zod(z.boolean().optional()), billing: zod(z.boolean()) }).transform(useBilling),
      true,
    ],
    ['Valibot', v.pipe(v.object({ shipping: valibot(number), billing: valibot(number) }), v.transform(useBilling)), 3],
    [
      'Valibot, a required one',
      v.pipe(v.object({ shipping: valibot(number), billing: valibot(v.number()) }), v.transform(useBilling)),
      3,
    ],
    [
      'Valibot, a required choice',
      v.pipe(
        v.object({
          shipping: valibot(v.optional(v.picklist(['up', 'down']))),
          billing: valibot(v.picklist(['up', 'down'])),
        }),
        v.transform(useBilling),
      ),
      'up',
    ],
  ])('is not stored in its new place, with %s', async (_, schema, floor) => {
    for (const street of ['Elm', 'Oak']) {
      const given = { shipping: { street }, billing: { street: 'Oak', floor } }
      expect(await storedOrRefused(schema, given)).toEqual(given)
    }
  })

  it('is not stored under another name', async () => {
    const user = v.object({ name: v.string(), nickname: v.optional(v.string()) })
    const schema = v.pipe(
      user,
      v.transform((all) => ({ ...all, nickname: all.nickname ?? all.name })),
    )
    expect(await storedOrRefused(schema, { name: 'Ada' })).toEqual({ name: 'Ada' })
  })

  it('is told from a default that has the same name or value by chance', async () => {
    const schema = v.array(v.object({ id: v.number(), quantity: v.optional(v.number(), 1) }))
    expect(
      await storedOrRefused(schema, [
        { id: 1, quantity: 1 },
        { id: 2, cost: 1 },
      ]),
    ).toEqual([
      { id: 1, quantity: 1 },
      { id: 2, quantity: 1 },
    ])
  })

  it('is told from a default that is one of two random values', async () => {
    let seed = 1
    const toss = (): boolean => createHash('sha1').update(String(seed++)).digest().readUint8() < 128
    const schema = v.object({ isTrial: v.optional(v.boolean(), toss), isNew: v.boolean() })
    for (let n = 0; n < 30; n++)
      expect(await storedOrRefused(schema, { isNew: true, pin: 'SECRET' })).toEqual({
        isNew: true,
        isTrial: expect.any(Boolean),
      })
  })
})

describe('values that the output hides', () => {
  const registry = new WeakMap<object, unknown>()
  class Masked {
    readonly #value: unknown
    constructor(value: unknown) {
      this.#value = value
    }
    reveal = (): unknown => this.#value
    toJSON(): string {
      return '***'
    }
  }
  class Labeled {
    readonly kind = 'secret'
    constructor(value: unknown) {
      registry.set(this, value)
    }
  }
  const given = { answers: { allergy: 'nuts' } }

  it("are refused in Effect's `Redacted` only if the schema does not check them", async () => {
    const formOf = (answer: Schema.Codec<unknown>) =>
      Schema.toStandardSchemaV1(
        Schema.Struct({ answers: Schema.RedactedFromValue(Schema.Record(Schema.String, answer)) }),
      )
    expect(await storedOrRefused(formOf(Schema.Unknown), given)).toEqual(ignores('data[…].allergy'))
    expect(await storedOrRefused(formOf(Schema.String), given)).toEqual(given)
  })

  it('are not dropped if the source of their class shows no private field', async () => {
    const keep = (owner: object, value: unknown) => registry.set(owner, value)
    class Form {
      readonly id: string
      constructor({ id, answers }: { id: string; answers?: unknown }) {
        this.id = id
        keep(this, answers)
      }
    }
    const schema = z.object({ id: z.string(), answers: z.unknown().optional() }).transform((all) => new Form(all))
    expect(await storedOrRefused(schema, { id: 'a', ...given })).toEqual(ignores('data[…].allergy'))
    expect(await storedOrRefused(schema, { id: 'a', pin: 'SECRET' })).toEqual({ id: 'a' })
  })

  it('are not dropped if a private field keeps the unread input', async () => {
    class Form {
      readonly id: string
      readonly #all: object
      constructor(all: { id: string }) {
        this.id = all.id
        this.#all = all
      }
      reveal(): object {
        return this.#all
      }
    }
    const schema = z.custom<{ id: string }>().transform((all) => new Form(all))
    expect(await storedOrRefused(schema, { id: 'a', ...given })).toEqual(ignores('data[…].allergy'))
  })

  it('are named as ignored if the schema requires them, and a transform omits them', async () => {
    const schema = z.object({ id: z.string(), answers: z.unknown() }).transform(({ id }) => ({ id }))
    expect(await storedOrRefused(schema, { id: 'a', ...given })).toEqual(ignores('data.answers'))
  })

  describe.each<[string, (value: unknown) => unknown]>([
    ['a class that masks its JSON', (value) => new Masked(value)],
    ['a WeakMap', (value) => new Labeled(value)],
    ['a closure', (value) => ({ reveal: () => value })],
    ['a symbol', (value) => ({ [Symbol.for('value')]: value })],
    ['a property that is not enumerable', (value) => Object.defineProperty({}, 'value', { value })],
  ])('in %s', (_, hide) => {
    it('are refused if the schema does not check them', async () => {
      const schema = z.object({ answers: z.record(z.string(), z.unknown()).transform(hide) })
      expect(await storedOrRefused(schema, given)).toEqual(ignores('data[…].allergy'))
    })

    it('are refused if they are hidden in another property', async () => {
      const form = z.object({ id: z.string(), answers: z.unknown() })
      const schema = form.transform((all) => ({ id: hide(all) }))
      expect(await storedOrRefused(schema, { id: 'a', ...given })).toEqual(ignores('data[…].allergy'))
    })

    it('are stored if the schema checks them', async () => {
      const schema = z.object({ answers: z.record(z.string(), z.string()).transform(hide) })
      expect(await storedOrRefused(schema, given)).toEqual(given)
    })

    it('do not keep an extra property beside a hidden text', async () => {
      const schema = z.object({ token: z.string().transform(hide) })
      expect(await storedOrRefused(schema, { token: 'a', pin: 'SECRET' })).toEqual({ token: 'a' })
    })
  })
})

describe('a renamed field', () => {
  const rename = ({ old }: { old?: unknown }) => ({ renamed: old })

  it.each<[z.ZodType, unknown]>([
    [z.number().catch(5), 5],
    [z.number().catch(5), 6],
    [z.number().catch(0), 0],
    [z.string().catch('none'), 'none'],
    [z.boolean().catch(true), true],
    [z.coerce.boolean().default(true), true],
  ])('is stored, also if it equals its fallback: case %#', async (old, value) => {
    expect(await storedOrRefused(z.object({ old }).transform(rename), { old: value })).toEqual({ old: value })
  })

  it('is refused if neither another value nor a declaration shows that the schema uses it', async () => {
    const old = z.enum(['a', 'b']).catch('a')
    const preprocess = z.preprocess(
      (all: Properties) => ({ renamed: all['renamed'] ?? all['old'] }),
      z.object({ renamed: old }),
    )
    expect(await storedOrRefused(preprocess, { old: 'a' })).toEqual(ignores('data.old'))
    expect(await storedOrRefused(preprocess, { old: 'b' })).toEqual({ old: 'b' })
    expect(await storedOrRefused(z.object({ old }).transform(rename), { old: 'a' })).toEqual({ old: 'a' })
  })

  it('keeps its name if it is an object that gains a generated default', async () => {
    const user = z.object({ id: z.string().default(() => randomUUID()), name: z.string().optional() })
    const schema = z.preprocess((all: Properties) => ({ user: all['user'] ?? all['old'] }), z.object({ user }))
    expect(await storedOrRefused(schema, { old: { name: 'Ada' } })).toEqual(differsIn('data[…].id'))
    expect(await storedOrRefused(schema, { old: {} })).toEqual(ignores('data.old'))
    expect(await storedOrRefused(schema, { old: { id: 'a' } })).toEqual({ old: { id: 'a' } })
  })

  it('is stored if a `preprocess` converts it into a declared property', async () => {
    const convert = ({ cents, amount }: Properties) => ({ amount: amount ?? Number(cents) / 100 })
    const schema = z.preprocess(convert, z.object({ amount: z.number().default(0) }))
    expect(await storedOrRefused(schema, { cents: 150 })).toEqual({ cents: 150 })
  })
})

describe('an extra property and an instance in the output', () => {
  class User {
    readonly id: string
    constructor({ id }: { id: string }) {
      this.id = id
    }
    greet(): string {
      return `Hello, customer #1: ${this.id}`
    }
  }
  class Link {
    text: string | undefined
    readonly parts: string[]
    constructor(text: string) {
      this.parts = text.split('/')
    }
    toJSON(): string {
      this.text ??= this.parts.join('/')
      return this.text
    }
  }
  class EffectUser extends Schema.Class<EffectUser>('User')({ id: Schema.String }) {}
  const toUser = (all: { id: string }): User => new User(all)
  const user = z.object({ id: z.string() }).transform(toUser)
  const copy = (all: object): object => ({ ...all })

  it.each<[string, StandardSchema]>([
    ['Zod', user],
    ['Valibot', v.pipe(v.object({ id: v.string() }), v.transform(toUser))],
    ['ArkType', type({ id: 'string' }).pipe(toUser)],
    ['Effect', Schema.toStandardSchemaV1(EffectUser)],
    ['a URL', z.object({ id: z.string().transform((text) => new URL(text)) })],
    ['a `toJSON` that fills a cache', z.object({ id: z.string().transform((text) => new Link(text)) })],
  ])('is stripped, with %s', async (_, schema) => {
    const clean = { id: 'https://example.com' }
    expect(await storedOrRefused(schema, { ...clean, pin: 'SECRET' })).toEqual(clean)
    expect(await storedOrRefused(schema, clean)).toEqual(clean)
  })

  it.each<[string, z.ZodType]>([
    ['the output', user],
    ['an instance inside', z.object({ id: z.string().transform((id) => new User({ id })) })],
    ['a set', z.object({ id: z.string().transform((text) => new Set([text])) })],
  ])('is refused if a `preprocess` has read it, because %s may hide it', async (_, inner) => {
    const schema = z.preprocess(copy, inner)
    expect(await storedOrRefused(schema, { id: 'a', pin: 'SECRET' })).toEqual(ignores('data.pin'))
    expect(await storedOrRefused(schema, { id: 'a' })).toEqual({ id: 'a' })
  })
})

it('stores an object as a default, although Valibot accepts any array in its place', async () => {
  const schema = v.object({
    trace: v.optional(v.object({ id: v.optional(v.string(), () => randomUUID()) }), {}),
    labels: v.optional(v.record(v.string(), v.unknown()), {}),
  })
  expect(await storedOrRefused(schema, { pin: 'SECRET' })).toEqual({ trace: { id: expect.any(String) }, labels: {} })
})

describe('a value that a transform generates', () => {
  const order = z.object({ id: z.string() })

  it.each<[string, () => unknown]>([
    ['an id', randomUUID],
    ['a date', () => new Date()],
    ['the time as text', () => new Date().toISOString()],
    ['epoch milliseconds', () => Date.now()],
  ])('is refused each time if it is %s', async (_, next) => {
    for (let n = 0; n < 20; n++) {
      expect(
        await storedOrRefused(
          order.transform((all) => ({ ...all, at: next() })),
          { id: 'a' },
        ),
      ).toEqual(differsIn('data.at'))
      expect(
        await storedOrRefused(
          order.transform(() => ({ id: next() })),
          { id: 'a' },
        ),
      ).toEqual(differsIn('data.id'))
    }
  })

  it('does not make a write wait for a clock that a test has stopped', async () => {
    vi.useFakeTimers()
    const schema = order.transform((all) => ({ ...all, at: Date.now() }))
    expect(await storedOrRefused(schema, { id: 'a' }).finally(vi.useRealTimers)).toEqual({ id: 'a' })
  })
})

describe("a key's hash", () => {
  const schema = z.object({
    email: z.string(),
    id: z.string().default(() => randomUUID()),
    cards: z.array(z.object({})),
  })
  const hashOf = async (data: Properties) => (await storedEvent(schema, { email: 'a', cards: [{}], ...data })).hash

  it('depends neither on a stripped property nor on a default', async () => {
    const clean = await hashOf({})
    for (const extra of [{}, { password: 'one' }, { password: 'two' }, { cards: [{ cvc: '123' }] }])
      expect(await hashOf(extra)).toBe(clean)
  })

  it('depends on each given value that is stored', async () => {
    const hashes = [{}, { email: 'b' }, { id: 'given' }, { cards: [] }].map((data) =>
      hashOf({ ...data, password: 'one' }),
    )
    expect(new Set(await Promise.all(hashes)).size).toBe(4)
  })
})

describe('the number of runs of a schema', () => {
  async function runsFor(schema: StandardSchema, data: unknown): Promise<{ runs: number; stored: unknown }> {
    const validate = vi.fn(schema['~standard'].validate)
    const stored = await storedOrRefused({ '~standard': { ...schema['~standard'], validate } }, data)
    return { runs: validate.mock.calls.length, stored }
  }
  const line = z.object({ sku: z.string().trim(), note: z.string().trim() })
  const lineOf = (n: number) => ({ sku: ` s${n}`, note: ` n${n}` })
  const list = (item: (n: number) => unknown) => (length: number) => Array.from({ length }, (_, n) => item(n))
  const record = (item: (n: number) => unknown) => (length: number) =>
    Object.fromEntries(list(item)(length).map((value, n) => [`k${n}`, value]))
  const inUnion = (schema: z.ZodType) => z.union([schema, z.literal('none')])
  const renamed = ({ sku, note }: Properties) => ({ id: sku, text: note })
  const firstIssueOnly: StandardSchema = {
    '~standard': {
      version: 1,
      vendor: 'test',
      validate: (data) =>
        v.config(v.array(v.pipe(v.string(), v.trim())), { abortEarly: true })['~standard'].validate(data),
    },
  }

  it('is one if it only converts values', async () => {
    const schema = z.object({ at: z.coerce.date(), n: z.coerce.number(), line })
    expect((await runsFor(schema, { at: '2027-01-15', n: '1', line: { sku: 'a', note: '' } })).runs).toBe(1)
  })

  it.each<[string, StandardSchema, (length: number) => unknown]>([
    ['strips properties', z.array(z.object({})), list((n) => ({ [`extra${n}`]: n }))],
    ['adds defaults', z.array(z.object({ n: z.number().default(1) })), list((n) => (n % 2 ? { n } : {}))],
    ['changes values', z.array(line), list(lineOf)],
    ['changes values in a plain union', inUnion(z.array(line)), list(lineOf)],
    ['changes the values of a record in a plain union', inUnion(z.record(z.string(), line)), record(lineOf)],
    ['has a plain union for each item', z.array(inUnion(line)), list(lineOf)],
    ['renames in a transform', z.record(z.string(), line.transform(renamed)), record(lineOf)],
    [
      'renames in a `preprocess`',
      z.array(z.preprocess(renamed, z.object({ id: z.string(), text: z.string() }))),
      list(lineOf),
    ],
    [
      'renames a list in a `preprocess`',
      z.preprocess((all) => ({ all }), z.object({ all: z.array(line) })),
      list(lineOf),
    ],
    ['wraps values that it does not check', z.unknown().transform((all) => ({ all })), list(lineOf)],
    ['filters', z.array(line).transform((all) => all.slice(1)), list(lineOf)],
    ['sorts', z.array(line).transform((all) => all.toReversed()), list(lineOf)],
    ['reports only its first issue', firstIssueOnly, list((n) => ` ${n}`)],
  ])('does not grow with the data if it %s', async (_, schema, dataOf) => {
    const [few, many] = [await runsFor(schema, dataOf(30)), await runsFor(schema, dataOf(300))]
    expect(many.stored).toBeTypeOf('object')
    expect(many.runs).toBe(few.runs)
    expect(many.runs).toBeLessThan(16)
  })

  it('is enough to find one ignored value among many', async () => {
    const card = z.object({ kind: z.literal('card'), pin: z.string() }).transform(({ pin }) => ({ code: pin }))
    const payments = list((n) => ({ kind: n === 77 ? 'cash' : 'card', pin: '1' }))(300)
    const schema = z.array(z.union([card, z.object({ kind: z.literal('cash') })]))
    expect(await storedOrRefused(schema, payments)).toEqual(ignores('data[…].pin'))

    const texts = z.array(z.unknown().transform((one) => (typeof one === 'string' && one ? one.trim() : '')))
    expect(await storedOrRefused(texts, list((n) => (n === 77 ? 1 : ' a'))(300))).toEqual(ignores('data[…]'))
  })

  it('is enough to find it in a plain union, whose issues name no item', async () => {
    const card = z.object({ kind: z.literal('card'), pin: z.string() }).transform(({ pin }) => ({ code: pin }))
    const schema = inUnion(z.array(z.union([card, z.object({ kind: z.literal('cash') })])))
    const cards = list(() => ({ kind: 'card', pin: '1' }))(30)
    expect(await storedOrRefused(schema, [...cards, { kind: 'cash', pin: 'SECRET' }])).toEqual(ignores('data[…].pin'))
    expect(await storedOrRefused(schema, [...cards, { kind: 'cash' }])).toEqual([...cards, { kind: 'cash' }])
  })

  it('is limited', async () => {
    const names = list((n) => 'x'.repeat(n + 1))(33) as string[]
    const wide = (value: unknown) => Object.fromEntries(names.map((name) => [name, value]))
    const schema = inUnion(z.record(z.string(), z.record(z.string(), z.string().trim())))
    expect(await runsFor(schema, wide(wide(' a')))).toEqual({
      runs: 1001,
      stored: expect.stringContaining('1000 runs'),
    })
  })
})
