import * as fc from 'fast-check'

export type Properties = Record<string, unknown>

/**
 * `count` has a constant default, `id` a generated one, and `cents` one before a transform. `orEmpty` and `orNull` have
 * `?? []` and `?? null`. `fallback` replaces an invalid number. `lenient` and `kiosk` turn an invalid choice into no
 * value, and only `kiosk` is given one. `channel` is given invalid choices too, and falls back to a text. `depot` has a
 * text as its default.
 */
export type Leaf =
  | ('text' | 'trimmed' | 'date' | 'uuid' | 'choice' | 'optional' | 'unknown')
  | ('count' | 'id' | 'cents' | 'orEmpty' | 'orNull' | 'fallback' | 'lenient' | 'kiosk' | 'channel' | 'depot')
export type Fields = Readonly<Record<string, Shape>>

/** A schema in no library's words. The two sides of a union are objects whose `kind` is `left` or `right`. */
export type Shape =
  | { readonly kind: Leaf | 'left' | 'right' }
  | { readonly kind: 'object'; readonly fields: Fields }
  | { readonly kind: 'list' | 'record'; readonly item: Shape }
  | { readonly kind: 'nullable'; readonly inner: Shape }
  | { readonly kind: 'union'; readonly left: Shape; readonly right: Shape }
  | { readonly kind: 'before' | 'after'; readonly change: Change; readonly inner: Shape }

export const COUNT = 7
export const FALLBACK = 5
export const DEPOT = 'main'

class Instance {
  constructor(all: Properties) {
    Object.assign(this, all)
  }
}

export class Masked {
  readonly #value: unknown
  constructor(value: unknown) {
    this.#value = value
  }
  reveal(): unknown {
    return this.#value
  }
  toJSON(): string {
    return '***'
  }
}

const ofObject = (change: (all: Properties) => unknown) => (value: unknown) =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? change(value as Properties) : value
const renamed = (name: (old: string) => string) =>
  ofObject((all) => Object.fromEntries(Object.entries(all).map(([old, value]) => [name(old), value])))

export const CHANGES = {
  instance: ofObject((all) => new Instance(all)),
  copy: (value: unknown) => JSON.parse(JSON.stringify(value ?? null)),
  lowerCase: renamed((name) => name.toLowerCase()),
  upperCase: renamed((name) => name.toUpperCase()),
  rename: renamed((name) => `new_${name}`),
  wrap: (all: unknown) => ({ all }),
  addToken: ofObject((all) => ({ ...all, token: 'SECRET' })),
  fillPin: ofObject((all) => ({ ...all, pin: all['pin'] ?? 'SECRET' })),
  bReplacesA: ofObject((all) => ({ ...all, a: all['b'] })),
  hide: (value: unknown) => new Masked(value),
  filter: (items: unknown) => (items as unknown[]).slice(1),
  sort: (items: unknown) => (items as unknown[]).toReversed(),
} satisfies Record<string, (value: unknown) => unknown>
export type Change = keyof typeof CHANGES

/** What the generated schemas and data may have. `isMessy` data has extra properties. */
export type Mix = { readonly leaves: readonly Leaf[]; readonly changes: readonly Change[]; readonly isMessy: boolean }

const objectOf = (all: Fields): Shape => ({ kind: 'object', fields: all })

function shapes(mix: Mix, depth: number): fc.Arbitrary<Shape> {
  const leaf = fc.constantFrom(...mix.leaves).map((kind): Shape => ({ kind }))
  const inner = depth === 0 ? leaf : fc.oneof(leaf, shapes(mix, depth - 1))
  const fields = fc.dictionary(fc.constantFrom('a', 'b', 'c'), inner, { minKeys: 1, noNullPrototype: true })
  const changed = (plain: fc.Arbitrary<Shape>, fitting: readonly Change[]): fc.Arbitrary<Shape> => {
    const allowed = fitting.filter((change) => mix.changes.includes(change))
    return fc
      .tuple(plain, fc.boolean(), fc.constantFrom(undefined, ...allowed))
      .map(([inner, isPlain, change]): Shape => {
        if (isPlain || change === undefined) return inner
        return { kind: change === 'copy' || change === 'lowerCase' ? 'before' : 'after', change, inner }
      })
  }

  const object = changed(fields.map(objectOf), [
    'instance',
    'copy',
    'lowerCase',
    'upperCase',
    'rename',
    'wrap',
    'addToken',
    'hide',
  ])
  const twins = fields.map(objectOf).map((one) => objectOf({ a: one, b: one }))
  const union = fc.tuple(fields, fields).map(
    ([left, right]): Shape => ({
      kind: 'union',
      left: objectOf({ ...left, kind: { kind: 'left' } }),
      right: objectOf({ ...right, kind: { kind: 'right' } }),
    }),
  )
  const item = fc.oneof(object, union)
  const list = changed(
    item.map((one): Shape => ({ kind: 'list', item: one })),
    ['filter', 'sort'],
  )
  const record = changed(
    item.map((one): Shape => ({ kind: 'record', item: one })),
    ['hide'],
  )
  return fc.oneof(object, object, changed(twins, ['bReplacesA']), union, list, list, record)
}

const VALUES: Readonly<Record<Leaf | 'left' | 'right', readonly unknown[]>> = {
  text: ['tea', 'jam', ''],
  trimmed: [' tea ', 'jam'],
  date: ['2026-01-15T08:00:00.000Z'],
  uuid: ['0b6f3c1e-5a52-4c0e-9d57-6f1f0c2a7b11', '7d1e9a40-33c8-4b7a-8e02-b5a4d9c6e322'],
  choice: ['up', 'down'],
  optional: [undefined, 'tea', 'card'],
  unknown: ['nuts', 0, null, { allergy: 'nuts' }, [true]],
  count: [undefined, 0, COUNT],
  id: [undefined, 'id-1'],
  cents: [undefined, 0, 5],
  orEmpty: [undefined, [], ['tea']],
  orNull: [undefined, null, 'tea'],
  fallback: [FALLBACK, 0, COUNT],
  lenient: [undefined, 'up'],
  kiosk: [undefined, 'up', 'kiosk'],
  channel: ['up', 'kiosk', null],
  depot: [undefined, 'north'],
  left: ['left'],
  right: ['right'],
}

export function mapValues<From, To>(all: Readonly<Record<string, From>>, map: (value: From) => To): Record<string, To> {
  return Object.fromEntries(Object.entries(all).map(([name, value]) => [name, map(value)]))
}

function dataOf(shape: Shape, mix: Mix): fc.Arbitrary<unknown> {
  switch (shape.kind) {
    case 'object': {
      const extra = fc.constantFrom<unknown>(undefined, undefined, 'SECRET', { a: 'SECRET' }, ['SECRET'])
      const fields = mapValues(shape.fields, (field) => dataOf(field, mix))
      return fc.record({ ...fields, ...(mix.isMessy && { extra }) }, { noNullPrototype: true })
    }
    case 'list':
      return fc.array(dataOf(shape.item, mix), { maxLength: 3 })
    case 'record':
      return fc.dictionary(fc.constantFrom('ada', 'bob'), dataOf(shape.item, mix), { noNullPrototype: true })
    case 'union':
      return fc.oneof(dataOf(shape.left, mix), dataOf(shape.right, mix))
    case 'nullable':
      return dataOf(shape.inner, mix)
    case 'before':
    case 'after':
      return dataOf(shape.inner, mix).map((data) =>
        shape.change === 'lowerCase' ? renamed((name) => name.toUpperCase())(data) : data,
      )
    default:
      return fc.constantFrom(...VALUES[shape.kind])
  }
}

/** A schema, and valid JSON data for it. */
export function cases(mix: Mix): fc.Arbitrary<readonly [Shape, unknown]> {
  return shapes(mix, 1).chain((shape) => fc.tuple(fc.constant(shape), dataOf(shape, mix).map(CHANGES.copy)))
}

/**
 * A long list of a plain union inside another one. Only the left side declares `pin`, and renames it. With `hasStray`,
 * one item of the right side has it too.
 */
export function longUnions(mix: Mix, hasStray: boolean): fc.Arbitrary<readonly [Shape, unknown]> {
  const leaf = fc.constantFrom(...mix.leaves).map((kind): Shape => ({ kind }))
  const fields = fc.dictionary(fc.constantFrom('a', 'b'), leaf, { noNullPrototype: true })
  const pins = fc.constantFrom<Leaf>('uuid', 'choice', 'text')

  return fc.tuple(fields, fields, pins, fc.constantFrom(...mix.changes)).chain(([ofLeft, ofRight, pin, change]) => {
    const inner: Shape = { kind: 'object', fields: { ...ofLeft, pin: { kind: pin }, kind: { kind: 'left' } } }
    const right: Shape = { kind: 'object', fields: { ...ofRight, kind: { kind: 'right' } } }
    const item: Shape = { kind: 'union', left: { kind: 'after', change, inner }, right }
    const shape: Shape = { kind: 'nullable', inner: { kind: 'list', item } }

    const last = dataOf(right, mix).map((one) => ({ ...Object(one), ...(hasStray && { pin: VALUES[pin][0] }) }))
    const items = fc.tuple(fc.array(dataOf(item, mix), { minLength: 20, maxLength: 24 }), last)
    return items.map(([first, one]) => [shape, CHANGES.copy([...first, one])] as const)
  })
}

/** A union whose one side fills `pin` with a secret, and whose other side has a default or a fallback for it. */
export function filledUnions(mix: Mix): fc.Arbitrary<readonly [Shape, unknown]> {
  const leaf = fc.constantFrom(...mix.leaves).map((kind): Shape => ({ kind }))
  const fields = fc.dictionary(fc.constantFrom('a', 'b'), leaf, { noNullPrototype: true })
  const pins = fc.constantFrom<Leaf>('depot', 'id', 'fallback', 'channel')

  const unions = fc.tuple(fields, fields, pins, fc.boolean()).map(([ofFilling, ofOther, pin, fillsLeft]): Shape => {
    const [fillingKind, otherKind] = fillsLeft ? (['left', 'right'] as const) : (['right', 'left'] as const)
    const inner = objectOf({ ...ofFilling, pin: { kind: 'optional' }, kind: { kind: fillingKind } })
    const filling: Shape = { kind: 'after', change: 'fillPin', inner }
    const other = objectOf({ ...ofOther, pin: { kind: pin }, kind: { kind: otherKind } })
    return fillsLeft ? { kind: 'union', left: filling, right: other } : { kind: 'union', left: other, right: filling }
  })
  const placed = unions.chain((item) =>
    fc.constantFrom<Shape>(item, objectOf({ a: item }), { kind: 'list', item }, { kind: 'record', item }),
  )
  return placed.chain((shape) => fc.tuple(fc.constant(shape), dataOf(shape, mix).map(CHANGES.copy)))
}
