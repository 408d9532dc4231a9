import { expect, it } from 'vitest'
import { jsonText } from '../../../src/event/json.ts'
import { proves } from '../../support/project/cases.ts'
import { fail, SECRET, untouchable } from './hostile-things.ts'

/**
 * Builds a "billion laughs" value: each level refers to the next one twice, so it is tiny in memory but has 2^levels
 * leaves as JSON.
 */
const doubling = (levels: number): unknown => {
  const below = levels === 0 ? 'ha' : doubling(levels - 1)
  return levels % 2 === 0 ? [below, below] : { a: below, b: below }
}
const growing = (): object => ({ toJSON: () => ({ again: growing() }) })
/**
 * Returns an infinitely deep proxy. Its only property is the proxy itself, and has a new name each time the keys are
 * listed.
 */
function ownMember(): object {
  let names = 0
  const proxy: object = new Proxy(
    {},
    {
      ownKeys: () => [`m${names++}`],
      getOwnPropertyDescriptor: () => ({ enumerable: true, configurable: true, value: 1 }),
      get: (_, name) => (name === 'toJSON' ? undefined : proxy),
    },
  )
  return proxy
}

it.each<[title: string, value: unknown]>([
  ['a toJSON that returns an object with a toJSON', { toJSON: () => ({ toJSON: 1, a: 1 }) }],
  ['a property whose toJSON returns undefined', { a: { toJSON: () => undefined }, b: 1 }],
  ['getters', Object.defineProperty({}, 'a', { get: () => 1, enumerable: true })],
  ['non-enumerable properties', Object.defineProperty({ a: 1 }, 'b', { value: 2 })],
  ['proxies', [new Proxy({ a: [1] }, {}), new Proxy([1, 2], {})]],
  ['arrays with holes and extra properties', Object.assign(new Array(3), { 1: 'x', extra: 2 })],
  [
    'properties named like built-in methods',
    { constructor: 1, hasOwnProperty: 2, toString: 3, valueOf: 4, __proto__x: 5 },
  ],
  ['properties named like CloudEvents attributes', { specversion: '0', data: { data: 1 }, id: 'x' }],
  ['properties named __proto__', JSON.parse('{"__proto__":{"polluted":true},"a":{"__proto__":null}}')],
  ['frozen objects', Object.freeze({ a: Object.freeze([1]) })],
  [
    'every ASCII character as a property name',
    Object.fromEntries(Array.from({ length: 128 }, (_, n) => [String.fromCharCode(n), n])),
  ],
])('serialization matches JSON.stringify for event data with %s', proves('json-semantics'), (_, value) => {
  expect(jsonText(value, 'data')).toBe(JSON.stringify(value))
})

it.each<[title: string, value: unknown]>([
  ['doubles in size at each of 60 nesting levels', doubling(60)],
  ['is an array of four billion holes', new Array(2 ** 32 - 1)],
  ['has one value after a billion holes', Object.assign([], { 1000000000: 1 })],
  ['is a 50 MB string', 'x'.repeat(50_000_000)],
  ['nests endlessly through toJSON', growing()],
  ['is a proxy of endless depth', ownMember()],
  ['has a boxed bigint', { a: Object(1n) }],
  ['is a promise', Promise.resolve(1)],
  ['is a generator', (function* () {})()],
  ['is a WeakMap', new WeakMap()],
  ['is an Error', new Error(SECRET)],
  ['has a toJSON whose result has another toJSON method', { toJSON: () => ({ toJSON: () => 1 }) }],
  ['has a toJSON that returns a BigInt', { toJSON: () => 1n }],
])('serialization throws INVALID_EVENT for event data that %s', proves('not-json'), (_, value) => {
  const message = expect.toSatisfy((text: string) => !text.includes(SECRET) && text.length < 600)
  expect(() => jsonText(value, 'data')).toThrow(expect.objectContaining({ code: 'INVALID_EVENT', message }))
})

it.each<[title: string, value: unknown]>([
  ['a getter', Object.defineProperty({}, 'a', { get: fail, enumerable: true })],
  ['a toJSON method', { toJSON: fail }],
  ['a proxy', untouchable()],
])('serialization rethrows an error from %s in the event data', (_, value) => {
  expect(() => jsonText(value, 'data')).toThrow(SECRET)
})

it('a getter in event data is called only once during serialization', () => {
  let n = 0
  const shifty = Object.defineProperty({}, 'n', { get: () => ++n, enumerable: true })
  expect(jsonText({ shifty }, 'data')).toBe('{"shifty":{"n":1}}')
  expect(n).toBe(1)
})
