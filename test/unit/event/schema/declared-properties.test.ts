import { randomUUID } from 'node:crypto'
import { type } from 'arktype'
import * as Effect from 'effect/Effect'
import * as Schema from 'effect/Schema'
import * as SchemaGetter from 'effect/SchemaGetter'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import * as mini from 'zod/mini'
import type { StandardSchema } from '../../../../src/event/define-event.ts'
import { storedOrRefused } from '../../../support/setups/stored-event.ts'

type Properties = Record<string, unknown>

const ignores = (path: string) => expect.stringContaining(`its schema ignores or replaces ${path}, which`)
const fill = (all: Properties): Properties => ({ ...all, token: all['token'] || 'SECRET' })

describe('a secret that a transform fills in', () => {
  const filling = z.object({ kind: z.literal('a'), token: z.string().optional() }).transform(fill)
  const other = z.object({ kind: z.literal('b'), token: z.string().default('none') })
  const loose = z.looseObject({ kind: z.literal('a') }).transform(fill)
  const refined = (kind: string) => z.string().refine((given) => given === kind)
  const valibotFilling = v.pipe(
    v.object({ kind: v.literal('a'), token: v.optional(v.string()) }),
    v.transform((all) => fill(all)),
  )
  const miniFilling = mini.pipe(
    mini.object({ kind: mini.literal('a'), token: mini.optional(mini.string()) }),
    mini.transform((all) => fill(all)),
  )
  const miniOther = mini.object({ kind: mini.literal('b'), token: mini._default(mini.string(), 'none') })
  const effectFill = { decode: SchemaGetter.transform(fill), encode: SchemaGetter.passthrough() } as never
  const effectFilling = Schema.Struct({ kind: Schema.Literal('a'), token: Schema.optional(Schema.Trim) }).pipe(
    Schema.decodeTo(Schema.Any, effectFill),
  )
  const effectOther = Schema.Struct({
    kind: Schema.Literal('b'),
    token: Schema.String.pipe(Schema.withDecodingDefault(Effect.succeed('none'))),
  })

  it.each<[string, StandardSchema]>([
    ['Zod Mini', mini.union([miniFilling, miniOther])],
    ['Effect', Schema.toStandardSchemaV1(Schema.Union([effectFilling, effectOther]))],
    ['Zod', z.union([filling, other])],
    ['Zod, in the other order', z.union([other, filling])],
    ['a discriminated union', z.discriminatedUnion('kind', [filling, other])],
    ['a loose object', z.union([loose, other])],
    ['a `preprocess` around it', z.preprocess((all) => structuredClone(all), z.union([filling, other]))],
    [
      'branches that only a refinement tells apart',
      z.union([filling.in.extend({ kind: refined('a') }).transform(fill), other.extend({ kind: refined('b') })]),
    ],
    ['Valibot', v.union([valibotFilling, v.object({ kind: v.literal('b'), token: v.optional(v.string(), 'none') })])],
    ['ArkType', type({ kind: "'a'", 'token?': 'string' }).pipe(fill).or({ kind: "'b'", token: "string = 'none'" })],
  ])("is not stored, but another branch's default is, with %s", async (_, schema) => {
    expect(await storedOrRefused(schema, { kind: 'a' })).toEqual({ kind: 'a' })
    expect(await storedOrRefused(schema, { kind: 'a', token: 'given' })).toEqual({ kind: 'a', token: 'given' })
    expect(await storedOrRefused(schema, { kind: 'b' })).toEqual({ kind: 'b', token: 'none' })
  })

  const holder = (token: z.ZodType) => z.object({ token }).transform(fill)
  const optional = holder(z.string().optional())
  const tree: z.ZodType = z.lazy(() => z.object({ leaf: optional.optional(), inner: tree.optional() }))

  const miniTree: mini.ZodMiniType = mini.lazy(() => mini.union([miniFilling, mini.array(miniTree)]))
  const valibotTree: v.GenericSchema = v.lazy(() => v.union([valibotFilling, v.array(valibotTree)]))
  const effectTree: Schema.Codec<unknown> = Schema.suspend(() =>
    Schema.Union([effectFilling, Schema.Array(effectTree)]),
  )
  const valibotEither = v.optional(v.union([v.optional(v.string()), v.optional(v.string(), 'none')]))

  it.each<[string, StandardSchema, unknown]>([
    ['an optional side before its default', holder(z.union([z.string().optional(), z.string().default('none')])), {}],
    [
      'an undefined side before its default',
      holder(z.union([z.undefined(), z.string().default('none')]).optional()),
      {},
    ],
    [
      'such a union in Valibot',
      v.pipe(
        v.object({ token: valibotEither }),
        v.transform((all) => fill(all)),
      ),
      {},
    ],
    ['a preprocess of Zod Mini', mini.pipe(mini.transform(fill), mini.object({ token: mini.string() })), {}],
    ['a preprocess of Valibot', v.pipe(v.any(), v.transform(fill), v.object({ token: v.string() })), {}],
    [
      'a loose object of Valibot',
      v.pipe(
        v.looseObject({}),
        v.transform((all) => fill(all)),
        v.object({ token: v.string() }),
      ),
      {},
    ],
    [
      'a preprocess of Effect',
      Schema.toStandardSchemaV1(Schema.Any.pipe(Schema.decodeTo(Schema.Struct({ token: Schema.String }), effectFill))),
      {},
    ],
    ['a recursive schema of Zod Mini', miniTree, [[{ kind: 'a' }]]],
    ['a recursive schema of Valibot', valibotTree, [[{ kind: 'a' }]]],
    ['a recursive schema of Effect', Schema.toStandardSchemaV1(effectTree), [[{ kind: 'a' }]]],
    [
      'a fallback in another branch',
      z.union([filling, other.extend({ token: z.string().catch('none') })]),
      { kind: 'a' },
    ],
    ['a default of `null`', holder(z.string().nullable().default(null)), {}],
    ['an empty default', holder(z.string().default('')), {}],
    ['a fallback for invalid values', holder(z.string().optional().catch('none')), {}],
    ['a default that is only documented', holder(z.string().optional().meta({ default: 'none' })), {}],
    ['a default in a later step', optional.pipe(z.object({ token: z.string().default('none') })), {}],
    ['a default for its object', z.object({ card: optional.prefault({} as never) }), {}],
    ['a record around it', z.record(z.string(), optional), { ada: {} }],
    ['a tuple around it', z.tuple([z.string(), optional]), ['a', {}]],
    ['an intersection around it', z.intersection(optional, z.object({ id: z.number() })), { id: 1 }],
    ['a recursive schema around it', tree, { inner: { inner: { leaf: {} } } }],
  ])('is not stored, with %s', async (_, schema, given) => {
    expect(await storedOrRefused(schema, given)).toEqual(given)
  })

  it("is told from a default behind Effect's renaming", async () => {
    const renaming = Schema.Struct({ orderId: Schema.String, card: effectOther }).pipe(
      Schema.encodeKeys({ orderId: 'order_id' }),
    )
    const stored = await storedOrRefused(Schema.toStandardSchemaV1(renaming), { order_id: 'o', card: { kind: 'b' } })
    expect(stored).toEqual({ order_id: 'o', card: { kind: 'b', token: 'none' } })
  })

  it('is told from a given value that a `preprocess` renames, and that equals the default', async () => {
    const rename = (all: unknown) => ({ depot: Object(all).site })
    const schema = z.preprocess(rename, z.object({ depot: z.string().default('main') }))
    expect(await storedOrRefused(schema, { site: 'main' })).toEqual({ site: 'main' })
  })

  it("is told from a branch's default behind a copy, with Effect", async () => {
    const union = Schema.Union([effectOther, Schema.Struct({ kind: Schema.Literal('a') })])
    const copy = { ...Object(effectFill), decode: SchemaGetter.transform((all) => structuredClone(all)) }
    const schema = Schema.toStandardSchemaV1(Schema.Any.pipe(Schema.decodeTo(union, copy as never)))
    expect(await storedOrRefused(schema, { kind: 'b', pin: 'SECRET' })).toEqual({ kind: 'b', token: 'none' })
  })

  it("is not stored if a preprocess of Effect fills it in, but another branch's default is", async () => {
    const union = Schema.Union([effectOther, Schema.Struct({ kind: Schema.Literal('a'), token: Schema.String })])
    const decode = SchemaGetter.transform((all: Properties) => (all['kind'] === 'a' ? fill(all) : { ...all }))
    const card = Schema.Any.pipe(Schema.decodeTo(union, { ...Object(effectFill), decode } as never))
    const schema = Schema.toStandardSchemaV1(Schema.Struct({ card }))
    expect(await storedOrRefused(schema, { card: { kind: 'a' } })).toEqual({ card: { kind: 'a' } })
    expect(await storedOrRefused(schema, { card: { kind: 'b', pin: '1' } })).toEqual({
      card: { kind: 'b', token: 'none' },
    })
  })

  it('is told from a default between two transforms of Effect', async () => {
    const copy = { ...Object(effectFill), decode: SchemaGetter.transform((all) => structuredClone(all)) } as never
    const card = effectOther.pipe(Schema.decodeTo(Schema.Struct({ kind: Schema.String, token: Schema.String }), copy))
    const schema = Schema.toStandardSchemaV1(Schema.Any.pipe(Schema.decodeTo(card, copy)))
    expect(await storedOrRefused(schema, { kind: 'b' })).toEqual({ kind: 'b', token: 'none' })
  })

  it('is not stored if Effect parses it from a JSON string after filling it in', async () => {
    const cards = Schema.fromJsonString(Schema.Tuple([Schema.Struct({ kind: Schema.String, token: Schema.String })]))
    const decode = SchemaGetter.transform((all: Properties[]) => JSON.stringify(all.map(fill)))
    const schema = Schema.Any.pipe(Schema.decodeTo(cards, { ...Object(effectFill), decode } as never))
    expect(await storedOrRefused(Schema.toStandardSchemaV1(schema), [{ kind: 'b' }])).toEqual([{ kind: 'b' }])
  })

  it('is told from the values of an async default', async () => {
    const limits = v.optionalAsync(v.object({ day: v.number() }), async () => ({ day: 5 }))
    expect(await storedOrRefused(v.objectAsync({ limits }), {})).toEqual({ limits: { day: 5 } })
  })

  it('is told from a default that depends on the request', async () => {
    let tenant = ''
    const schema = z.union([z.object({ tenant: z.string().default(() => tenant) }), z.object({})])
    for (tenant of ['', 'acme', 'zenith']) expect(await storedOrRefused(schema, {})).toEqual({ tenant })
  })
})

describe('an invalid value with a declared fallback', () => {
  const channel = z.enum(['web', 'unknown']).catch('unknown')
  const order = z.object({ channel })
  const valibotChannel = v.fallback(v.picklist(['web', 'unknown']), 'unknown')
  const valibotOrder = v.object({ kind: v.literal('a'), channel: valibotChannel })
  const kiosk = { channel: 'kiosk' }
  const tagged = order.extend({ kind: z.literal('a') })

  it.each<[string, StandardSchema, Properties]>([
    ['a choice', order, kiosk],
    ['a choice that may be `null`', z.object({ channel: channel.nullable() }), kiosk],
    [
      'a computed fallback',
      z.object({ channel: z.literal('web').catch(({ issues }) => issues.length as never) }),
      kiosk,
    ],
    ['a named definition', z.object({ channel: channel.meta({ id: 'channel' }).optional() }), kiosk],
    ['no value', order, {}],
    ['no value in Valibot', valibotOrder, { kind: 'a' }],
    ['`null` for a list', z.object({ tags: z.array(z.string()).catch([]) }), { tags: null }],
    ['a list with an invalid item', z.object({ tags: z.array(z.enum(['a'])).catch([]) }), { tags: ['a', 'new'] }],
    ['an object', z.object({ size: z.object({ n: z.number() }).catch({ n: 0 }) }), { size: { n: 'large' } }],
    [
      'an object or `null`',
      z.object({ size: z.object({ n: z.number() }).nullable().catch(null) }),
      { size: { n: 'large' } },
    ],
    ['the items of a list', z.object({ all: z.array(channel) }), { all: ['web', 'kiosk', 7, null] }],
    ['a record', z.object({ all: z.record(z.string(), order) }), { all: { ada: kiosk } }],
    ['a renamed field', order.transform((all) => ({ via: all.channel })), kiosk],
    ['one branch of a union', z.union([z.object({ kind: z.literal('b') }), tagged]), { kind: 'a', ...kiosk }],
    ['a union with a branch for all else', z.union([tagged, z.object({ kind: z.string() })]), { kind: 'a', ...kiosk }],
    ['Valibot', v.variant('kind', [v.object({ kind: v.literal('b') }), valibotOrder]), { kind: 'a', ...kiosk }],
    [
      'no value as the fallback, in a plain union',
      z.union([
        z.object({ kind: z.literal('b'), channel: z.string() }),
        tagged.extend({ channel: z.enum(['web']).optional().catch(undefined) }),
      ]),
      { kind: 'a', ...kiosk },
    ],
    ['Zod Mini', mini.object({ channel: mini.catch(mini.enum(['web']), 'web') }), kiosk],
    ['a list of Valibot', v.object({ tags: v.optional(v.fallback(v.array(v.string()), [])) }), { tags: null }],
  ])('is stored as given, without an extra property, for %s', async (_, schema, given) => {
    expect(await storedOrRefused(schema, given)).toEqual(given)
    expect(await storedOrRefused(schema, { ...given, pin: 'SECRET' })).toEqual(given)
  })

  it.each<[string, StandardSchema, unknown]>([
    ['in an object that is given for a choice', order, { channel: { pin: 'SECRET' } }],
    ['in a list that falls back', z.array(z.object({ n: z.number() })).catch([]), [{ n: 'x', pin: 'SECRET' }]],
    ['that Zod accepts no value for', z.object({ pin: z.never().optional().catch(undefined) }), { pin: 'SECRET' }],
    ['that Valibot accepts no value for', v.object({ pin: v.fallback(v.undefined(), undefined) }), { pin: 'SECRET' }],
    [
      'that only a branch with a fallback declares',
      z.union([
        z.object({ id: z.string().min(9), pin: z.string().catch('') }),
        z.object({ id: z.string() }).transform((all) => ({ ...all, pin: '***' })),
      ]),
      { id: 'a', pin: 'SECRET' },
    ],
  ])('does not excuse a property %s', async (_, schema, given) => {
    expect(JSON.stringify(await storedOrRefused(schema, given))).not.toContain('SECRET')
  })
})

describe('a refusal inside a list', () => {
  const choice = z.unknown().transform((value) => (value === 'web' ? value : 'unknown'))

  it.each<[string, z.ZodType, unknown]>([
    ['channels[…]', z.array(choice), ['kiosk']],
    ['channel_2', choice, 'kiosk'],
    ['channels[…]', z.record(z.string(), choice), { cus_4711: 'kiosk' }],
  ])('names the field %s, and no name that may be customer data', async (shown, field, value) => {
    const name = shown.replace('[…]', '')
    const schema = z.object({ lines: z.array(z.object({ [name]: field })) })
    expect(await storedOrRefused(schema, { lines: [{ [name]: value }] })).toEqual(ignores(`data[…][…].${shown}`))
  })
})

describe("a user's check", () => {
  type LookUp = (all: unknown) => boolean
  const zod = (depot: z.ZodType) => (lookUp: LookUp) => z.object({ depot }).refine(lookUp)
  const main = z.string().default('main')

  it.each<[string, (lookUp: LookUp) => StandardSchema, unknown]>([
    ['a text', zod(main), 'main'],
    ['a number', zod(z.number().default(3)), 3],
    ['`null`', zod(z.string().nullable().default(null)), null],
    ['an object with defaults', zod(z.object({ name: main }).prefault({})), { name: 'main' }],
    ['a generated id', zod(z.string().default(randomUUID)), expect.stringMatching(/^[\da-f-]{36}$/)],
    ['a transform after it', (lookUp) => zod(main)(lookUp).transform((all) => ({ ...all })), 'main'],
    ['a union', (lookUp) => z.union([zod(main)(lookUp), z.object({ depot: z.string().optional() })]), 'main'],
    [
      'Valibot',
      (lookUp) =>
        v.pipe(
          v.object({ depot: v.optional(v.string(), 'main') }),
          v.check((all) => lookUp(all)),
        ),
      'main',
    ],
    ['ArkType', (lookUp) => type({ depot: "string = 'main'" }).pipe((all) => lookUp(all) && all), 'main'],
  ])('gets no invented value for a declared default, with %s', async (_, schemaWith, depot) => {
    const seen: unknown[] = []
    const schema = schemaWith((all) => seen.push(structuredClone(all)) > 0)

    expect(await storedOrRefused(schema, {})).toEqual({ depot })
    expect(seen).toEqual(seen.map(() => ({ depot })))
    expect(seen.length).toBeLessThanOrEqual(4)
  })
})
