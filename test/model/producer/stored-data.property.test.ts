import { randomUUID } from 'node:crypto'
import { gunzipSync } from 'node:zlib'
import { type Type, type } from 'arktype'
import fc from 'fast-check'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { type StandardSchema, validateData } from '../../../src/event/define-event.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'
import { runs } from '../runs.ts'

/** A schema in no library's words. An `id` has a generated default, and a `count` a constant one. */
type Shape =
  | { readonly kind: 'text' | 'date' | 'id' | 'count' }
  | { readonly kind: 'list'; readonly item: Shape }
  | { readonly kind: 'object'; readonly fields: Readonly<Record<string, Shape>>; readonly change: Change }

type Change = keyof typeof CHANGES
type Properties = Record<string, unknown>

const CHANGES = {
  none: undefined,
  rename: (all: Properties) => Object.fromEntries(Object.entries(all).map(([name, value]) => [`new_${name}`, value])),
  wrap: (all: Properties) => ({ all }),
  addToken: (all: Properties) => ({ ...all, token: 'SECRET' }),
}

/** A default is stored by its place in the output, so ids stand only where no transform moves them. */
function shapes(depth: number, isInPlace: boolean): fc.Arbitrary<Shape> {
  const leaf = fc.constantFrom<Shape>(
    { kind: 'text' },
    { kind: 'date' },
    { kind: 'count' },
    ...(isInPlace ? [{ kind: 'id' } as const] : []),
  )
  return fc.constantFrom<Change>('none', 'none', 'rename', 'wrap', 'addToken').chain((change) => {
    const keepsPlaces = change === 'none' || change === 'addToken'
    const inner = depth === 0 ? [] : [shapes(depth - 1, isInPlace && keepsPlaces)]
    const lists = inner.map((one) => one.map((item): Shape => ({ kind: 'list', item })))
    const field = fc.oneof(
      leaf.filter(({ kind }) => keepsPlaces || kind !== 'id'),
      ...inner,
      ...lists,
    )
    const fields = fc.dictionary(fc.constantFrom('a', 'b', 'c'), field, { minKeys: 1, noNullPrototype: true })
    return fields.map((all): Shape => ({ kind: 'object', fields: all, change }))
  })
}

function dataOf(shape: Shape): fc.Arbitrary<unknown> {
  if (shape.kind === 'list') return fc.array(dataOf(shape.item), { maxLength: 3 })
  if (shape.kind === 'date') return fc.constant('2027-01-15T08:00:00.000Z')
  if (shape.kind === 'count') return fc.constantFrom(undefined, 0, 7)
  if (shape.kind !== 'object') return fc.constantFrom('x', shape.kind === 'id' ? undefined : 'y')
  const undeclared = fc.constantFrom<unknown>(undefined, 'SECRET', { a: 'SECRET' }, ['SECRET'])
  return fc.record({ ...mapFields(shape.fields, dataOf), hash: undeclared }, { noNullPrototype: true })
}

function mapFields<Value>(fields: Readonly<Record<string, Shape>>, map: (shape: Shape) => Value) {
  return Object.fromEntries(Object.entries(fields).map(([name, shape]) => [name, map(shape)]))
}

const toDate = (text: string): Date => new Date(text)

function zodOf(shape: Shape): z.ZodType {
  if (shape.kind === 'list') return z.array(zodOf(shape.item))
  if (shape.kind === 'date') return z.string().transform(toDate)
  if (shape.kind === 'count') return z.number().default(0)
  if (shape.kind === 'id') return z.string().default(() => randomUUID())
  if (shape.kind !== 'object') return z.string()
  const object = z.object(mapFields(shape.fields, zodOf))
  const change = CHANGES[shape.change]
  return change ? object.transform(change) : object
}

function valibotOf(shape: Shape): v.GenericSchema {
  if (shape.kind === 'list') return v.array(valibotOf(shape.item))
  if (shape.kind === 'date') return v.pipe(v.string(), v.transform(toDate))
  if (shape.kind === 'count') return v.optional(v.number(), 0)
  if (shape.kind === 'id') return v.optional(v.string(), () => randomUUID())
  if (shape.kind !== 'object') return v.string()
  const object = v.object(mapFields(shape.fields, valibotOf))
  const change = CHANGES[shape.change]
  return change ? v.pipe(object, v.transform(change)) : object
}

function arkOf(shape: Shape): unknown {
  if (shape.kind === 'list') return (arkOf(shape.item) as Type).array()
  if (shape.kind === 'date') return type('string').pipe(toDate)
  if (shape.kind === 'count') return 'number = 0'
  if (shape.kind === 'id') return ['string', '=', () => randomUUID()]
  if (shape.kind !== 'object') return 'string'
  const object = type.raw({ '+': 'delete', ...mapFields(shape.fields, arkOf) })
  const change = CHANGES[shape.change]
  return change ? object.pipe((all) => change(all as Properties)) : object
}

const cases = shapes(2, true).chain((shape) => fc.tuple(fc.constant(shape), dataOf(shape)))

it.each<[string, (shape: Shape) => unknown, number]>([
  ['Zod', zodOf, 200],
  ['Valibot', valibotOf, 200],
  ['ArkType', arkOf, 30],
])('with %s, the handler gets what the schema gave the producer, and nothing stripped is stored', (_, build, count) => {
  const outbox = createOutbox({ tableName: 'outbox', region: 'eu-west-1' })

  const property = fc.asyncProperty(cases, async ([shape, data]) => {
    const schema = build(shape) as StandardSchema
    const results: unknown[] = []
    const validate = async (value: unknown) => {
      const result = await schema['~standard'].validate(value)
      results.push(Reflect.get(result, 'value'))
      return result
    }
    const { create } = defineEvent({ type: 't', schema: { '~standard': { ...schema['~standard'], validate } } })

    let body = ''
    await outbox.transact({
      events: [create({ source: 'shop', data })],
      send: async ({ TransactItems }) => {
        const stored = Object(TransactItems[0]).Put.Item.body
        body = typeof stored === 'string' ? stored : gunzipSync(stored).toString()
      },
    })

    expect(body).not.toMatch(/SECRET|"hash"/)
    expect(await validateData({ schema }, JSON.parse(body).data)).toEqual({ ok: true, value: results[0] })
  })
  return fc.assert(property, runs(count))
})
