import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { marshalItem, plainItem } from '../../../src/aws/marshal.ts'
import { asUpdate, type UpdateSpec } from '../../../src/aws/update.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'

const key = marshalItem({ pk: 'a', sk: '-' })

/**
 * Applies `change` to an item in a fake table. Returns the updated attributes, or the error name if the update fails.
 */
async function applied(before: object, change: UpdateSpec) {
  const fake = createFakeDynamo()
  fake.table('outbox').put({ ...key, ...marshalItem(before) })
  const command = new UpdateItemCommand({ ...asUpdate('outbox', key, change), ReturnValues: 'ALL_NEW' })
  return fake.client.send(command).then(
    ({ Attributes: { pk: _pk, sk: _sk, ...item } = {} }) => plainItem(item),
    ({ name }) => name,
  )
}

it('an UpdateItem request works with reserved words, special characters and very long attribute names', async () => {
  const set = { status: 1, 'v:0.2.0': 2, a1: 3, old_status: 4, ['long'.repeat(70)]: 5 }
  const change = {
    set: marshalItem(set),
    defaults: marshalItem({ first: 2, created: 2 }),
    add: marshalItem({ count: 1 }),
    remove: ['no more'],
    expect: marshalItem({ status: 0, a1: 0 }),
  }
  const before = { status: 0, a1: 0, first: 1, count: 1, 'no more': true }
  expect(await applied(before, change)).toEqual({ ...set, first: 1, created: 2, count: 2 })
})

it.each<[string, UpdateSpec, boolean]>([
  ['succeeds if an attribute has the expected value', { expect: { round: { N: '1' } } }, true],
  ['fails if an attribute differs from the expected value', { expect: { round: { N: '2' } } }, false],
  ['fails if an attribute exists that must be absent', { expect: { round: undefined } }, false],
  ['succeeds if an attribute is absent as expected', { expect: { other: undefined } }, true],
  ['fails if an expected attribute is missing', { expect: { other: { N: '0' } } }, false],
  [
    'succeeds if a missing attribute is listed in `mayLack`',
    { expect: { other: { N: '0' } }, mayLack: ['other'] },
    true,
  ],
  [
    'fails if an attribute listed in `mayLack` has the wrong value',
    { expect: { round: { N: '0' }, other: { N: '0' } }, mayLack: ['round', 'other'] },
    false,
  ],
  [
    'succeeds if its raw condition expression holds',
    { condition: '#round < :limit', values: { ':limit': { N: '2' } } },
    true,
  ],
  [
    'fails if its raw condition expression holds but the `expect` option does not',
    { condition: '#round < :limit', values: { ':limit': { N: '2' } }, expect: { round: undefined } },
    false,
  ],
])('a conditional UpdateItem request %s', async (_, condition, holds) => {
  const result = await applied({ round: 1 }, { remove: ['round'], ...condition })
  expect(result).toEqual(holds ? {} : 'ConditionalCheckFailedException')
})
