import { randomUUID } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as Effect from 'effect-3/Effect'
import * as Schema from 'effect-3/Schema'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { z } from 'zod/v3'
import type { StandardSchema } from '../../../../src/event/define-event.ts'
import { describe as describeSchema } from '../../../../src/event/schema/describe.ts'
import { storedOrRefused } from '../../../support/setups/stored-event.ts'

const fill = (all: unknown) => ({ ...Object(all), token: Object(all).token || 'SECRET' })
const A = { kind: 'a' }
const B = { kind: 'b' }
const DEFAULTED = { kind: 'b', token: 'none' }

/** `filling` takes `A` and fills in a secret. `other` takes `B` and has a default for the same property. */
type Around<Part> = [string, (part: Part) => StandardSchema, (data: object) => unknown]
function itTellsThemApart<Part>(filling: Part, other: Part, rows: Around<Part>[]) {
  it.each(rows)('stores a default, and no secret that a transform fills in, in %s', async (_, around, wrap) => {
    expect(await storedOrRefused(around(filling), wrap(A))).toEqual(wrap(A))
    expect(await storedOrRefused(around(filling), wrap({ ...A, token: 'own' }))).toEqual(wrap({ ...A, token: 'own' }))
    expect(await storedOrRefused(around(other), wrap(B))).toEqual(wrap(DEFAULTED))
  })
}
const itself = (data: object) => data

describe('Zod 3', () => {
  const filling = z.object({ kind: z.literal('a'), token: z.string().optional() }).transform(fill)
  const other = z.object({ kind: z.literal('b'), token: z.string().default('none') })
  const treeOf = (part: z.ZodTypeAny) => {
    const tree: z.ZodTypeAny = z.lazy(() => z.union([part, z.array(tree)]))
    return tree
  }

  itTellsThemApart<z.ZodTypeAny>(filling, other, [
    ['an object', (part) => part, itself],
    ['a union', () => z.union([filling, other]), itself],
    ['a preprocess', (part) => z.preprocess((all) => structuredClone(all), part), itself],
    ['a refinement and a brand', (part) => part.refine(Boolean).brand('card'), itself],
    ['a pipe', (part) => part.pipe(z.object({ kind: z.string(), token: z.string() })), itself],
    ['an intersection', (part) => z.object({ id: z.number() }).and(part), (data) => ({ ...data, id: 1 })],
    ['an optional field', (part) => z.object({ card: part.nullish() }), (card) => ({ card })],
    ['a record', (part) => z.record(part), (ada) => ({ ada })],
    ['a catchall', (part) => z.object({}).catchall(part), (ada) => ({ ada })],
    ['a tuple', (part) => z.tuple([part]).rest(part), (data) => [data, data]],
    ['a recursive schema', treeOf, (data) => [[data]]],
  ])

  it.each<[string, StandardSchema]>([
    ['a preprocess', z.preprocess(fill, z.object({ token: z.string() }))],
    [
      'a loose object',
      z
        .object({})
        .passthrough()
        .transform(fill)
        .pipe(z.object({ token: z.string() })),
    ],
    [
      'a default that `partial` skips',
      z
        .object({ token: z.string().default('none') })
        .partial()
        .transform(fill),
    ],
    ['an empty default', z.object({ token: z.string().default('') }).transform(fill)],
  ])('stores no secret, with %s', async (_, schema) => {
    expect(await storedOrRefused(schema, {})).toEqual({})
  })

  it('stores no secret of a branch that takes the data after a preprocess or a coercion', async () => {
    const moved = z.preprocess(
      (all) => ({ ...Object(all), kind: Object(all).kind === 'b' ? 'a' : '' }),
      z.union([filling, other]),
    )
    expect(await storedOrRefused(moved, B)).toEqual(B)

    const coercing = z.object({ kind: z.string(), isTest: z.coerce.boolean(), token: z.string().optional() })
    expect(await storedOrRefused(z.union([coercing.transform(fill), other]), B)).not.toHaveProperty('token')
  })

  it.each([
    ['a literal', z.literal('a')],
    ['an enum', z.enum(['a', 'c'])],
    ['a native enum', z.nativeEnum({ A: 'a' })],
  ])('finds the branch with a fallback by %s', async (_, kind) => {
    const lenient = z.object({ kind: z.literal('b'), seats: z.number().optional().catch(undefined) })
    const schema = z.discriminatedUnion('kind', [z.object({ kind, seats: z.number() }), lenient])
    expect(await storedOrRefused(schema, { ...B, seats: 'many' })).toEqual({ ...B, seats: 'many' })
  })

  it('declares nothing about the output of a transform, which can drop a name', () => {
    expect(JSON.stringify(describeSchema(other).output)).toContain('token')
    expect(JSON.stringify(describeSchema(other.transform(fill)).output)).not.toContain('token')
  })

  it('stores a generated default, and the defaults inside a default', async () => {
    const limits = z.object({ day: z.number().default(5) }).default({})
    const stored = await storedOrRefused(z.object({ id: z.string().default(randomUUID), limits }), {})
    expect(stored).toEqual({ id: expect.stringMatching(/^[\da-f-]{36}$/), limits: { day: 5 } })
  })

  it('stores an invalid value with a declared fallback as given', async () => {
    const schema = z.object({ channel: z.enum(['web', 'unknown']).catch('unknown') })
    expect(await storedOrRefused(schema, { channel: 'kiosk', pin: 'SECRET' })).toEqual({ channel: 'kiosk' })
  })
})

describe('Effect 3', () => {
  type Part = Schema.Schema.AnyNoContext
  const standard = (schema: Part) => Schema.standardSchemaV1(schema)
  const decoding = (from: Part, to: Part, decode: (all: unknown) => unknown): Part =>
    Schema.transform(from, to, { strict: false, decode, encode: (all) => all })
  const filled = Schema.Struct({ kind: Schema.String, token: Schema.String })
  const filling = decoding(
    Schema.Struct({ kind: Schema.Literal('a'), token: Schema.optional(Schema.String) }),
    filled,
    fill,
  )
  const none = Schema.optionalWith(Schema.String, { default: () => 'none' })
  const other = Schema.Struct({ kind: Schema.Literal('b'), token: none })
  const treeOf = (part: Part) => {
    const tree: Part = Schema.suspend(() => Schema.Union(part, Schema.Array(tree)))
    return standard(tree)
  }

  itTellsThemApart<Part>(filling, other, [
    ['a struct', standard, itself],
    ['a union', () => standard(Schema.Union(filling, other)), itself],
    ['a preprocess', (part) => standard(decoding(Schema.Unknown, part, (all) => structuredClone(all))), itself],
    ['a refinement', (part) => standard(part.pipe(Schema.filter(Boolean))), itself],
    ['an optional field', (part) => standard(Schema.Struct({ card: Schema.optional(part) })), (card) => ({ card })],
    ['a record', (part) => standard(Schema.Record({ key: Schema.String, value: part })), (ada) => ({ ada })],
    ['a tuple', (part) => standard(Schema.Tuple([part], part)), (data) => [data, data]],
    ['a recursive schema', treeOf, (data) => [[data]]],
  ])

  it('stores no secret in a field that may be `null`, beside a default', async () => {
    const token = Schema.optionalWith(Schema.String, { nullable: true })
    const schema = standard(decoding(Schema.Struct({ token, depot: none }), Schema.Any, fill))
    expect(await storedOrRefused(schema, {})).toEqual({ depot: 'none' })
  })

  it('tells a default from a secret by the name that the input has', async () => {
    const renamedBack = (field: Schema.Struct.Field) =>
      standard(decoding(Schema.Struct({ token: field }) as never, Schema.Any, (all) => ({ key: fill(all).token })))
    const lacking = Schema.propertySignature(Schema.UndefinedOr(Schema.String))
    expect(await storedOrRefused(renamedBack(none.pipe(Schema.fromKey('key'))), {})).toEqual({ key: 'none' })
    expect(await storedOrRefused(renamedBack(lacking.pipe(Schema.fromKey('key'))), {})).toEqual({})
  })

  const orWeb = { decodingFallback: () => Effect.succeed('web' as const) }

  it.each<[string, Schema.Struct.Fields]>([
    ['an exact optional field', { note: Schema.optionalWith(Schema.String, { exact: true }) }],
    ['a field with a fallback', { channel: Schema.Literal('web', 'app').annotations(orWeb) }],
  ])('stores no secret of a branch that takes the data without %s', async (_, fields) => {
    const first = Schema.Struct({ ...fields, kind: Schema.String, token: Schema.optional(Schema.String) })
    const schema = standard(Schema.Union(decoding(first as Part, filled, fill), other))
    expect(await storedOrRefused(schema, B)).toEqual(B)
  })

  class Card extends Schema.Class<Card>('Card')({ kind: Schema.String, token: none }) {}
  const beside = (kind: Part) => Schema.Union(Schema.Struct({ kind }), other)
  const lax = Schema.Struct({ kind: Schema.String, token: Schema.optional(Schema.String) })

  it.each<[string, Part]>([
    ['a class', Card],
    [
      'a struct between two transforms',
      decoding(
        Schema.Unknown,
        decoding(other, filled, (all) => all),
        (all) => all,
      ),
    ],
    ['a union with several literals as a discriminator', beside(Schema.Literal('a', 'c'))],
    ['a union with an enum as a discriminator', beside(Schema.Enums({ A: 'a' }))],
    [
      'a middle step',
      decoding(
        lax,
        decoding(other, filled, (all) => all),
        (all) => all,
      ),
    ],
    ['a class in a middle step', decoding(lax, decoding(Card, filled, itself as never), itself as never)],
    ['a later step', Schema.compose(lax, other, { strict: false })],
  ])('stores the default of %s', async (_, schema) => {
    expect(await storedOrRefused(standard(schema), B)).toEqual(DEFAULTED)
  })

  it.each<[string, (part: Part) => Part, Part, (data: object) => unknown]>([
    ['a record', (part) => Schema.Record({ key: Schema.String, value: part }), other, (ada) => ({ ada })],
    ['a tuple', (part) => Schema.Tuple(part), other, (data) => [data]],
    ['a suspended schema', (part) => Schema.suspend(() => part), other, itself],
    ['a class in a list', (part) => Schema.Array(part), Card, (data) => [data]],
  ])('stores the default that a later step has in %s', async (_, around, later, wrap) => {
    const schema = standard(decoding(around(lax), around(later), (all) => all))
    expect(await storedOrRefused(schema, wrap(B))).toEqual(wrap(DEFAULTED))
  })
})

describe("Valibot's `lazy` that reads its input", () => {
  const filling = v.pipe(
    v.object({ kind: v.literal('a'), token: v.optional(v.string()) }),
    v.transform((all) => fill(all)),
  )
  const other = v.object({ kind: v.literal('b'), token: v.optional(v.string(), 'none') })
  const card = v.lazy((input) => (Object(input).kind === 'a' ? filling : other))
  const tree: v.GenericSchema = v.lazy((input) => (Array.isArray(input) ? v.array(tree) : card))

  itTellsThemApart<v.GenericSchema>(filling, other, [
    ['a choice by the kind', () => card, itself],
    ['an optional field', () => v.object({ card: v.optional(card) }), (data) => ({ card: data })],
    ['a recursive schema', () => tree, (data) => [[data]]],
  ])

  it('stores the default of a later step in the pipe that it chooses', async () => {
    const piped = v.pipe(v.object({ kind: v.literal('b'), token: v.optional(v.string()) }), other)
    const choice = v.lazy((input) => (Object(input).kind === 'a' ? filling : piped))
    expect(await storedOrRefused(choice, B)).toEqual(DEFAULTED)
    expect(await storedOrRefused(v.object({ card: choice }), { card: B })).toEqual({ card: DEFAULTED })
  })

  it('does not multiply the branches of a recursive union that it builds in each call', async () => {
    let calls = 0
    const chain: v.GenericSchema = v.lazy((_input) => {
      calls += 1
      return v.union([v.object({ ...other.entries, next: v.optional(chain) }), v.object({ next: v.optional(chain) })])
    })
    const chainOf = (link: object, length: number): object =>
      length > 1 ? { ...link, next: chainOf(link, length - 1) } : link
    expect(await storedOrRefused(chain, chainOf(B, 12))).toEqual(chainOf(DEFAULTED, 12))
    expect(calls).toBeLessThan(200)
  })

  it('stores a default if a preprocess has changed the choice', async () => {
    const lower = v.transform((all) => ({ ...Object(all), kind: Object(all).kind?.toLowerCase() }))
    const choice = v.lazy((input) => (Object(input).kind === 'b' ? other : filling))
    const schema = v.pipe(v.any(), lower, choice)
    expect(await storedOrRefused(schema, { kind: 'B' })).toEqual({ kind: 'B', token: 'none' })

    const lowerCard = v.transform((all) => ({ card: lower.operation(Object(all).card) }))
    const around = v.pipe(v.any(), lowerCard, v.object({ card: choice }))
    expect(await storedOrRefused(around, { card: { kind: 'B' } })).toEqual({ card: { kind: 'B', token: 'none' } })
  })

  it('keeps no schema that it has built for a write', async () => {
    const built: WeakRef<object>[] = []
    const schema = v.lazy((_input) => {
      const fresh = v.object(other.entries)
      built.push(new WeakRef(fresh))
      return fresh
    })
    expect(await storedOrRefused(schema, B)).toEqual(DEFAULTED)

    await setImmediate()
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    expect(built.filter((one) => one.deref())).toEqual([])
    expect(await storedOrRefused(schema, B)).toEqual(DEFAULTED)
  })

  it('stores a default if it would throw for a value that an earlier side of a union takes', async () => {
    const byVersion = v.lazy((input) => (Object(input).meta.version === 1 ? filling : other))
    expect(await storedOrRefused(v.union([other, byVersion]), B)).toEqual(DEFAULTED)
  })
})
