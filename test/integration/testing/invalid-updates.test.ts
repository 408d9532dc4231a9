import { DynamoDBDocumentClient, GetCommand, PutCommand, UpdateCommand } from '@aws-sdk/lib-dynamodb'
import { Entity } from 'electrodb'
import { afterAll, afterEach, expect, it, vi } from 'vitest'
import { createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { describeInvalidUpdate } from '../../../src/transaction/send/invalid-updates.ts'

const aws = await startLocalAws({ tables: { shop: ['pk', 'sk'] } })
const documentClient = DynamoDBDocumentClient.from(aws.dynamo)
const outbox = createOutbox({ documentClient, tableName: aws.outboxTable })
afterAll(aws.stop)
afterEach(() => void vi.restoreAllMocks().unstubAllGlobals())

const Key = { pk: 'secret', sk: '1' }
const NAMES = { '#key': 'sk', '#a': 'a', '#set': 'b', '#dotted': 'm.x', '#customer': 'secret' }
const VALUES = { ':n': 1, ':add': 2, ':s': '1', ':list': [1], ':map': { x: 1 }, ':tags': new Set(['x']) }

function update(UpdateExpression: string, more: object = {}) {
  const used = <Value>(all: Record<string, Value>) => {
    const entries = Object.entries(all).filter(([name]) => new RegExp(`${name}\\b`).test(UpdateExpression))
    return entries.length === 0 ? undefined : Object.fromEntries(entries)
  }
  const placeholders = { ExpressionAttributeNames: used(NAMES), ExpressionAttributeValues: used<unknown>(VALUES) }
  return { Update: { TableName: 'shop', Key, UpdateExpression, ...placeholders, ...more } }
}

async function updateItem({ Update }: ReturnType<typeof update>): Promise<string> {
  const Item = { ...Key, a: 1, b: 1, m: { x: 1 }, l: [{ x: 1 }, 2], tags: new Set(['y']) }
  await documentClient.send(new PutCommand({ TableName: 'shop', Item }))
  return documentClient.send(new UpdateCommand(Update)).then(
    () => 'accepted',
    (error) => error.name,
  )
}

it.each<[string, string, object?]>([
  ['SET pk = :s', "key attribute 'pk'"],
  ['set a = :n,#key=:s', "key attribute 'sk'"],
  ['REMOVE sk', "key attribute 'sk'"],
  ['SET a = :n, #a = :n', "paths 'a' and '#a'"],
  ['SET a = if_not_exists(a, :n)\nADD a :n', "paths 'a' and 'a'"],
  ['SET m = if_not_exists(m, :map), m.#customer = :n', "paths 'm' and 'm.#customer'"],
  ['SET l[0].x = :n REMOVE l[0]', "paths 'l[0].x' and 'l[0]'"],
  ['ADD tags :tags DELETE tags :tags', "paths 'tags' and 'tags'"],
  ['SET a = :n', 'empty ExpressionAttributeNames', { ExpressionAttributeNames: {} }],
  ['REMOVE a', 'empty ExpressionAttributeValues', { ExpressionAttributeValues: {} }],
])('%j, which UpdateItem rejects, is refused for the %s', async (expression, mistake, more = {}) => {
  const write = update(expression, more)
  expect(await updateItem(write)).toBe('ValidationException')
  expect(describeInvalidUpdate(write)).toEqual([expect.stringContaining(mistake)])
  expect(describeInvalidUpdate(write).join()).not.toContain('secret')
})

it.each([
  'SET a = a + :n, ab = pk',
  'SET m.x = :n, m.xy = :n, m.pk = :n',
  'SET m = :map, #dotted = :n',
  'SET l[0].x = :n REMOVE l[1], l[10]',
  'SET l = list_append(if_not_exists(l, :list), l), a = if_not_exists(b, pk)',
  'SET #set = :add, asset = :n, set_a = :n ADD a :add',
])('%j, which UpdateItem accepts, is not refused', async (expression) => {
  expect(await updateItem(update(expression))).toBe('accepted')
  expect(describeInvalidUpdate(update(expression))).toEqual([])
})

it.each(['Put', 'Delete', 'ConditionCheck'])('a %s with empty placeholders is refused too', (action) => {
  const write = { [action]: { TableName: 'shop', ExpressionAttributeNames: {} } }
  expect(describeInvalidUpdate(write)).toEqual([expect.stringContaining('empty ExpressionAttributeNames')])
})

it("ElectroDB's writes are not refused", () => {
  const orders = new Entity(
    {
      model: { entity: 'order', service: 'shop', version: '1' },
      attributes: { id: { type: 'string' }, total: { type: 'number' }, note: { type: 'string' } },
      indexes: { byId: { pk: { field: 'pk', composite: ['id'] }, sk: { field: 'sk', composite: [] } } },
    },
    { table: 'shop' },
  )
  const updates = [
    orders.update({ id: '1' }).add({ total: 1 }).remove(['note']).params(),
    orders.patch({ id: '1' }).subtract({ total: 1 }).params(),
    orders.upsert({ id: '1', total: 1 }).params(),
  ]
  const others = [{ Put: orders.put({ id: '1' }).params() }, { Delete: orders.delete({ id: '1' }).params() }]
  expect(others.flatMap((write) => describeInvalidUpdate(write as never))).toEqual([])
  expect(updates.flatMap((Update) => describeInvalidUpdate({ Update } as never))).toEqual([])
})

const ledger = createLedger({ documentClient, tableName: aws.ledgerTable })
it.each<[string, (write: ReturnType<typeof update>) => Promise<unknown>]>([
  ['transact', (write) => outbox.transact({ writes: [write] })],
  [
    'runHandler',
    (write) =>
      aws.runHandler(
        on('placed', 'ship', (_, ctx) => ctx.commit([write])),
        { data: {} },
      ),
  ],
  [
    'processOnce',
    (write) =>
      processOnce(ledger, { consumer: 'a', handler: 'b', eventId: aws.clock.id() }, (ctx) => ctx.commit([write])).then(
        (outcome) => 'error' in outcome && Promise.reject(outcome.error),
      ),
  ],
])('%s rejects it, as DynamoDB does, and writes nothing', async (name, commit) => {
  vi.spyOn(console, 'warn').mockReturnValue()
  await commit(update(`SET ${name}1 = :n`))
  await expect(commit(update(`SET ${name}1 = :add, ${name}1 = :add`))).rejects.toMatchObject({
    code: 'INVALID_TRANSACTION',
    details: { path: 'writes[0]' },
    message: expect.stringContaining('overlapping paths'),
  })
  const { Item } = await documentClient.send(new GetCommand({ TableName: 'shop', Key }))
  expect(Item).toHaveProperty(`${name}1`, 1)
})

it('an update is not checked outside the test kit and `dev`', async () => {
  vi.stubGlobal(Symbol.for('dynamodb-outbox.local-watches.3'), undefined)
  expect(await outbox.transact({ writes: [update('REMOVE b, b')] })).toMatchObject({ duplicate: false })
})

it.each([
  null,
  undefined,
  {},
  { Update: null },
  { Update: { TableName: 'shop' } },
  update('SET #unknown = ((', { ExpressionAttributeNames: null }),
  update('', { UpdateExpression: 5, Key: null }),
])('the check does not replace the error for the malformed write %j', async (write) => {
  await expect(outbox.transact({ writes: [write as never] })).rejects.not.toBeInstanceOf(TypeError)
})
