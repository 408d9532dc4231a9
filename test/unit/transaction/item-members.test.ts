import { expect, test } from 'vitest'
import { marshalItem } from '../../../src/aws/marshal.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { snapshot } from '../../../src/transaction/snapshot.ts'

test('an attribute named __proto__ is copied and stored like any other', () => {
  const item = JSON.parse('{"a":1,"__proto__":{"__proto__":"x"},"z":true}')
  expect(JSON.stringify(marshalItem(snapshot(item)))).toBe(
    '{"a":{"N":"1"},"__proto__":{"M":{"__proto__":{"S":"x"}}},"z":{"BOOL":true}}',
  )
})

test('a deep copy of an item includes both references to a shared nested object', () => {
  const address = { city: 'Bern' }
  const copy = snapshot({ billing: address, shipping: [address] })
  address.city = 'Basel'
  expect(copy).toEqual({ billing: { city: 'Bern' }, shipping: [{ city: 'Bern' }] })
})

test.each([
  ['0', 1],
  ['1000', 2],
  ['0.0012', 2],
  ['100.01', 4],
  ['-120.50', 4],
  ['1.5E+125', 2],
  ['1e-130', 2],
])('in a DynamoDB item, the byte size of the number %s is %i', (N, bytes) => {
  expect(itemSize({ n: { N } })).toBe(1 + bytes)
})
