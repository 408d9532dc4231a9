import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient, GetCommand, PutCommand } from '@aws-sdk/lib-dynamodb'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { createConsumer } from '../../../src/consumer/consumer.ts'
import type { ConsumerQueue } from '../../../src/consumer/queue.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox, type Outbox } from '../../../src/outbox/create-outbox.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'
import { addFaults, type Faults, networkError } from '../../support/faults/faults.ts'
import { eventId } from '../../support/identity.ts'
import { proves } from '../../support/project/cases.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { bodyOf, rowNames, type TestEvent } from '../../support/setups/consumer-kit.ts'
import { silent } from '../../support/setups/pipeline.ts'

let dynamo: TestDynamo
let faults: Faults
let documentClient: DynamoDBDocumentClient
let outbox: Outbox
let outboxTable: string
let ledgerTable: string

beforeAll(async () => {
  dynamo = await startDynamo()
  outboxTable = dynamo.tableName('outbox')
  ledgerTable = dynamo.tableName('ledger')
  await createTables({ client: dynamo.client, outboxTable, ledgerTable })
  const client = dynamo.newClient()
  faults = addFaults(client)
  documentClient = DynamoDBDocumentClient.from(client)
  outbox = createOutbox({ documentClient, tableName: outboxTable })
})
afterAll(() => dynamo.stop())

/** A stub queue on which every call succeeds, because these tests only cover the consumer and its tables. */
const queue: ConsumerQueue = {
  setVisibility: async (_, entries) => entries.map(() => 'changed'),
  deadLetter: async () => ({ status: 'sent' }),
}
const ALL_DONE = { batchItemFailures: [] }
let events = 0
const newEvent = (): TestEvent => ({ n: ++events })
const effectOf = ({ n }: TestEvent) => `effect-${n}`

/** Delivers events to a consumer with this one handler. */
function consumerOf(handle: (context: HandlerContext) => unknown, parts: { outbox?: Outbox } = { outbox }) {
  const ledger = createLedger({ documentClient, tableName: ledgerTable })
  const handlers = [on('order.placed', 'reserve', (_, ctx) => handle(ctx))]
  const consumer = createConsumer({ name: 'shop', ledger, queue, handlers, logger: silent, ...parts })
  return (...given: readonly TestEvent[]) => {
    const Records = given.map((event) => sqsRecord({ body: bodyOf(event), groupId: `g${event.n}` }))
    return consumer({ Records }, { getRemainingTimeInMillis: () => 30_000 })
  }
}
const read = async (pk: string, sk: string) => {
  const command = new GetCommand({ TableName: ledgerTable, Key: { pk, sk }, ConsistentRead: true })
  return (await documentClient.send(command)).Item
}
const put = (Item: object) => documentClient.send(new PutCommand({ TableName: ledgerTable, Item }))
const entryOf = (event: TestEvent) => read(eventId(rowNames(event)), 'shop/reserve')
const runsOf = async (event: TestEvent) => (await read(effectOf(event), '-'))?.['runs']
/**
 * Builds an update that increments a counter. It is deliberately not idempotent, so a duplicate commit is detectable.
 */
const count = (event: TestEvent) => ({
  Update: {
    TableName: ledgerTable,
    Key: { pk: effectOf(event), sk: '-' },
    UpdateExpression: 'ADD runs :one',
    ExpressionAttributeValues: { ':one': 1 },
  },
})
const followUp = ({ n }: TestEvent) => ({ source: 'test', type: 'stock.reserved', key: `stock-${n}`, data: {} })
const followUpsOf = async ({ n }: TestEvent) => {
  const { Items = [] } = await dynamo.client.send(new ScanCommand({ TableName: outboxTable }))
  return Items.filter(({ pk }) => pk?.S === `K#test/stock-${n}`)
}

describe('ctx.commit', () => {
  it(
    "writes the handler's items, follow-up events and the ledger entry in one transaction",
    proves('commit-is-one'),
    async () => {
      const event = newEvent()
      const deliver = consumerOf(({ commit }) => commit([count(event)], { events: [followUp(event)] }))
      for (let delivery = 0; delivery < 3; delivery++) expect(await deliver(event)).toEqual(ALL_DONE)
      expect(await runsOf(event)).toBe(1)
      expect(await followUpsOf(event)).toHaveLength(1)
      expect(await entryOf(event)).toMatchObject({ status: 'done' })
    },
  )

  it.each([{ token: 'another' }, { token: 'another', status: 'alone' }])(
    'writes nothing if another process has taken over the event: %j',
    proves('late-worker', 'commit-is-one'),
    async (overtaken) => {
      const event = newEvent()
      const errors: unknown[] = []
      const deliver = consumerOf(async ({ commit }) => {
        await put({ ...(await entryOf(event)), ...overtaken })
        await commit([count(event)]).catch((error) => errors.push(error))
      })
      expect(await deliver(event)).toMatchObject({ batchItemFailures: [{}] })
      expect(errors).toMatchObject([{ code: 'CLAIM_LOST' }])
      expect(await runsOf(event)).toBeUndefined()
      expect(await entryOf(event)).toMatchObject({ ...overtaken, attempts: 0 })
    },
  )

  it('succeeds even if one of its follow-up events is already in the outbox', proves('follow-up-exists'), async () => {
    const [first, second] = [newEvent(), newEvent()]
    const deliver = consumerOf(({ commit }) => commit([], { events: [followUp(first)] }))
    expect(await deliver(first, second)).toEqual(ALL_DONE)
    for (const event of [first, second]) expect(await entryOf(event)).toMatchObject({ status: 'done' })
    expect(await followUpsOf(first)).toHaveLength(1)
  })

  it.each([
    ['with', () => ({ outbox })],
    ['without', () => ({})],
  ])(
    "in a consumer %s an outbox writes exactly once when DynamoDB's response is lost",
    proves('commit-landed-handler-throws'),
    async (_, parts) => {
      const event = newEvent()
      const deliver = consumerOf(async ({ commit }) => {
        faults.next('TransactWriteItemsCommand', { after: networkError() })
        await commit([count(event)])
        throw new Error('after all')
      }, parts())
      expect(await deliver(event)).toEqual(ALL_DONE)
      faults.reset()
      expect(await runsOf(event)).toBe(1)
      expect(await entryOf(event)).toMatchObject({ status: 'done', attempts: 0 })
    },
  )

  it("throws CONDITION_FAILED with the existing item when the handler's condition fails", async () => {
    const event = newEvent()
    const Key = { pk: `stock-item-${event.n}`, sk: '-' }
    await put({ ...Key, available: 0 })
    const take = {
      Update: {
        TableName: ledgerTable,
        Key,
        UpdateExpression: 'SET available = available - :one',
        ConditionExpression: 'available >= :one',
        ExpressionAttributeValues: { ':one': 1 },
        ReturnValuesOnConditionCheckFailure: 'ALL_OLD' as const,
      },
    }
    const deliver = consumerOf(async ({ commit }) => {
      const error: unknown = await commit([take]).catch((thrown: unknown) => thrown)
      expect(isOutboxError(error, 'CONDITION_FAILED') && error.details).toMatchObject({
        index: 0,
        item: { available: 0 },
      })
      await commit([count(event)])
    })
    expect(await deliver(event)).toEqual(ALL_DONE)
    expect(await runsOf(event)).toBe(1)
  })
})

it('a batch of ten events is claimed in one ledger request and marked as handled in another', async () => {
  const batch = Array.from({ length: 10 }, newEvent)
  const ended = Promise.withResolvers<void>()
  let running = 0
  const deliver = consumerOf(() => {
    running += 1
    if (running === 10) ended.resolve()
    return ended.promise
  })
  faults.reset()
  expect(await deliver(...batch)).toEqual(ALL_DONE)
  // The first two requests are periodic. UpdateItem stores the handler manifest once an hour, and BatchGetItem checks
  // for paused handlers every 10 seconds.
  expect(faults.calls).toEqual([
    'UpdateItemCommand',
    'BatchGetItemCommand',
    'BatchExecuteStatementCommand',
    'BatchExecuteStatementCommand',
  ])
  faults.reset()
  expect(await deliver(...batch)).toEqual(ALL_DONE)
  expect(faults.calls).toEqual(['BatchExecuteStatementCommand', 'BatchGetItemCommand'])
  expect(running).toBe(10)
})
