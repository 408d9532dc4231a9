import * as fc from 'fast-check'

export type Properties = Record<string, unknown>

/** `count` has a constant default, `id` a generated one, and `fallback` replaces an invalid number. */
export type Leaf = 'text' | 'trimmed' | 'date' | 'choice' | 'optional' | 'unknown' | 'count' | 'id' | 'fallback'
export type Fields = Readonly<Record<string, Shape>>

/** A schema in no library's words. The two sides of a union are objects whose `kind` is `left` or `right`. */
export type Shape =
  | { readonly kind: Leaf | 'left' | 'right' }
  | { readonly kind: 'object'; readonly fields: Fields }
  | { readonly kind: 'list' | 'record'; readonly item: Shape }
  | { readonly kind: 'union'; readonly left: Shape; readonly right: Shape }
  | { readonly kind: 'before' | 'after'; readonly change: Change; readonly inner: Shape }

export const COUNT = 7
export const FALLBACK = 5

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
  rename: renamed((name) => `new_${name}`),
  wrap: (all: unknown) => ({ all }),
  addToken: ofObject((all) => ({ ...all, token: 'SECRET' })),
  bReplacesA: ofObject((all) => ({ ...all, a: all['b'] })),
  hide: (value: unknown) => new Masked(value),
  filter: (items: unknown) => (items as unknown[]).slice(1),
  sort: (items: unknown) => (items as unknown[]).toReversed(),
} satisfies Record<string, (value: unknown) => unknown>
export type Change = keyof typeof CHANGES

/** What the generated schemas and data may have. `isMessy` data has extra properties. */
export type Mix = { readonly leaves: readonly Leaf[]; readonly changes: readonly Change[]; readonly isMessy: boolean }

function shapes(mix: Mix, depth: number): fc.Arbitrary<Shape> {
  const leaf = fc.constantFrom(...mix.leaves).map((kind): Shape => ({ kind }))
  const inner = depth === 0 ? leaf : fc.oneof(leaf, shapes(mix, depth - 1))
  const fields = fc.dictionary(fc.constantFrom('a', 'b', 'c'), inner, { minKeys: 1, noNullPrototype: true })
  const objectOf = (all: Fields): Shape => ({ kind: 'object', fields: all })
  const changed = (plain: fc.Arbitrary<Shape>, fitting: readonly Change[]): fc.Arbitrary<Shape> => {
    const allowed = fitting.filter((change) => mix.changes.includes(change))
    return fc
      .tuple(plain, fc.boolean(), fc.constantFrom(undefined, ...allowed))
      .map(([inner, isPlain, change]): Shape => {
        if (isPlain || change === undefined) return inner
        return { kind: change === 'copy' || change === 'lowerCase' ? 'before' : 'after', change, inner }
      })
  }

  const object = changed(fields.map(objectOf), ['instance', 'copy', 'lowerCase', 'rename', 'wrap', 'addToken', 'hide'])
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
  choice: ['up', 'down'],
  optional: [undefined, 'tea', 'card'],
  unknown: ['nuts', 0, null, { allergy: 'nuts' }, [true]],
  count: [undefined, 0, COUNT],
  id: [undefined, 'id-1'],
  fallback: [FALLBACK, 0, COUNT],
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
