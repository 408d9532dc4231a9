import { describe, expect, it } from 'vitest'
import { isAttributeItem, marshalItem, plainItem } from '../../../src/aws/marshal.ts'

const bytes = new Uint8Array([1])

describe('a DynamoDB item', () => {
  it.each([
    [{ S: 'a' }, 'a'],
    [{ N: '1.5' }, 1.5],
    [{ BOOL: false }, false],
    [{ NULL: true }, null],
    [{ B: bytes }, bytes],
    [{ SS: ['x'] }, new Set(['x'])],
    [{ NS: ['1'] }, new Set([1])],
    [{ BS: [bytes] }, new Set([bytes])],
    [{ L: [{ S: 'y' }] }, ['y']],
    [{ M: { k: { N: '2' } } }, { k: 2 }],
  ])('with the attribute %j is unmarshalled to plain JavaScript', (attribute, value) => {
    expect(plainItem({ a: attribute })).toEqual({ a: value })
    expect(plainItem({ a: value })).toEqual({ a: value })
    expect([isAttributeItem({ a: attribute }), isAttributeItem({ a: value })]).toEqual([true, false])
  })

  it.each([
    ['no attributes', {}],
    ['an AttributeValue that has an extra undefined property', { a: { S: 'x', N: undefined } }],
    ['binary and boolean AttributeValues', { a: { B: bytes, BOOL: undefined }, b: { BOOL: false } }],
    ['nested lists and maps', { a: { L: [{ S: 'x' }, { M: { b: { L: [] } } }] } }],
  ])('with %s is recognized as marshalled', (_, item) => {
    expect(isAttributeItem(item)).toBe(true)
  })

  it.each([
    { N: 1 },
    { B: 'x' },
    { BOOL: 'true' },
    { NULL: 1 },
    { SS: 'x' },
    { SS: ['x', 1] },
    { NS: [1] },
    { BS: ['x'] },
    { L: [{ S: 'x' }, 'y'] },
    { L: { S: 'x' } },
    { M: { b: 'x' } },
    { M: null },
    { X: 'x' },
    { S: 'x', N: '1' },
  ])('with the invalid AttributeValue %j is not recognized as marshalled', (value) => {
    expect(isAttributeItem({ a: value })).toBe(false)
  })

  it('is recognized as marshalled up to 40 levels of nesting, but no deeper', () => {
    let value: object = { S: 'x' }
    for (let level = 0; level < 40; level++) value = { L: [value] }
    expect(isAttributeItem({ a: value })).toBe(true)
    expect(isAttributeItem({ a: { M: { b: value } } })).toBe(false)
  })
})

it('the error that advises convertClassInstanceToMap says what that option does to a Date', () => {
  class Order {
    placedAt = new Date(0)
  }
  expect(() => marshalItem({ order: new Order() }, {})).toThrow('stores a Date as an empty map')
  expect(marshalItem({ order: new Order() }, { convertClassInstanceToMap: true })).toEqual({
    order: { M: { placedAt: { M: {} } } },
  })
})

it('does not advise text for a value whose text would lose its content', async () => {
  class Money {
    readonly #cents = 100
    get cents(): number {
      return this.#cents
    }
  }
  const price = new Money()
  const name = Promise.resolve('Ada')

  expect(() => marshalItem({ price }, {})).toThrow('a Money. Copy its values by name into a plain object.')
  expect(() => marshalItem({ name }, {})).toThrow('a Promise. Await it first.')

  expect(marshalItem({ price: { cents: price.cents }, name: await name }, {})).toEqual({
    price: { M: { cents: { N: '100' } } },
    name: { S: 'Ada' },
  })
})
