import { randomUUID } from 'node:crypto'
import { type Type, type } from 'arktype'
import * as Effect from 'effect/Effect'
import * as Schema from 'effect/Schema'
import * as SchemaGetter from 'effect/SchemaGetter'
import * as v from 'valibot'
import { z } from 'zod'
import * as mini from 'zod/mini'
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

export const LIBRARIES = {
  Zod: (shape) => build(ZOD, shape),
  // Zod Mini has the same definitions as Zod, but no JSON Schema.
  'Zod Mini': (shape) => mini.lazy(() => build(ZOD, shape)),
  Valibot: (shape) => build(VALIBOT, shape),
  ArkType: (shape) => ark(build(ARKTYPE, shape)),
  Effect: (shape) => Schema.toStandardSchemaV1(build(EFFECT, shape)),
} satisfies Record<string, (shape: Shape) => StandardSchema>
