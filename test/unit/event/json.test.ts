import { runInNewContext } from 'node:vm'
import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { jsonText, MAX_DATA_DEPTH } from '../../../src/event/json.ts'
import { proves } from '../../support/project/cases.ts'

function refusal(value: unknown): { readonly path: string | undefined; readonly message: string } {
  try {
    jsonText(value, 'data')
  } catch (error) {
    if (!isOutboxError(error, 'INVALID_EVENT')) throw error
    return { path: error.details.path, message: error.message }
  }
  throw new Error('was taken')
}

function nested(levels: number): unknown {
  let value: unknown = 1
  for (let n = 0; n < levels; n++) value = n % 2 === 0 ? [value] : { a: value }
  return value
}

const cycle: { self?: unknown } = {}
cycle.self = { inner: [cycle] }

class Money {
  readonly amount = 1
}

describe('serializing a payload to JSON', () => {
  it.each([
    ['undefined properties', { a: undefined, b: 1 }],
    ['undefined and holes in arrays', [undefined, 1]],
    ['finite numbers', [1.23e40, 1e-7, 2 ** 53 + 2, 1e21, -0, 0.1]],
    ['instances of a plain class', { prices: [new Money(), new (class extends Money {})()] }],
    ['boxed values', [Object('a'), Object(1), Object(false)]],
    ['dates', { at: new Date(0) }],
    ['an object with toJSON', { price: { toJSON: () => ({ amount: 1, unit: undefined }) } }],
    ['a Proxy that provides toJSON', new Proxy({ a: 1 }, { get: (_, name) => name === 'toJSON' && (() => 'b') })],
    ['objects without a prototype', Object.assign(Object.create(null), { a: 1 })],
    ['unusual property names', { '': 1, 'a b': 2, '"': 3, '\u2028': 4 }],
    ['strings with special characters', ['', 'a"\\\n\u0000\u001f', '\ud800', '😀', '\u2028']],
    ['symbol keys', { [Symbol('x')]: 1, a: 1 }],
  ])('serializes %s as JSON.stringify does', proves('json-semantics'), (_, value) => {
    expect(jsonText(value, 'data')).toBe(JSON.stringify(value))
  })

  it('keeps a property named __proto__', () => {
    expect(jsonText(JSON.parse('{"__proto__":{"a":1}}'), 'data')).toBe('{"__proto__":{"a":1}}')
  })

  it.each([
    ['a BigInt', { items: [0, { total: 1n }] }, 'data.items[1].total', 'a bigint', 'text, such as String(value)'],
    ['NaN', { a: { b: Number.NaN } }, 'data.a.b', 'NaN', 'a finite number, null or text'],
    ['Infinity', [[Number.NEGATIVE_INFINITY]], 'data[0][0]', '-Infinity', 'a finite number, null or text'],
    ['a Map', { m: new Map() }, 'data.m', 'a Map', 'an object: Object.fromEntries(map)'],
    ['a Set', { 'a b': new Set() }, 'data["a b"]', 'a Set', 'an array: [...set]'],
    ['a typed array', { t: new Uint8Array(1) }, 'data.t', 'bytes', 'base64 text'],
    ['a Buffer', { t: Buffer.from('x') }, 'data.t', 'bytes', 'base64 text'],
    ['an ArrayBuffer', { t: new ArrayBuffer(1) }, 'data.t', 'bytes', 'base64 text'],
    ['a function', { f: () => 1 }, 'data.f', 'a function', 'a JSON value, or leave it out'],
    ['a function in an array', [() => 1], 'data[0]', 'a function', 'a JSON value, or leave it out'],
    ['a symbol', { s: Symbol('s') }, 'data.s', 'a symbol', 'a JSON value, or leave it out'],
    ['a Promise', [Promise.resolve(1)], 'data[0]', 'a Promise', 'its result: await it'],
    [
      'a Headers object',
      new Headers({ a: 'b' }),
      'data',
      'an instance of Headers',
      'a plain object or an array with its content',
    ],
    ['an Error', { e: new Error('x') }, 'data.e', 'an Error', 'its name and message'],
    [
      'an Error with extra properties',
      Object.assign(new Error('x'), { code: 1 }),
      'data',
      'an Error',
      'its name and message',
    ],
    ['an invalid date', { d: new Date('nonsense') }, 'data.d', 'an invalid date', 'a valid date'],
    [
      'a circular reference',
      cycle,
      'data.self.inner[0]',
      'a reference to an outer object (a cycle)',
      'data without cycles',
    ],
    ['an undefined payload', undefined, 'data', 'undefined', 'a JSON value, or null for "no data"'],
  ])('rejects %s, and reports its path', proves('not-json'), (_, value, path, got, allowed) => {
    expect(refusal(value)).toEqual({ path, message: `${path} is ${got}, which JSON does not support. Use ${allowed}.` })
  })

  it('accepts two non-circular references to the same object', () => {
    const twice = { a: 1 }
    expect(jsonText([twice, twice], 'data')).toBe('[{"a":1},{"a":1}]')
  })

  it('accepts 500 levels of nesting, and rejects 501', () => {
    expect(JSON.parse(jsonText(nested(MAX_DATA_DEPTH), 'data'))).toEqual(nested(MAX_DATA_DEPTH))
    expect(refusal(nested(MAX_DATA_DEPTH + 1)).message).toMatch(/ is nested too deeply\. Use at most 500 levels\.$/)
  })

  it('rejects oversized data, counting strings, property names and separators', () => {
    const most = 1_048_576
    expect(jsonText('x'.repeat(most), 'data')).toHaveLength(most + 2)
    expect(refusal('x'.repeat(most + 1)).path).toBe('data')
    expect(refusal({ ['n'.repeat(most)]: 1 }).message).toContain('is too large')
    expect(refusal(Array(most / 2 + 1).fill(1)).path).toBe(`data[${most / 2}]`)
  })

  it('truncates a long property path in an error message', () => {
    const { path, message } = refusal({ ['p'.repeat(400)]: 1n })
    expect(path).toBe(`data.${'p'.repeat(295)}…`)
    expect(message).toMatch(/^data\.p{295}… is a bigint/)
    expect(refusal({ ['p'.repeat(295)]: 1n }).path).toBe(`data.${'p'.repeat(295)}`)
  })

  it('formats error paths in JavaScript dot or bracket notation', () => {
    const pathTo = (name: string) => refusal({ [name]: 1n }).path
    for (const name of ['a', 'A_$1', '$x', '_']) expect(pathTo(name)).toBe(`data.${name}`)
    for (const name of ['1a', 'a b', 'a-', ' a', '', 'é']) expect(pathTo(name)).toBe(`data[${JSON.stringify(name)}]`)
  })

  it('passes the property name to toJSON, as JSON.stringify does', () => {
    const named = { toJSON: (key: string) => `at ${key}` }
    expect(jsonText({ a: named, list: [named] }, 'data')).toBe('{"a":"at a","list":["at 0"]}')
    expect(jsonText(named, 'data')).toBe('"at "')
    expect(jsonText({ toJSON: 'no function' }, 'data')).toBe('{"toJSON":"no function"}')
  })

  it('rejects a Map or Set that instanceof would not recognize', () => {
    expect(jsonText(runInNewContext('({ a: [1] })'), 'data')).toBe('{"a":[1]}')
    expect(refusal(runInNewContext('new Map()')).message).toMatch(/is a (Map|Set)/)
    for (const odd of [new Map(), new Set()]) {
      expect(refusal(Object.setPrototypeOf(odd, Object.prototype)).message).toMatch(/is a (Map|Set)/)
    }
  })

  it('names the invalid property in an error message, but never its value', () => {
    const { message } = refusal({ secret: { toString: () => 'hunter2', big: 123456789123456789n } })
    expect(message).toMatch(/^data\.secret\.toString is a function/)
    expect(message).not.toContain('hunter2')
    expect(refusal({ n: 123456789n }).message).not.toContain('123456789')
  })
})
