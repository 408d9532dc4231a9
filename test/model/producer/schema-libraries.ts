import { randomUUID } from 'node:crypto'
import { type Type, type } from 'arktype'
import * as Effect from 'effect/Effect'
import * as Schema from 'effect/Schema'
import * as SchemaGetter from 'effect/SchemaGetter'
import * as Effect3 from 'effect-3/Effect'
import * as Schema3 from 'effect-3/Schema'
import * as v from 'valibot'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'
import type { StandardSchema } from '../../../src/event/define-event.ts'
import { CHANGES, COUNT, DEPOT, FALLBACK, type Leaf, mapValues, type Shape } from './schema-shapes.ts'

type Transform = (value: unknown) => unknown

/** How a library spells each part of a shape. */
type Library<Part> = {
  readonly leaves: Readonly<Record<Leaf | 'left' | 'right' | 'null', Part>>
  readonly object: (fields: Record<string, Part>) => Part
  readonly list: (item: Part) => Part
  readonly record: (item: Part) => Part
  readonly union: (left: Part, right: Part) => Part
  readonly before: (inner: Part, change: Transform) => Part
  readonly after: (inner: Part, change: Transform) => Part
}

function build<Part>(library: Library<Part>, shape: Shape): Part {
  const part = (inner: Shape): Part => build(library, inner)
  switch (shape.kind) {
    case 'object':
      return library.object(mapValues(shape.fields, part))
    case 'list':
    case 'record':
      return library[shape.kind](part(shape.item))
    case 'union':
      return library.union(part(shape.left), part(shape.right))
    case 'nullable':
      return library.union(part(shape.inner), library.leaves.null)
    case 'before':
    case 'after':
      return library[shape.kind](part(shape.inner), CHANGES[shape.change])
    default:
      return library.leaves[shape.kind]
  }
}

const toDate = (text: unknown): Date => new Date(String(text))
const toCents = (euros: unknown): number => Number(euros) * 100
const newId = (): string => randomUUID()

const zodLenient = z.enum(['up', 'down']).optional().catch(undefined)
const ZOD: Library<z.ZodType> = {
  leaves: {
    text: z.string(),
    trimmed: z.string().trim(),
    date: z.coerce.date(),
    choice: z.enum(['up', 'down']),
    optional: z.string().optional(),
    unknown: z.unknown(),
    count: z.number().default(COUNT),
    id: z.string().default(newId),
    fallback: z.number().catch(FALLBACK),
    uuid: z.uuid(),
    cents: z.number().default(2).transform(toCents),
    orEmpty: z
      .array(z.string())
      .optional()
      .transform((all) => all ?? []),
    orNull: z
      .string()
      .nullish()
      .transform((text) => text ?? null),
    lenient: zodLenient,
    kiosk: zodLenient,
    channel: z.enum(['up', 'down', 'other']).catch('other'),
    depot: z.string().default(DEPOT),
    null: z.null(),
    left: z.literal('left'),
    right: z.literal('right'),
  },
  object: (fields) => z.object(fields),
  list: (item) => z.array(item),
  record: (item) => z.record(z.string(), item),
  union: (left, right) => z.union([left, right]),
  before: (inner, change) => z.preprocess(change, inner),
  after: (inner, change) => inner.transform(change),
}

const zod3Lenient = z3.enum(['up', 'down']).optional().catch(undefined)
const ZOD_3: Library<z3.ZodTypeAny> = {
  leaves: {
    text: z3.string(),
    trimmed: z3.string().trim(),
    date: z3.coerce.date(),
    choice: z3.enum(['up', 'down']),
    optional: z3.string().optional(),
    unknown: z3.unknown(),
    count: z3.number().default(COUNT),
    id: z3.string().default(newId),
    fallback: z3.number().catch(FALLBACK),
    uuid: z3.string().uuid(),
    cents: z3.number().default(2).transform(toCents),
    orEmpty: z3
      .array(z3.string())
      .optional()
      .transform((all) => all ?? []),
    orNull: z3
      .string()
      .nullish()
      .transform((text) => text ?? null),
    lenient: zod3Lenient,
    kiosk: zod3Lenient,
    channel: z3.enum(['up', 'down', 'other']).catch('other'),
    depot: z3.string().default(DEPOT),
    null: z3.null(),
    left: z3.literal('left'),
    right: z3.literal('right'),
  },
  object: (fields) => z3.object(fields),
  list: (item) => z3.array(item),
  record: (item) => z3.record(item),
  union: (left, right) => z3.union([left, right]),
  before: (inner, change) => z3.preprocess(change, inner),
  after: (inner, change) => inner.transform(change),
}

const valibotLenient = v.fallback(v.optional(v.picklist(['up', 'down'])), undefined)
const VALIBOT: Library<v.GenericSchema> = {
  leaves: {
    text: v.string(),
    trimmed: v.pipe(v.string(), v.trim()),
    date: v.pipe(
      v.string(),
      v.transform((text) => toDate(text)),
    ),
    choice: v.picklist(['up', 'down']),
    optional: v.optional(v.string()),
    unknown: v.unknown(),
    count: v.optional(v.number(), COUNT),
    id: v.optional(v.string(), newId),
    fallback: v.fallback(v.number(), FALLBACK),
    uuid: v.pipe(v.string(), v.uuid()),
    cents: v.pipe(
      v.optional(v.number(), 2),
      v.transform((euros) => toCents(euros)),
    ),
    orEmpty: v.pipe(
      v.optional(v.array(v.string()), () => undefined),
      v.transform((all) => all ?? []),
    ),
    orNull: v.pipe(
      v.nullish(v.string(), () => undefined),
      v.transform((text) => text ?? null),
    ),
    lenient: valibotLenient,
    kiosk: valibotLenient,
    channel: v.fallback(v.picklist(['up', 'down', 'other']), 'other'),
    depot: v.optional(v.string(), DEPOT),
    null: v.null(),
    left: v.literal('left'),
    right: v.literal('right'),
  },
  object: (fields) => v.object(fields),
  list: (item) => v.array(item),
  record: (item) => v.record(v.string(), item),
  union: (left, right) => v.union([left, right]),
  before: (inner, change) => v.pipe(v.unknown(), v.transform(change), inner),
  after: (inner, change) => v.pipe(inner, v.transform(change)),
}

const ark = (definition: unknown): Type => type.raw(definition) as Type
const arkLenient = [type('unknown').pipe((value) => (value === 'up' || value === 'down' ? value : undefined)), '?']
const ARKTYPE: Library<unknown> = {
  leaves: {
    text: 'string',
    trimmed: 'string.trim',
    date: type('string').pipe(toDate),
    choice: "'up' | 'down'",
    optional: 'string?',
    unknown: 'unknown',
    count: `number = ${COUNT}`,
    id: ['string', '=', newId],
    fallback: type('unknown').pipe((value) => (typeof value === 'number' ? value : FALLBACK)),
    uuid: 'string.uuid',
    cents: [type('number').pipe(toCents), '=', 2],
    orEmpty: [type('string[] | null').pipe((all) => all ?? []), '=', null],
    orNull: [type('string | null | false').pipe((text) => text || null), '=', false],
    lenient: arkLenient,
    kiosk: arkLenient,
    channel: type('unknown').pipe((value) => (value === 'up' || value === 'down' ? value : 'other')),
    depot: `string = '${DEPOT}'`,
    null: 'null',
    left: "'left'",
    right: "'right'",
  },
  object: (fields) => ark({ '+': 'delete', ...fields }),
  list: (item) => ark(item).array(),
  record: (item) => ark({ '[string]': item }),
  union: (left, right) => ark([left, '|', right]),
  before: (inner, change) => type('unknown').pipe((value) => change(value), ark(inner)),
  after: (inner, change) => ark(inner).pipe((value) => change(value)),
}

type Codec = Schema.Codec<unknown>
const decoding = (from: Codec, to: Codec, change: Transform): Codec =>
  from.pipe(Schema.decodeTo(to, { decode: SchemaGetter.transform(change), encode: SchemaGetter.passthrough() }))
const orElse = (from: Codec, given: unknown, change: Transform): Codec =>
  decoding(from, Schema.Unknown, change).pipe(Schema.withDecodingDefaultKey(Effect.succeed(given)))
const effectLenient = Schema.optionalKey(Schema.Literals(['up', 'down'])).pipe(
  Schema.catchDecoding(() => Effect.succeedNone),
)
const EFFECT: Library<Codec> = {
  leaves: {
    text: Schema.String,
    trimmed: Schema.Trim,
    date: Schema.DateFromString,
    choice: Schema.Literals(['up', 'down']),
    optional: Schema.optionalKey(Schema.String),
    unknown: Schema.Unknown,
    count: Schema.Number.pipe(Schema.withDecodingDefaultKey(Effect.succeed(COUNT))),
    id: Schema.String.pipe(Schema.withDecodingDefaultKey(Effect.sync(newId))),
    fallback: Schema.Number.pipe(Schema.catchDecoding(() => Effect.succeedSome(FALLBACK))),
    uuid: Schema.String.check(Schema.isUUID()),
    cents: orElse(Schema.Number, 2, toCents),
    orEmpty: orElse(Schema.NullOr(Schema.Array(Schema.String)), null, (all) => all ?? []),
    orNull: orElse(Schema.NullOr(Schema.String), '', (text) => text || null),
    lenient: effectLenient,
    kiosk: Schema.optional(Schema.Literals(['up', 'down'])).pipe(
      Schema.catchDecoding(() => Effect.succeedSome(undefined)),
    ),
    channel: Schema.Literals(['up', 'down', 'other']).pipe(
      Schema.catchDecoding(() => Effect.succeedSome('other' as const)),
    ),
    depot: Schema.String.pipe(Schema.withDecodingDefaultKey(Effect.succeed(DEPOT))),
    null: Schema.Null,
    left: Schema.Literal('left'),
    right: Schema.Literal('right'),
  },
  object: (fields) => Schema.Struct(fields),
  list: (item) => Schema.Array(item),
  record: (item) => Schema.Record(Schema.String, item),
  union: (left, right) => Schema.Union([left, right]),
  before: (inner, change) => decoding(Schema.Unknown, inner, change),
  after: (inner, change) => decoding(inner, Schema.Unknown, change),
}

type Codec3 = Schema3.Schema.AnyNoContext
const decoding3 = (from: Codec3, to: Codec3, change: Transform): Codec3 =>
  Schema3.transform(from, to, { strict: false, decode: change, encode: (value) => value })
const catching3 = (from: Codec3, value: unknown): Codec3 =>
  from.annotations({ decodingFallback: () => Effect3.succeed(value) })
const effect3Lenient = Schema3.optional(catching3(Schema3.UndefinedOr(Schema3.Literal('up', 'down')), undefined))
const EFFECT_3: Library<Schema3.Struct.Field> = {
  leaves: {
    text: Schema3.String,
    trimmed: Schema3.Trim,
    date: Schema3.DateFromString,
    choice: Schema3.Literal('up', 'down'),
    optional: Schema3.optional(Schema3.String),
    unknown: Schema3.Unknown,
    count: Schema3.optionalWith(Schema3.Number, { default: () => COUNT }),
    id: Schema3.optionalWith(Schema3.String, { default: newId }),
    fallback: catching3(Schema3.Number, FALLBACK),
    uuid: Schema3.UUID,
    cents: decoding3(Schema3.UndefinedOr(Schema3.Number), Schema3.Unknown, (euros) => toCents(euros ?? 2)),
    orEmpty: decoding3(Schema3.NullishOr(Schema3.Array(Schema3.String)), Schema3.Unknown, (all) => all ?? []),
    orNull: decoding3(Schema3.NullishOr(Schema3.String), Schema3.Unknown, (text) => text ?? null),
    lenient: effect3Lenient,
    kiosk: effect3Lenient,
    channel: catching3(Schema3.Literal('up', 'down', 'other'), 'other'),
    depot: Schema3.optionalWith(Schema3.String, { default: () => DEPOT }),
    null: Schema3.Null,
    left: Schema3.Literal('left'),
    right: Schema3.Literal('right'),
  },
  object: (fields) => Schema3.Struct(fields),
  list: (item) => Schema3.Array(item as Codec3),
  record: (item) => Schema3.Record({ key: Schema3.String, value: item as Codec3 }),
  union: (left, right) => Schema3.Union(left as Codec3, right as Codec3),
  before: (inner, change) => decoding3(Schema3.Unknown, inner as Codec3, change),
  after: (inner, change) => decoding3(inner as Codec3, Schema3.Unknown, change),
}

export const LIBRARIES = {
  Zod: (shape) => build(ZOD, shape),
  // Zod Mini has the same definitions as Zod, but no JSON Schema.
  'Zod Mini': (shape) => mini.lazy(() => build(ZOD, shape)),
  'Zod 3': (shape) => build(ZOD_3, shape),
  Valibot: (shape) => build(VALIBOT, shape),
  ArkType: (shape) => ark(build(ARKTYPE, shape)),
  Effect: (shape) => Schema.toStandardSchemaV1(build(EFFECT, shape)),
  'Effect 3': (shape) => Schema3.standardSchemaV1(build(EFFECT_3, shape) as Codec3),
} satisfies Record<string, (shape: Shape) => StandardSchema>
