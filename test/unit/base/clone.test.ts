import assert from 'node:assert/strict'
import { runInNewContext } from 'node:vm'
import { afterEach, expect, it, vi } from 'vitest'
import { cloneIfPossible, cloneInRealm } from '../../../src/base/clone.ts'
import { MAX_DEPTH } from '../../../src/event/read-json.ts'

afterEach(() => vi.unstubAllGlobals())

/** As under Jest, `structuredClone` returns the objects of another realm. */
function cloneOf(source: string) {
  vi.stubGlobal('structuredClone', () => runInNewContext(`({ data: ${source} })`))
  return Object(cloneInRealm({})).data
}

it.each([
  ['{ lines: [{ n: 1n }, null] }', { lines: [{ n: 1n }, null] }],
  ['[new Uint8Array([1]), new Date(0)]', [new Uint8Array([1]), new Date(0)]],
  [
    '{ ["__proto__"]: [1], constructor: { name: "Array" } }',
    JSON.parse('{"__proto__":[1],"constructor":{"name":"Array"}}'),
  ],
])('a copy of %s has the classes of this realm', (source, expected) => {
  assert.deepEqual(cloneOf(source), expected)
})

it('reaches the deepest level that an event can have', () => {
  let levels = 0
  const nested = cloneOf(`JSON.parse('${'['.repeat(MAX_DEPTH)}${']'.repeat(MAX_DEPTH)}')`)
  for (let list = nested; list?.constructor === Array; list = list[0]) levels += 1
  expect(levels).toBe(MAX_DEPTH)
})

it('keeps a cycle', () => {
  const list = cloneOf('(list = [], list.push(list), list)')
  expect(list).toBeInstanceOf(Array)
  expect(list[0]).toBe(list)
})

it('cloneIfPossible still copies plain data if structuredClone returns the objects of another realm', () => {
  vi.stubGlobal('structuredClone', (value: unknown) => runInNewContext(`(${JSON.stringify(value)})`))
  const data = { lines: [{ n: 1 }] }
  expect(cloneIfPossible(data)).toStrictEqual(data)
  expect(cloneIfPossible(data)).not.toBe(data)
})
