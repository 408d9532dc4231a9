import { type } from 'arktype'
import * as Effect from 'effect/Effect'
import * as Schema from 'effect/Schema'
import * as SchemaGetter from 'effect/SchemaGetter'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import type { StandardSchema } from '../../../../src/event/define-event.ts'
import { camelCase, generatedSchema } from '../../../support/setups/generated-schema.ts'
import { storedEvent, storedOrRefused } from '../../../support/setups/stored-event.ts'

type Properties = Record<string, unknown>
type Change = (all: Properties) => unknown
type Codec = Schema.Codec<unknown>

const ignores = (path: string) => expect.stringContaining(`its schema ignores or replaces ${path}, which`)
const copy = (all: unknown): unknown => structuredClone(all)
const defined = (all: Properties): Properties =>
  Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined))
const renaming =
  (spell: (name: string) => string): Change =>
  (all) =>
    Object.fromEntries(Object.entries(all).map(([name, value]) => [spell(name), value]))
const RENAMES: [string, Change][] = [
  ['to camel case', renaming(camelCase)],
  ['freely', renaming((name) => `new_${name}`)],
]

const effect = (codec: Codec): StandardSchema => Schema.toStandardSchemaV1(codec)
const effectThen = <From>(from: Schema.Codec<From, unknown>, change: (value: From) => unknown): Codec =>
  from.pipe(
    Schema.decodeTo(Schema.Unknown, {
      decode: SchemaGetter.transform(change),
      encode: SchemaGetter.passthrough({ strict: false }),
    }),
  )
const valibotThen = (from: v.GenericSchema<Properties>, change: Change) => v.pipe(from, v.transform(change))

describe('an extra property beside a field that the schema fills in', () => {
  const toCents = (euros: number): number => euros * 100
  const id = z.string()
  const LIBRARIES: Record<string, (change: Change) => StandardSchema> = {
    Zod: (change) => z.object({ id, x: z.number().optional() }).transform(change),
    Valibot: (change) => valibotThen(v.object({ id: v.string(), x: v.optional(v.number()) }), change),
    ArkType: (change) => type({ '+': 'delete', id: 'string', 'x?': 'number' }).pipe((all) => change(all)),
    Effect: (change) =>
      effect(effectThen(Schema.Struct({ id: Schema.String, x: Schema.optionalKey(Schema.Number) }), change)),
  }
  const effectFee = effectThen(Schema.Number, toCents).pipe(Schema.withDecodingDefaultKey(Effect.succeed(2)))

  it.each<[string, StandardSchema]>([
    ...Object.entries(LIBRARIES).flatMap(([library, of]): [string, StandardSchema][] => [
      [`\`?? []\` in ${library}`, of((all) => ({ ...all, x: all['x'] ?? [] }))],
      [`\`?? null\` in ${library}`, of((all) => ({ ...all, x: all['x'] ?? null }))],
    ]),
    [
      '`?? []` on a field',
      z.object({
        id,
        x: z
          .number()
          .optional()
          .transform((x) => x ?? []),
      }),
    ],
    ['a converted default in Zod', z.object({ id, x: z.number().default(2).transform(toCents) })],
    [
      'a converted default in Valibot',
      v.object({ id: v.string(), x: v.pipe(v.optional(v.number(), 2), v.transform(toCents)) }),
    ],
    [
      'a converted default in ArkType',
      type({ '+': 'delete', id: 'string', x: [type('number').pipe(toCents), '=', 2] }),
    ],
    ['a converted default in Effect', effect(Schema.Struct({ id: Schema.String, x: effectFee }))],
    [
      'a default that becomes a set',
      z.object({
        id,
        x: z
          .number()
          .default(2)
          .transform((x) => new Set([x])),
      }),
    ],
    [
      'a URL beside it',
      z.object({ id: id.transform((text) => new URL(text)), x: z.number().default(2).transform(toCents) }),
    ],
    ['a copy before it', z.preprocess(copy, z.object({ id, x: z.number().default(2).transform(toCents) }))],
  ])('is stripped whether or not that field is given, with %s', async (_, schema) => {
    for (const clean of [{ id: 'a:b', x: 5 }, { id: 'a:b' }]) {
      const control = await storedEvent(schema, clean)
      expect(control.data).toMatchObject(clean)
      expect(await storedEvent(schema, { ...clean, pin: 'SECRET' })).toEqual(control)
    }
  })
})

describe.each(RENAMES)('a schema that renames its fields %s', (_, rename) => {
  const zodLine = z.object({ unit_price: z.number(), gift_note: z.string().optional() }).transform(rename)
  const valibotLine = valibotThen(v.object({ unit_price: v.number(), gift_note: v.optional(v.string()) }), rename)
  const arkLine = type({ '+': 'delete', unit_price: 'number', 'gift_note?': 'string' }).pipe((all) => rename(all))
  const effectLine = effectThen(
    Schema.Struct({ unit_price: Schema.Number, gift_note: Schema.optionalKey(Schema.String) }),
    rename,
  )
  const zodOptions = z.object({ is_gift: z.boolean().optional() })
  const valibotOptions = v.object({ is_gift: v.optional(v.boolean()) })
  const effectOptions = Schema.Struct({ is_gift: Schema.optionalKey(Schema.Boolean) })

  it.each<[string, StandardSchema]>([
    ['Zod', z.object({ order_lines: z.array(zodLine), mail_options: zodOptions }).transform(rename)],
    ['Valibot', valibotThen(v.object({ order_lines: v.array(valibotLine), mail_options: valibotOptions }), rename)],
    [
      'ArkType',
      type({
        '+': 'delete',
        order_lines: arkLine.array(),
        mail_options: { '+': 'delete', 'is_gift?': 'boolean' },
      }).pipe((all) => rename(all)),
    ],
    [
      'Effect',
      effect(effectThen(Schema.Struct({ order_lines: Schema.Array(effectLine), mail_options: effectOptions }), rename)),
    ],
  ])('strips an extra property at each depth, and the hash leaves it out, with %s', async (_, schema) => {
    const dataWith = (extra: Properties) => ({
      order_lines: [{ unit_price: 1, gift_note: 'For Ada', ...extra }, { unit_price: 1 }],
      mail_options: { ...extra },
      ...extra,
    })
    const control = await storedEvent(schema, dataWith({}))
    expect(control.data).toEqual(dataWith({}))
    for (const new_field of ['SECRET', 1, null, [{ pin: 'SECRET' }, {}]])
      expect(await storedEvent(schema, dataWith({ new_field }))).toEqual(control)
  })

  it.each<[string, StandardSchema]>([
    [
      '`unknown`',
      z.object({ the_answers: z.unknown() }).transform((all) => rename({ has_answers: !!all.the_answers })),
    ],
    ['any object', type({ the_answers: 'object' }).pipe(() => rename({ is_done: true }))],
    [
      'an object with a fallback',
      z
        .object({ the_answers: z.object({ n: z.number() }).catch({ n: 0 }) })
        .transform((all) => rename({ n: all.the_answers.n })),
    ],
  ])('does not empty an object that it takes as %s', async (_, schema) => {
    expect(await storedOrRefused(schema, { the_answers: { allergy: 'nuts' } })).toEqual(ignores('data[…].allergy'))
  })

  it('removes nothing from an item that a filter drops before it is checked', async () => {
    const shown = (all: Properties[]) => all.filter((one) => !one['hidden'])
    const lines = z.preprocess(shown, z.array(z.object({ sku: z.string(), hidden: z.boolean() })))
    const schema = z.object({ order_lines: lines }).transform(rename)
    const tea = { sku: 'tea', hidden: false }
    expect(await storedOrRefused(schema, { order_lines: [tea, { sku: 'jam', hidden: true }] })).toEqual(
      ignores('data[…][…].sku'),
    )
    expect(await storedOrRefused(schema, { order_lines: [{ ...tea, cost: 1 }] })).toEqual({ order_lines: [tea] })
  })

  it('removes nothing that a function in the output can still read', async () => {
    const schema = type({ user_id: 'string' }).pipe((all) => rename({ user_id: all.user_id, read_all: () => all }))
    expect(await storedOrRefused(schema, { user_id: 'a', note: 'kept' })).toEqual(ignores('data.note'))
    expect(await storedOrRefused(schema, { user_id: 'a' })).toEqual({ user_id: 'a' })
  })

  it('does not take a misspelled property for the default that has its value', async () => {
    const schema = z
      .object({ the_mail: z.object({ to: z.string(), isGift: z.boolean().default(false) }) })
      .transform(rename)
    expect(await storedOrRefused(schema, { the_mail: { to: 'a', is_gift: false } })).toEqual({ the_mail: { to: 'a' } })
  })
})

it('an extra property is not taken for a respelled field that has the same letters and value', async () => {
  const schema = z.looseObject({ user_id: z.string() }).transform(({ user_id }) => ({ userId: user_id }))
  expect(await storedOrRefused(schema, { USER_ID: 'a', user_id: 'a' })).toEqual(ignores('data.USER_ID'))
})

describe('a `preprocess` that turns all names into camel case', () => {
  const toCamelCase = renaming(camelCase)

  it('strips an extra property, although it reads it', async () => {
    const schema = z.preprocess(toCamelCase, z.object({ userId: z.string() }))
    expect(await storedOrRefused(schema, { user_id: 'a', new_field: 'SECRET' })).toEqual({ user_id: 'a' })
  })

  it('strips one in the items of a respelled list too', async () => {
    const line = z.preprocess(toCamelCase, z.object({ unitPrice: z.number() }))
    const schema = z.preprocess(toCamelCase, z.object({ orderLines: z.array(line) }))
    const given = { order_lines: [{ unit_price: 1, 'x-new': 'SECRET' }] }
    expect(await storedOrRefused(schema, given)).toEqual({ order_lines: [{ unit_price: 1 }] })
  })

  const zod = z.object({ userId: z.string(), salesChannel: z.enum(['web']).optional().catch(undefined) })
  const valibot = v.object({
    userId: v.string(),
    salesChannel: v.fallback(v.optional(v.picklist(['web'])), undefined),
  })
  const omitted = Schema.Struct({
    userId: Schema.String,
    salesChannel: Schema.optionalKey(Schema.Literal('web')).pipe(Schema.catchDecoding(() => Effect.succeedNone)),
  })
  const effectBehind = (change: Change): Codec =>
    Schema.Unknown.pipe(
      Schema.decodeTo(omitted, {
        decode: SchemaGetter.transform((all) => change(Object(all)) as typeof omitted.Encoded),
        encode: SchemaGetter.passthrough({ strict: false }),
      }),
    )
  const moving: Change = ({ via, ...rest }) => toCamelCase(via === undefined ? rest : { ...rest, sales_channel: via })

  it.each<[string, string, StandardSchema]>([
    ['Zod', 'sales_channel', z.preprocess(toCamelCase, zod)],
    ['Zod without undefined values', 'sales_channel', z.preprocess(toCamelCase, zod.transform(defined))],
    ['Zod and `overwrite`', 'sales_channel', z.preprocess(toCamelCase, zod.overwrite(defined as <T>(all: T) => T))],
    ['Zod and a new name', 'via', z.preprocess(moving, zod)],
    ['Zod and a new name, without undefined values', 'via', z.preprocess(moving, zod.transform(defined))],
    ['Valibot', 'sales_channel', v.pipe(v.any(), v.transform(toCamelCase), valibot, v.transform(defined))],
    ['Effect', 'sales_channel', effect(effectBehind(toCamelCase))],
    ['Effect with JSON Schema', 'via', effect(Schema.toStandardJSONSchemaV1(effectBehind(moving)))],
  ])('does not drop an invalid value that falls back to no value, with %s', async (_, name, schema) => {
    expect(await storedOrRefused(schema, { user_id: 'a', [name]: 'kiosk' })).toEqual(ignores(`data.${name}`))
    for (const clean of [{ user_id: 'a' }, { user_id: 'a', sales_channel: 'web' }])
      expect(await storedOrRefused(schema, clean)).toEqual(clean)
  })

  it('does not drop such a value if it is the only one that is respelled', async () => {
    const schema = z.preprocess(toCamelCase, zod.omit({ userId: true }))
    expect(await storedOrRefused(schema, { sales_channel: 'kiosk' })).toEqual(ignores('data.sales_channel'))
    expect(await storedOrRefused(schema, { pin: 'SECRET' })).toEqual({})
  })

  it('does not store an empty list under its new name, as if it were a default', async () => {
    const fields = v.object({ userId: v.string(), orderLines: v.array(v.object({})) })
    const schema = v.pipe(v.looseObject({}), v.transform(toCamelCase), fields)
    const given = { user_id: 'a', order_lines: [] }
    expect(await storedOrRefused(schema, given)).toBeOneOf([given, ignores('data.order_lines')])
  })

  it('does not drop a value that it moves into a field with a fallback', async () => {
    const move = ({ via, ...rest }: Properties) => toCamelCase({ ...rest, channel: via })
    const schema = z.preprocess(move, z.object({ userId: z.string(), channel: z.enum(['web', 'app']).catch('web') }))
    expect(await storedOrRefused(schema, { user_id: 'a', via: 'kiosk' })).toEqual(ignores('data.via'))
    expect(await storedOrRefused(schema, { user_id: 'a', via: 'app' })).toEqual({ user_id: 'a', via: 'app' })
  })
})

describe('a fallback to no value', () => {
  const zod = z.object({ kind: z.literal('order'), channel: z.enum(['web']).optional().catch(undefined) })
  const valibot = v.object({
    kind: v.literal('order'),
    channel: v.fallback(v.optional(v.picklist(['web'])), undefined),
  })
  const arkChannel = type('unknown').pipe((value) => (value === 'web' ? value : undefined))
  const omitted = Schema.Struct({
    kind: Schema.Literal('order'),
    channel: Schema.optionalKey(Schema.Literal('web')).pipe(Schema.catchDecoding(() => Effect.succeedNone)),
  })

  const DECLARING: [string, StandardSchema][] = [
    ['Zod', zod],
    ['Zod in a plain union', z.union([z.string(), zod])],
    ['Zod behind a copy', z.preprocess(copy, zod)],
    ['Zod and a new name', zod.transform(({ kind, channel }) => ({ kind, via: channel })).or(z.null())],
    ['Zod without undefined values', zod.transform(defined)],
    [
      'Zod with other names, and without undefined values',
      zod
        .transform(defined)
        .transform(renaming((name) => name.toUpperCase()))
        .or(z.null()),
    ],
    ['Valibot', valibot],
  ]
  const UNDECLARING: [string, StandardSchema][] = [
    ['ArkType', type({ '+': 'delete', kind: "'order'", 'channel?': arkChannel })],
    ['Effect', effect(omitted)],
    ['Effect in a union', effect(Schema.Union([Schema.Struct({ kind: Schema.Literal('refund') }), omitted]))],
  ]

  const SCHEMAS = [...DECLARING, ...UNDECLARING]

  it.each(SCHEMAS)('stores `null` as given, which a key does not compare, with %s', async (_, schema) => {
    const control = await storedEvent(schema, { kind: 'order' })
    const stored = await storedEvent(schema, { kind: 'order', channel: null, pin: null })
    expect(stored).toEqual({ ...control, data: { kind: 'order', channel: null } })
  })

  it.each(DECLARING)('stores an invalid value as given, with %s', async (_, schema) => {
    const given = { kind: 'order', channel: 'kiosk' }
    expect(await storedOrRefused(schema, { ...given, pin: 'SECRET' })).toEqual(given)
  })

  it.each(UNDECLARING)('is refused for an invalid value, because %s does not show it', async (_, schema) => {
    expect(await storedOrRefused(schema, { kind: 'order', channel: 'kiosk' })).toEqual(ignores('data.channel'))
  })

  it.each(SCHEMAS)('stores a valid value or none, and no extra property, with %s', async (_, schema) => {
    for (const clean of [{ kind: 'order', channel: 'web' }, { kind: 'order' }])
      for (const extra of [{}, { pin: 'SECRET' }])
        expect(await storedOrRefused(schema, { ...clean, ...extra })).toEqual(clean)
  })

  it('is refused for an invalid object, whose extra properties are not removed instead', async () => {
    const schema = z.object({ gift: z.object({ to: z.string() }).optional().catch(undefined) })
    expect(await storedOrRefused(schema, { gift: { for: 'Ada' } })).toEqual(ignores('data[…].for'))
    expect(await storedOrRefused(schema, { gift: { to: 'Ada', pin: 'SECRET' } })).toEqual({ gift: { to: 'Ada' } })
  })

  const isWeb = (value: unknown): boolean => value === 'web'
  it.each<[string, z.ZodType]>([
    ['a date', z.coerce.date().optional().catch(undefined)],
    ['`unknown` with a rule', z.unknown().refine(isWeb).optional().catch(undefined)],
  ])('is not taken for an omitted `unknown` field if its type is %s', async (_, channel) => {
    const schema = z.object({ channel }).transform(defined)
    expect(await storedOrRefused(schema, { channel: 'kiosk' })).toEqual({ channel: 'kiosk' })
  })

  const iban = z.object({ iban: z.string() })
  it.each<[string, StandardSchema]>([
    ['a branch of Zod that fails', z.union([z.object({ pin: z.string(), card: z.string() }), iban])],
    [
      'a branch of Valibot that fails',
      v.union([v.object({ pin: v.string(), card: v.string() }), v.object({ iban: v.string() })]),
    ],
    [
      'a branch of Effect that fails',
      effect(
        Schema.Union([
          Schema.Struct({ pin: Schema.String, card: Schema.String }),
          Schema.Struct({ iban: Schema.String }),
        ]),
      ),
    ],
    ['a transform that unsets it', iban.loose().transform((all) => ({ ...all, pin: undefined }))],
    ['a transform that omits it', iban.loose().transform(({ pin: _, ...rest }) => rest)],
    ['an omitted `unknown` field', iban.extend({ pin: z.unknown().optional() }).transform(({ iban }) => ({ iban }))],
    ['an omitted `any` field', iban.extend({ pin: z.any().optional() }).transform(({ iban }) => ({ iban }))],
  ])('is told from a stripped property that is read by %s', async (_, schema) => {
    expect(await storedOrRefused(schema, { iban: 'DE1', pin: 'SECRET' })).toEqual({ iban: 'DE1' })
  })
})

describe('a long list of a plain union inside another one', () => {
  const uuid = (n: number): string => `0b6f3c1e-5a52-4c0e-9d57-${String(n).padStart(12, '0')}`
  const cards = (length: number) => Array.from({ length }, (_, n) => ({ kind: 'card', token: uuid(n) }))
  const zodCard = z.object({ kind: z.literal('card'), token: z.uuid() })
  const zodCash = z.object({ kind: z.literal('cash') })
  const valibotCard = v.object({ kind: v.literal('card'), token: v.pipe(v.string(), v.uuid()) })
  const arkCard = type({ '+': 'delete', kind: "'card'", token: 'string.uuid' })
  const effectCard = Schema.Struct({ kind: Schema.Literal('card'), token: Schema.String.check(Schema.isUUID()) })
  const effectCash = Schema.Struct({ kind: Schema.Literal('cash') })

  describe.each<[string, Change]>([
    ['renames', ({ kind, token }) => ({ kind, id: token })],
    ['converts', ({ kind, token }) => ({ kind, id: `card/${token}` })],
  ])('whose one branch %s a property', (_, change) => {
    it.each<[string, StandardSchema]>([
      ['Zod', z.array(z.union([zodCard.transform(change), zodCash])).or(z.null())],
      [
        'Valibot',
        v.union([
          v.array(v.union([valibotThen(valibotCard, change), v.object({ kind: v.literal('cash') })])),
          v.null(),
        ]),
      ],
      [
        'ArkType',
        arkCard
          .pipe((all) => change(all))
          .or({ '+': 'delete', kind: "'cash'" })
          .array()
          .or('null'),
      ],
      ['Effect', effect(Schema.NullOr(Schema.Array(Schema.Union([effectThen(effectCard, change), effectCash]))))],
    ])('does not store it in an item of the other branch, and stores 600 clean items, with %s', async (_, schema) => {
      const stored = await storedOrRefused(schema, [...cards(19), { kind: 'cash', token: uuid(3) }])
      expect(stored).toBeOneOf([ignores('data[…].token'), [...cards(19), { kind: 'cash' }]])

      const clean = [...cards(599), { kind: 'cash' }]
      expect(await storedOrRefused(schema, clean)).toEqual(clean)
    })
  })

  const inOwnList = (card: z.ZodType) => z.array(z.union([card, z.object({ iban: z.string() })])).or(z.null())
  const bankCard = z.object({ token: z.uuid(), bank: z.string() })
  const convert: Change = ({ token, ...rest }) => ({ id: `card/${token}`, ...rest })
  const valibotBankCard = valibotThen(v.object({ token: v.pipe(v.string(), v.uuid()), bank: v.string() }), convert)
  const effectBankCard = Schema.Struct({ token: Schema.String.check(Schema.isUUID()), bank: Schema.String })
  const effectItem = Schema.Union([effectThen(effectBankCard, convert), Schema.Struct({ iban: Schema.String })])

  it.each<[string, StandardSchema]>([
    ['Zod and a new name', inOwnList(bankCard.transform(({ token, bank }) => ({ id: token, bank })))],
    ['Zod', inOwnList(bankCard.transform(convert))],
    ['Valibot', v.union([v.array(v.union([valibotBankCard, v.object({ iban: v.string() })])), v.null()])],
    ['Effect', effect(Schema.NullOr(Schema.Array(effectItem)))],
  ])('does not store it if the branches share no field either, with %s', async (_, schema) => {
    const clean = cards(19).map(({ token }) => ({ token, bank: 'b' }))
    expect(await storedOrRefused(schema, [...clean, { iban: 'DE1', token: uuid(99) }])).toEqual(
      ignores('data[…].token'),
    )
    expect(await storedOrRefused(schema, [...clean, { iban: 'DE1' }])).toEqual([...clean, { iban: 'DE1' }])
  })

  it('does not run once for each item if each has other names', async () => {
    const schema = inOwnList(bankCard.loose().transform(convert))
    const validate = vi.fn(schema['~standard'].validate)
    const clean = cards(60).map(({ token }, n) => ({ token, bank: 'b', [`note_${n}`]: n }))
    expect(await storedOrRefused({ '~standard': { ...schema['~standard'], validate } }, clean)).toEqual(clean)
    expect(validate.mock.calls.length).toBeLessThan(60)
  })
})

it('a schema as SDK generators make them runs at most ten times for a write, also with an extra property', async () => {
  const { schema, data } = generatedSchema()
  for (const extra of [{}, { new_field: 'SECRET' }]) {
    const validate = vi.fn(schema['~standard'].validate)
    expect(await storedOrRefused({ '~standard': { ...schema['~standard'], validate } }, { ...data, ...extra })).toEqual(
      data,
    )
    expect(validate.mock.calls.length).toBeLessThanOrEqual(10)
  }
})
