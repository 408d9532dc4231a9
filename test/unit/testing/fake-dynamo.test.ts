import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createFakeDynamo, type FakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'

/** What DynamoDB does by its documentation or by recordings. The engine differs in much of this, so it cannot judge it. */

const TableName = 'things'
const pk = { S: 'a' }
const N = (value: number | string) => ({ N: String(value) })
const key = (sk: number) => ({ pk, sk: N(sk) })
const schema = (...names: string[]) =>
  names.map((AttributeName, n) => ({ AttributeName, KeyType: n === 0 ? ('HASH' as const) : ('RANGE' as const) }))
const INVALID = { name: 'ValidationException' }
const VALUES: Record<string, object> = { ':pk': pk, ':in': pk, ':1': N(1), ':2': N(2), ':yes': { BOOL: true } }

let fake: FakeDynamo
/** Sends a request, with the values that its expressions name. */
function send(action: string, input: object) {
  const used = Object.values(input).join().match(/:\w+/g)
  const ExpressionAttributeValues = used ? Object.fromEntries(used.map((name) => [name, VALUES[name]])) : undefined
  return fake.execute(action, { TableName, ExpressionAttributeValues, ...input })
}
const query = (KeyConditionExpression: string, more = {}) => send('Query', { KeyConditionExpression, ...more })

beforeEach(() => {
  fake = createFakeDynamo()
  const Projection = { ProjectionType: 'KEYS_ONLY' } as const
  const table = fake.createTable({
    TableName,
    KeySchema: schema('pk', 'sk'),
    AttributeDefinitions: ['pk', 'sk', 'price', 'stock'].map((AttributeName) => ({
      AttributeName,
      AttributeType: AttributeName === 'pk' ? 'S' : 'N',
    })),
    LocalSecondaryIndexes: [{ IndexName: 'local', KeySchema: schema('pk', 'price'), Projection }],
    GlobalSecondaryIndexes: [{ IndexName: 'global', KeySchema: schema('pk', 'stock', 'price'), Projection }],
  })
  for (const sk of [1, 2, 10]) table.put({ ...key(sk), price: N(100 - sk), stock: N(0), note: { S: 'x' } })
})

describe('reads', () => {
  it.each([
    ['pk = :pk AND sk > :1 AND sk < :2', {}],
    ['pk = :pk AND sk = :pk', {}],
    ['pk = :pk AND begins_with(sk, :1)', {}],
    ['pk = :pk', { Select: 'SPECIFIC_ATTRIBUTES' }],
    ['pk = :pk OR sk = :1', {}],
    ['pk = :pk AND attribute_exists(sk)', {}],
    ['pk = :pk AND begins_with(note, :pk)', {}],
    ['pk = :pk', { FilterExpression: 'sk > :1' }],
    ['pk = :pk', { ProjectionExpression: 'note, note' }],
    ['pk = :pk', { ProjectionExpression: 'note', Select: 'COUNT' }],
    ['pk = :pk', { IndexName: 'global', Select: 'ALL_ATTRIBUTES' }],
    ['pk = :pk', { IndexName: 'global', ProjectionExpression: 'note' }],
    ['pk = :pk', { IndexName: 'global', FilterExpression: 'note = :pk' }],
    ['pk = :pk', { IndexName: 'local', FilterExpression: 'note = :pk' }],
    ['pk = :pk AND price > :1', { IndexName: 'global' }],
    ['pk = :pk AND stock < :1 AND price > :1', { IndexName: 'global' }],
    ['pk = :pk', { IndexName: 'local', ExclusiveStartKey: key(1) }],
    ['pk = :pk AND sk >= :2', { ExclusiveStartKey: key(1) }],
    ['pk = :pk AND sk <= :2', { ExclusiveStartKey: key(2) }],
    ['pk = :pk AND sk BETWEEN :1 AND :2', { ExclusiveStartKey: key(1), ScanIndexForward: false }],
  ])('rejects the Query %s with %j', async (condition, more) => {
    await expect(query(condition, more)).rejects.toMatchObject(INVALID)
  })

  it('rejects a key with a further attribute, and a segment that does not exist', async () => {
    await expect(send('GetItem', { Key: { ...key(1), note: pk } })).rejects.toMatchObject(INVALID)
    await expect(send('Scan', { Segment: 2, TotalSegments: 2 })).rejects.toMatchObject(INVALID)
  })

  it.each(['sk > :empty', 'begins_with(sk, :empty)', 'sk BETWEEN :empty AND :pk'])(
    'rejects the range %s',
    async (range) => {
      const more = { TableName: fake.ledgerTable, ExpressionAttributeValues: { ':pk': pk, ':empty': { S: '' } } }
      await expect(query(`pk = :pk AND ${range}`, more)).rejects.toThrow('empty value')
    },
  )

  it('drops the fraction of a limit', async () => {
    expect(await send('Scan', { Limit: 2.5 })).toHaveProperty('Count', 2)
  })

  it('ignores a `Limit` of null, as the SDK does', async () => {
    expect(await fake.execute('Scan', { TableName, Limit: null })).toHaveProperty('Count', 3)
  })

  it('finds a table by its ARN', async () => {
    const arn = `arn:aws:dynamodb:eu-west-1:111111111111:table/${TableName}`
    expect(await fake.execute('Scan', { TableName: arn })).toHaveProperty('Count', 3)
    expect(await fake.execute('DescribeTable', { TableName: arn })).toHaveProperty('Table.TableName', TableName)
  })

  it('sorts strings by their UTF-8 bytes', async () => {
    const items = ['Z', 'a', 'ab', '\uffff', '😀'].map((S) => ({ pk, sk: { S } }))
    for (const item of items.toReversed()) fake.table(fake.ledgerTable).put(item)
    expect(await query('pk = :pk', { TableName: fake.ledgerTable })).toHaveProperty('Items', items)
  })

  it('takes a key condition whose value comes first, or is named like a keyword', async () => {
    expect(await query(':in = pk AND :1 < sk')).toMatchObject({ Items: [key(2), key(10)] })
  })

  it('returns no last key for a page that ends with its range', async () => {
    expect(await query('pk = :pk AND sk <= :2', { Limit: 1 })).toHaveProperty('LastEvaluatedKey', key(1))
    expect(await query('pk = :pk AND sk <= :2', { Limit: 2 })).not.toHaveProperty('LastEvaluatedKey')
  })

  it('fetches an attribute that a local index lacks', async () => {
    const page = await query('pk = :pk', { IndexName: 'local', ProjectionExpression: 'note', Limit: 1 })
    expect(page).toHaveProperty('Items', [{ note: { S: 'x' } }])
  })

  it('filters an index by what it projects, and in a Scan by any attribute', async () => {
    const more = { IndexName: 'global', FilterExpression: 'sk > :2', ProjectionExpression: 'price' }
    expect(await query('pk = :pk AND stock < :1', more)).toHaveProperty('Items', [{ price: N(90) }])
    expect(await send('Scan', { ...more, FilterExpression: 'attribute_exists(note)' })).toHaveProperty('Items', [])
  })

  it('pages through sort keys that only differ beyond the precision of JavaScript', async () => {
    const keys = ['9007199254740992', '9007199254740993'].map((sk) => ({ pk, sk: N(sk) }))
    for (const item of keys.toReversed()) fake.table(TableName).put(item)
    for (const [n, ExclusiveStartKey] of [key(10), keys[0]].entries())
      expect(await query('pk = :pk', { ExclusiveStartKey, Limit: 1 })).toHaveProperty('Items', [keys[n]])
  })

  it('sorts by each attribute of a sort key', async () => {
    expect(await query('pk = :pk', { IndexName: 'global' })).toMatchObject({ Items: [10, 2, 1].map(key) })
  })

  it('scans a partition in the order of its sort key, also in an index', async () => {
    expect(await send('Scan', {})).toMatchObject({ Items: [1, 2, 10].map(key) })
    const ExclusiveStartKey = { ...key(10), price: N(90) }
    expect(await send('Scan', { IndexName: 'local', Limit: 1 })).toHaveProperty('LastEvaluatedKey', ExclusiveStartKey)
    expect(await send('Scan', { IndexName: 'local', ExclusiveStartKey })).toMatchObject({ Items: [2, 1].map(key) })
  })
})

describe('direct access', () => {
  it('ignores undefined members, as the SDK does', async () => {
    const sk = { S: undefined, N: '3' }
    const Key = { pk, sk, other: undefined }
    fake.table(TableName).put({ pk, sk, note: { M: undefined, L: [sk] } } as never)
    expect(await send('GetItem', { Key })).toStrictEqual({ Item: { ...key(3), note: { L: [N(3)] } } })
    const more = { ExclusiveStartKey: Key, ExpressionAttributeValues: { ':pk': pk, ':sk': sk } }
    expect(await query('pk = :pk AND sk >= :sk', more)).toMatchObject({ Items: [key(10)] })
    await expect(send('PutItem', { Item: { pk, sk, note: { ...pk, ...N(1) } } })).rejects.toMatchObject(INVALID)
  })

  it('finds an item if the key schema names the sort key first', () => {
    const table = fake.createTable({
      TableName: 'reversed',
      KeySchema: schema('pk', 'sk').toReversed(),
      AttributeDefinitions: [],
    })
    table.put({ pk, sk: { S: 'b' } })
    expect(table.get('a', 'b')).toEqual({ pk, sk: { S: 'b' } })
  })
})

describe('writes', () => {
  it.each([
    { ConditionExpression: 'note < :yes' },
    { ConditionExpression: 'note = note' },
    { ConditionExpression: '((stock < :1))' },
    { ConditionExpression: 'attribute_type(note, :pk)' },
    { ConditionExpression: 'attribute_exists(:1)' },
    { ConditionExpression: 'attribute_exists(note, stock)' },
    { ConditionExpression: 'note IS NOT MISSING' },
    { ConditionExpression: `stock IN (${Array(101).fill(':1')})` },
    { ExpressionAttributeValues: {} },
    { ReturnValues: 'ALL_NEW' },
  ])('rejects a delete with %j, and keeps the item', async (more) => {
    await expect(send('DeleteItem', { Key: key(1), ...more })).rejects.toMatchObject(INVALID)
    expect(fake.table(TableName).items()).toHaveLength(3)
  })

  it('says that it does not support a nested path', async () => {
    await expect(send('UpdateItem', { Key: key(1), UpdateExpression: 'REMOVE note.x' })).rejects.toThrow(
      /nested attribute path.*does not support/,
    )
  })

  it('limits the nesting of a stored value, but not of one in a condition', async () => {
    const nested = (levels: number): object => (levels === 1 ? pk : { L: [nested(levels - 1)] })
    const update = (levels: number, more: object) =>
      send('UpdateItem', { Key: key(1), ExpressionAttributeValues: { ':deep': nested(levels) }, ...more })
    await update(32, { UpdateExpression: 'SET note = :deep' })
    await expect(update(33, { UpdateExpression: 'SET note = :deep' })).rejects.toThrow('Nesting')
    expect(await update(33, { UpdateExpression: 'REMOVE note', ConditionExpression: 'note <> :deep' })).toEqual({})
  })

  it('checks each attribute of an index key', () => {
    const table = fake.createTable({
      TableName: 'places',
      KeySchema: schema('pk'),
      AttributeDefinitions: ['pk', 'city', 'street'].map((AttributeName) => ({ AttributeName, AttributeType: 'S' })),
      GlobalSecondaryIndexes: [
        { IndexName: 'global', KeySchema: schema('pk', 'city', 'street'), Projection: { ProjectionType: 'ALL' } },
      ],
    })
    for (const street of [N(1), { S: '' }]) expect(() => table.put({ pk, city: pk, street })).toThrow('key street')
  })

  it('reports a write that changes nothing, so that a test can count repeated writes', async () => {
    const listener = vi.fn()
    fake.table(TableName).onChange(listener)
    for (const Item of [key(3), key(3)]) await send('PutItem', { Item })
    expect(listener).toHaveBeenCalledTimes(2)
  })

  it('rejects a whole batch for a statement that it does not support', async () => {
    const Statements = ['DELETE', 'SELECT *'].map((verb, n) => ({
      Statement: `${verb} FROM things WHERE pk = ? AND sk = ?`,
      Parameters: [pk, N(n + 1)],
    }))
    await expect(send('BatchExecuteStatement', { Statements })).rejects.toThrow('does not support')
    expect(fake.table(TableName).items()).toHaveLength(3)
  })

  it('compares maps and nested sets without regard to their order', async () => {
    await send('PutItem', { Item: { ...key(1), note: { M: { x: N(1), y: { NS: ['1', '2'] } } } } })
    const ExpressionAttributeValues = { ':map': { M: { y: { NS: ['2', '1'] }, x: N('1.0') } } }
    expect(await send('Scan', { FilterExpression: 'note = :map', ExpressionAttributeValues })).toHaveProperty(
      'Count',
      1,
    )
  })

  it('stores numbers that only differ beyond the precision of JavaScript', async () => {
    const Item = { ...key(1), ids: { NS: ['9007199254740992', '9007199254740993'] } }
    await send('PutItem', { Item })
    expect(await send('GetItem', { Key: key(1) })).toEqual({ Item })
  })

  it('writes nothing of a batch that has an invalid item', async () => {
    const requests = [key(3), { ...key(4), note: N('NaN') }].map((Item) => ({ PutRequest: { Item } }))
    await expect(send('BatchWriteItem', { RequestItems: { [TableName]: requests } })).rejects.toMatchObject(INVALID)
    expect(fake.table(TableName).items()).toHaveLength(3)
  })

  it('binds a token to the meaning of its first valid transaction', async () => {
    const transact = (Item: object, ConditionExpression = 'attribute_not_exists(pk)') =>
      send('TransactWriteItems', {
        ClientRequestToken: 't',
        TransactItems: [{ Put: { TableName, Item, ConditionExpression } }],
      })
    await expect(transact(key(3), 'pk =')).rejects.toMatchObject(INVALID)
    await transact(key(3))
    await transact({ sk: N('3.0'), pk })
    await expect(transact(key(4))).rejects.toMatchObject({ name: 'IdempotentParameterMismatchException' })
  })

  it('fails only the statement that does not fit its item', async () => {
    const Statements = [
      { Statement: 'UPDATE things SET note = note + ? WHERE pk = ? AND sk = ?', Parameters: [N(1), pk, N(1)] },
      { Statement: "INSERT INTO things VALUE {'pk': ?, 'sk': ?, 'sold': true}", Parameters: [pk, N(3)] },
      { Statement: 'DELETE FROM things WHERE pk = ? AND sk = ?', Parameters: [pk, N(4)] },
    ]
    expect(await send('BatchExecuteStatement', { Statements })).toEqual({
      Responses: [{ Error: expect.objectContaining({ Code: 'ValidationError' }) }, {}, {}],
    })
    expect(await send('GetItem', { Key: key(3) })).toEqual({ Item: { ...key(3), sold: { BOOL: true } } })
  })

  it('warns once of a parameter that it ignores', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockReturnValue()
    onTestFinished(() => warn.mockRestore())
    const more = { Expected: { pk: { Exists: false } }, ReturnConsumedCapacity: 'NONE' } as const
    for (const sk of [3, 4]) await fake.client.send(new PutItemCommand({ TableName, Item: key(sk), ...more }))
    expect(warn.mock.calls).toEqual([[expect.stringContaining('does not support Expected')]])
    const RequestItems = { [TableName]: { Keys: [key(1)], AttributesToGet: ['note'] } }
    await send('BatchGetItem', { RequestItems, ReturnConsumedCapacity: undefined })
    expect(warn.mock.calls.slice(1)).toEqual([[expect.stringContaining('does not support AttributesToGet')]])
  })
})

describe('parentheses around an operand', () => {
  it.each(['(stock) < :1', 'stock < (:1)', '((stock) < :1 AND (size(note)) = :1)', '(stock) IN ((:1), stock)'])(
    'are accepted in the condition %s',
    async (ConditionExpression) => {
      await send('DeleteItem', { Key: key(1), ConditionExpression })
      expect(fake.table(TableName).get('a', 1)).toBeUndefined()
    },
  )

  it.each([{ UpdateExpression: 'SET stock = ((stock - :1))' }, { ConditionExpression: 'stock < ((:1))' }])(
    'are rejected if they are doubled: %j',
    (input) => expect(send('UpdateItem', { Key: key(1), ...input })).rejects.toThrow('redundant parentheses'),
  )
})

describe("a table's `get` and `delete`", () => {
  it.each([10, 10n, '10', '1e1'])('find a numeric key that is given as %o', (sk) => {
    const table = fake.table(TableName)
    expect(table.get('a', sk)).toMatchObject({ price: N(90) })
    table.delete('a', sk)
    expect(table.get('a', sk)).toBeUndefined()
    expect(table.items()).toHaveLength(2)
  })

  it('find a binary partition key with the sort key 0', () => {
    const table = fake.createTable({
      TableName: 'files',
      KeySchema: schema('hash', 'part'),
      AttributeDefinitions: [
        { AttributeName: 'hash', AttributeType: 'B' },
        { AttributeName: 'part', AttributeType: 'N' },
      ],
    })
    const item = { hash: { B: new Uint8Array([1, 2]) }, part: N(0) }
    table.put(item)
    expect(table.get(Buffer.from([1, 2]), 0)).toEqual(item)
    table.delete(new Uint8Array([1, 2]), 0)
    expect(table.items()).toEqual([])
  })

  it('throw for a key that is missing, or has another type', () => {
    const table = fake.table(TableName)
    expect(() => table.get(1, 1)).toThrow('Type mismatch for key pk')
    expect(() => table.get('a')).toThrow('key sk')
    expect(() => table.delete('a', 'ten')).toThrow(expect.objectContaining(INVALID))
  })
})
