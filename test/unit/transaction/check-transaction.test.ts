import { describe, expect, it } from 'vitest'
import type { AttributeItem } from '../../../src/aws/marshal.ts'
import { isOutboxError } from '../../../src/base/errors.ts'
import {
  checkTransaction,
  itemSize,
  MAX_ITEM_BYTES,
  MAX_TRANSACTION_BYTES,
  ROW_RESERVE_BYTES,
  type TransactionParts,
} from '../../../src/transaction/check-transaction.ts'
import type { AttributeWrite } from '../../../src/transaction/item-forms.ts'
import { proves } from '../../support/project/cases.ts'

function parts(given: Partial<TransactionParts>): TransactionParts {
  return { writes: [], guards: [], rows: [], origin: 'producer', ...given }
}

function refusal(given: Partial<TransactionParts>): string {
  try {
    checkTransaction(parts(given))
  } catch (error) {
    if (isOutboxError(error, 'INVALID_TRANSACTION')) return error.message
    throw error
  }
  return 'taken'
}

function put(item: AttributeItem, TableName = 'orders'): AttributeWrite {
  return { Put: { TableName, Item: { ...item } } }
}

function update(Key: AttributeItem, TableName = 'orders'): AttributeWrite {
  return { Update: { TableName, Key: { ...Key }, UpdateExpression: 'SET a = :a' } }
}

/**
 * Builds an item of exactly `bytes` bytes. The attribute names take 6 bytes, the key takes 8, and `body` fills the
 * rest.
 */
function itemOf(bytes: number, n = 0): AttributeItem {
  return { pk: { S: String(n).padStart(8, '0') }, body: { S: 'x'.repeat(bytes - 14) } }
}

function rowOf(item: AttributeItem, n = 0): TransactionParts['rows'][number] {
  return { path: `events[${n}]`, write: put(item, 'outbox') }
}

describe("the client-side check of DynamoDB's transaction limits", () => {
  it('accepts an item of 400 KB, and rejects one byte more', proves('transaction-limits'), () => {
    expect(refusal({ writes: [put(itemOf(MAX_ITEM_BYTES))] })).toBe('taken')
    expect(refusal({ writes: [put(itemOf(MAX_ITEM_BYTES + 1))] })).toBe(
      'Not sent: writes[0] has 409601 bytes. An item can have at most 409600. Store large data in S3, and put its address into the item.',
    )
    expect(() => checkTransaction(parts({ guards: [put(itemOf(MAX_ITEM_BYTES + 1))] }))).toThrow(
      expect.objectContaining({ details: { path: 'guards[0]' } }),
    )
  })

  it('measures the size of an Update, Delete or ConditionCheck by its key', () => {
    const Key = itemOf(MAX_ITEM_BYTES + 1)
    const actions = [{ Update: { Key } }, { Delete: { Key } }, { ConditionCheck: { Key } }]
    for (const action of actions) expect(refusal({ writes: [action as never] })).toContain('writes[0] has 409601 bytes')
    expect(refusal({ writes: [{} as never] })).toBe('taken')
  })

  it('requires an outbox row to stay 2 KiB below the item size limit', proves('transaction-limits'), () => {
    // The 2 KiB leave room for later updates to the row.
    const most = MAX_ITEM_BYTES - ROW_RESERVE_BYTES
    expect(refusal({ rows: [rowOf(itemOf(most))] })).toBe('taken')
    expect(refusal({ rows: [rowOf(itemOf(20)), rowOf(itemOf(most + 1, 1), 1)] })).toContain(
      'events[1] has 407553 bytes after compression, and 2048 must stay free',
    )
  })

  it('accepts 4 MB in total, and rejects one byte more', proves('transaction-limits'), () => {
    const ten = Array.from({ length: 10 }, (_, n) => put(itemOf(MAX_ITEM_BYTES, n)))
    const rest = MAX_TRANSACTION_BYTES - 10 * MAX_ITEM_BYTES
    expect(refusal({ writes: [...ten, put(itemOf(rest, 10))] })).toBe('taken')
    expect(refusal({ writes: [...ten, put(itemOf(rest + 1, 10))] })).toBe(
      'Not sent: the items have 4194305 bytes together. A transaction can have at most 4194304. Split the work into several transactions, which are not atomic together. Each needs an event with its own key, and the same items in a retry.',
    )
  })
})

describe('itemSize', () => {
  it("follows DynamoDB's size rules for each attribute type", () => {
    const sizes: [AttributeItem, number][] = [
      [{ ä: { S: '😀' } }, 2 + 4],
      [{ n: { N: '0' } }, 1 + 1],
      [{ n: { N: '-1234.500' } }, 1 + 4 + 1],
      [{ n: { N: '12e30' } }, 1 + 2],
      [{ n: { N: '12E-30' } }, 1 + 2],
      [{ n: { N: '0000123' } }, 1 + 3],
      [{ n: { N: '123000' } }, 1 + 3],
      [{ n: { N: '1002003' } }, 1 + 5],
      [{ n: { N: '0.00012' } }, 1 + 2],
      [{ b: { B: new Uint8Array(5) } }, 1 + 5],
      [{ t: { BOOL: true }, z: { NULL: true } }, 2 + 2],
      [{ s: { SS: ['ab', 'c'] }, m: { NS: ['1', '22'] }, y: { BS: [new Uint8Array(3)] } }, 3 + 3 + 4 + 3],
      [{ l: { L: [{ S: 'ab' }, { NULL: true }] } }, 1 + 3 + 2 + 2 + 1],
      [{ m: { M: { a: { S: 'bc' } } } }, 1 + 3 + 1 + 1 + 2],
    ]
    for (const [item, size] of sizes) {
      expect(itemSize(item), JSON.stringify(item)).toEqual(size)
    }
  })
})

describe('the client-side check for two actions on one item', () => {
  const key = { pk: { S: 'a' }, sk: { N: '1' } }

  const a = (text: string) => put({ ...key, a: { S: text } })
  const n = (N: string) => update({ n: { N } })

  it.each<[string, readonly AttributeWrite[]]>([
    [
      'an Update and a ConditionCheck with the same key',
      [update(key), { ConditionCheck: { TableName: 'orders', Key: key, ConditionExpression: 'x' } }],
    ],
    ['the same key with its attributes in a different order', [update(key), update({ sk: key.sk, pk: key.pk })]],
    ['the numeric keys 1 and 1.0', [n('1'), n('1.0')]],
    ['a Put and an Update with the same key', [a('1'), update(key)]],
    [
      'two Puts with the same key, if a third action reveals the key schema',
      [a('1'), a('2'), update({ ...key, pk: { S: 'b' } })],
    ],
    ['two identical Puts', [a('1'), a('1')]],
    [
      'the same key in a table that is given once by name and once by ARN',
      [update(key), update(key, 'arn:aws:dynamodb:eu-central-1:1:table/orders')],
    ],
  ])('rejects %s', proves('two-actions-one-item'), (_, writes) => {
    expect(refusal({ writes })).toBe(
      'Not sent: writes[0] and writes[1] are for the same item. DynamoDB allows one action for each item. Combine them.',
    )
  })

  it.each<[string, readonly AttributeWrite[]]>([
    ['two different Puts if the key schema is unknown', [a('1'), a('2')]],
    ['the string "1" and the number 1 as different keys', [update(key), update({ ...key, sk: { S: '1' } })]],
    [
      'two large numeric keys that would be equal as JavaScript numbers',
      [n('9007199254740993'), n('9007199254740992')],
    ],
    ['the same key in two tables', [update(key), update(key, 'invoices')]],
  ])('accepts %s', (_, writes) => {
    expect(refusal({ writes })).toBe('taken')
  })

  it('names the positions of both actions in the error', () => {
    const row = { pk: { S: 'K#s/k' }, sk: { S: '-' } }
    const guard = update(row, 'outbox')
    expect(refusal({ writes: [update(key)], guards: [guard], rows: [rowOf({ ...row, v: { N: '1' } })] })).toContain(
      'guards[0] and events[0] ',
    )
    expect(refusal({ writes: [put(itemOf(20)), update(key), update(key, 'invoices'), update(key)] })).toContain(
      'writes[1] and writes[3] ',
    )
  })

  it('compares binary keys by content', () => {
    const bytes = (...values: number[]) => update({ pk: { B: new Uint8Array(values) } })
    expect(refusal({ writes: [bytes(1, 2), bytes(1, 3)] })).toBe('taken')
    expect(refusal({ writes: [bytes(1, 2), bytes(1, 2)] })).toContain('the same item')
  })
})
