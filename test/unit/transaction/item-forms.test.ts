import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { checkForm } from '../../../src/transaction/check-transaction.ts'
import type { ClientKind, ClientWrite } from '../../../src/transaction/item-forms.ts'
import { proves } from '../../support/project/cases.ts'

const TableName = 'orders'
const native: ClientWrite = { Put: { TableName, Item: { pk: 'a', n: { S: 'a map' }, list: [1] } } }
const attributes: ClientWrite = { Put: { TableName, Item: { pk: { S: 'a' }, n: { N: '1' } } } }

function refusal(write: unknown, kind: ClientKind): string {
  try {
    checkForm(write as ClientWrite, 3, kind)
    return 'taken'
  } catch (error) {
    expect(error).toMatchObject({
      code: 'INVALID_TRANSACTION',
      details: { path: expect.stringMatching(/^writes\[3\]/) },
    })
    return (error as Error).message
  }
}

describe('a transaction action', () => {
  it('must use AttributeValues with `client`, and native values with `documentClient`', proves('item-forms'), () => {
    expect([refusal(native, 'documentClient'), refusal(attributes, 'client')]).toEqual(['taken', 'taken'])
    expect(refusal(native, 'client')).toBe(
      'Not sent: writes[3].Put must have AttributeValues such as { S: "text" }, because the outbox was created with `client`. For native values, as ElectroDB makes them, create it with `documentClient`.',
    )
    expect(refusal(attributes, 'documentClient')).toBe(
      'Not sent: writes[3].Put must have native values such as "text", not AttributeValues. To use those, create the outbox with `client`.',
    )
  })

  const update = { TableName, UpdateExpression: 'SET a = :a' }
  it.each<[string, ClientKind, object]>([
    ['native values in its key', 'client', { Update: { ...update, Key: { pk: 'a' } } }],
    ['AttributeValues in its key', 'documentClient', { Update: { ...update, Key: { pk: { S: 'a' } } } }],
    [
      'native values in ExpressionAttributeValues',
      'client',
      { Update: { ...update, Key: { pk: { S: 'a' } }, ExpressionAttributeValues: { ':a': 1 } } },
    ],
  ])('is rejected if it has %s but the outbox uses `%s`', proves('item-forms'), (_, kind, write) => {
    expect(refusal(write, kind)).toMatch(/^Not sent: writes\[3\]\.Update must have .*AttributeValues/)
  })

  const ONE = 'writes[3] must have exactly one of Put, Update, Delete, ConditionCheck'
  it.each([
    ['is undefined', undefined, ONE],
    ['is an empty object', {}, ONE],
    ['has only an undefined Put', { Put: undefined }, ONE],
    ['has both a Put and a Delete', { ...native, Delete: { TableName, Key: { pk: 'a' } } }, ONE],
    ['is a Get', { Get: { TableName, Key: { pk: 'a' } } }, ONE],
    ['has no TableName', { Put: { Item: { pk: 'a' } } }, 'writes[3].Put must have a TableName'],
    ['has a null Put', { Put: null }, 'writes[3].Put must have a TableName'],
    ['is a Put without an Item', { Put: { TableName } }, 'writes[3].Put must have an Item'],
    ['is a Put with a null Item', { Put: { TableName, Item: null } }, 'writes[3].Put must have an Item'],
    ['is an Update without a Key', { Update: { TableName, Item: { pk: 'a' } } }, 'writes[3].Update must have a Key'],
    ['has a string as its Key', { Delete: { TableName, Key: 'a' } }, 'writes[3].Delete must have a Key'],
  ])('is rejected as malformed if it %s', (_, write, says) => {
    expect(refusal(write, 'documentClient')).toBe(`Not sent: ${says}.`)
  })

  it('may have an undefined operation, such as `Delete: undefined`, next to a real one', () => {
    expect(refusal({ Delete: undefined, ...native }, 'documentClient')).toBe('taken')
    const check = { TableName, Key: { pk: 'a' }, ConditionExpression: 'x' }
    expect(refusal({ ConditionCheck: check }, 'documentClient')).toBe('taken')
  })
})

describe('the TypeScript types of transact', () => {
  it('allow native values with `documentClient`, but not with `client`', proves('item-forms'), () => {
    const client = createOutbox({ client: new DynamoDBClient({}), tableName: 't' })
    const documentClient = createOutbox({
      documentClient: DynamoDBDocumentClient.from(new DynamoDBClient({})),
      tableName: 't',
    })
    type ClientWrites = Parameters<typeof client.transact>[0]['writes']
    type DocumentWrites = Parameters<typeof documentClient.transact>[0]['writes']
    expectTypeOf<[{ Put: { TableName: string; Item: { id: { S: string } } } }]>().toExtend<ClientWrites>()
    expectTypeOf<[{ Put: { TableName: string; Item: { id: string } } }]>().not.toExtend<ClientWrites>()
    expectTypeOf<[{ Put: { TableName: string; Item: { id: string } } }]>().toExtend<DocumentWrites>()
    expect([client.kind, documentClient.kind]).toEqual(['client', 'documentClient'])
  })
})
