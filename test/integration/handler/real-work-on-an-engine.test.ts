import { once } from 'node:events'
import { DynamoDBClient, PutItemCommand, QueryCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument, NumberValue } from '@aws-sdk/lib-dynamodb'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { startFastForward } from '../../../src/cli/demo/fast-forward.ts'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createLimits, resetTurnCounter } from '../../../src/ledger/rate-limits/dynamo-limits.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { processFunction, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { checkLimitsAndPages } from '../../e2e/deploy/assumptions.ts'

const aws = await startLocalAws({
  tables: { people: ['list', 'n:N'] },
  onFunctionError: (_, error) => errors.push(error),
})
const errors: unknown[] = []
afterAll(aws.stop)
const data = {}

it('the conditional writes for rate limits and pagination work on a DynamoDB emulator', () =>
  checkLimitsAndPages({ ...aws, client: aws.dynamo }))

it("clearing a rate limit's backlog with `resetTurnCounter` does not let a handler exceed the rate", async () => {
  const table = { client: aws.dynamo, tableName: aws.ledgerTable, clock: createManualClock() }
  const rate = { name: 'restarted', runs: 1, perSeconds: 3600, key: '' }
  const now = table.clock.now()
  const countItems = async () => (await aws.dynamo.send(new ScanCommand({ TableName: aws.ledgerTable }))).Count
  const before = await countItems()
  await resetTurnCounter(table, rate)
  expect(await countItems()).toBe(before)
  const limits = createLimits(table)
  expect(await limits.takeTurn(rate)).toEqual(now)
  expect(await limits.takeSlot(rate, now)).toEqual(now)
  expect(await limits.takeTurn(rate)).toBeGreaterThan(now)
  await resetTurnCounter(table, rate)
  expect(await limits.takeTurn(rate)).toEqual(now)
  expect(await createLimits(table).takeSlot(rate, now)).toEqual(undefined)
})

describe("the test kit's `runHandler`", () => {
  it('runs all pages of a paginated handler without waiting for the rate limit', async () => {
    for (let n = 0; n < 7; n += 1)
      await aws.dynamo.send(
        new PutItemCommand({ TableName: 'people', Item: { list: { S: 'a' }, n: { N: String(n) } } }),
      )
    const query = {
      TableName: 'people',
      KeyConditionExpression: '#list = :a',
      ExpressionAttributeNames: { '#list': 'list' },
      ExpressionAttributeValues: { ':a': { S: 'a' } },
    }
    const fan = on(
      't',
      'fan',
      async (_, { cursor, commit }) => {
        const { Items = [], LastEvaluatedKey } = await aws.dynamo.send(
          new QueryCommand({ ...query, Limit: 3, ExclusiveStartKey: cursor }),
        )
        await commit([], {
          events: Items.map(({ n }) => ({ source: 'mail', type: 'one', data: n?.N })),
          next: LastEvaluatedKey,
        })
      },
      { rateLimit: { runs: 1, perSeconds: 86_400 }, timeoutSeconds: 3600 },
    )
    const { events } = await aws.runHandler(fan, { data }, { hangsAfterMs: 60_000 })
    expect(events.map((event) => event.data)).toEqual([...'0123456'])
  })

  it.each<[string, (signal: AbortSignal) => unknown]>([
    ['returns normally when aborted', (signal) => once(signal, 'abort')],
    [
      'throws its own error when aborted',
      (signal) => once(signal, 'abort').then(() => Promise.reject(new Error('aborted'))),
    ],
    ['ignores its AbortSignal', () => new Promise(() => {})],
  ])('throws TimeoutError early for a hanging handler that %s', async (_, hang) => {
    const handler = on('t', 'call', (_, { signal }) => hang(signal), { timeoutSeconds: 3600 })
    await expect(aws.runHandler(handler, { data }, { hangsAfterMs: 0 })).rejects.toMatchObject({
      name: 'TimeoutError',
      message: expect.stringContaining('timeoutSeconds'),
    })
  })

  it('throws RetryLater if the handler responds to its timeout with `retryLater`', async () => {
    const handler = on('t', 'call', (_, { signal }) => once(signal, 'abort').then(() => Promise.reject(retryLater())), {
      timeoutSeconds: 600,
    })
    await expect(aws.runHandler(handler, { data }, { hangsAfterMs: 0 })).rejects.toMatchObject({ name: 'RetryLater' })
  })

  it('passes high-precision numbers in `ctx.cursor` to the next page without rounding', async () => {
    const { dynamoEndpoint: endpoint } = aws.address
    const client = new DynamoDBClient({ endpoint, region: 'us-east-1', credentials: aws.dynamo.config.credentials })
    const db = DynamoDBDocument.from(client, { unmarshallOptions: { wrapNumbers: true } })
    const numbers = ['1', '1.00000000000000000001', '1.00000000000000000002', '2.5', '9007199254740993']
    for (const n of numbers) await db.put({ TableName: 'people', Item: { list: 'b', n: NumberValue.from(n) } })
    const fan = on('t', 'fan', async (_, { cursor, commit }) => {
      const { Items = [], LastEvaluatedKey } = await db.query({
        TableName: 'people',
        KeyConditionExpression: '#list = :b',
        ExpressionAttributeNames: { '#list': 'list' },
        ExpressionAttributeValues: { ':b': 'b' },
        ExclusiveStartKey: cursor,
        Limit: 1,
      })
      const events = Items.map(({ n }) => ({ source: 'mail', type: 'one', data: String(n) }))
      await commit([], { events, next: LastEvaluatedKey })
    })
    const { events } = await aws.runHandler(fan, { data }).finally(() => client.destroy())
    expect(events.map((event) => event.data)).toEqual(numbers)
  })

  it("returns `declined: true` if the handler's `when` filter returns false", async () => {
    const when = ({ data }: { data: unknown }): boolean => (data as string[]).includes('critical')
    const handler = on('t', 'page', (_, { commit }) => commit([]), { when })
    const nothing = { items: [], events: [], cancels: [] }
    expect(await aws.runHandler(handler, { data: [] })).toStrictEqual({ ...nothing, declined: true })
    expect(await aws.runHandler(handler, { data: ['critical'] })).toStrictEqual(nothing)
    await expect(aws.runHandler(handler, { data })).rejects.toBeInstanceOf(TypeError)
  })

  it('reports an error thrown by `rateLimit.key`', async () => {
    const key = () => JSON.parse('no tenant')
    await expect(
      aws.runHandler(
        on('t', 'call', () => {}, { rateLimit: { runs: 1, perSeconds: 1, key } }),
        { data },
      ),
    ).rejects.toThrow('SyntaxError')
  })
})

const put = (n: number, pad = '') => ({ Put: { TableName: 'people', Item: { list: 'b', n, pad } } })
const many = <Item>(length: number, make: (n: number) => Item) => Array.from({ length }, (_, n) => make(n))

it.each([
  ['actions', many(60, (n) => put(n)), many(60, () => ({ source: 'mail', type: 'one', data }))],
  ['bytes', many(20, (n) => put(n, 'x'.repeat(300_000))), []],
  [
    'timers',
    [],
    many(60, (n) => ({ source: 'mail', type: 'one', data, timer: `t${n}`, deliverAt: Date.now() + 86_400_000 })),
  ],
])(
  'a `ctx.commit` with too many %s throws an error that suggests paginating with the `next` option',
  async (_, items, events) => {
    const handler = on('t', 'fan', async function tooMuch(_, { commit }) {
      await commit(items, { events })
    })
    await expect(aws.runHandler(handler, { data })).rejects.toMatchObject({
      code: 'INVALID_TRANSACTION',
      message: expect.stringContaining('`next`'),
      stack: expect.stringMatching(/`next`.*tooMuch/s),
    })
  },
)

it('if a handler keeps running past its timeout, the event is retried in a new process', async () => {
  const ended = new AbortController()
  onTestFinished(() => ended.abort())
  const { include } = startFastForward(aws, ended.signal)
  const queue = await aws.createQueue('ignoring.fifo', { deadLetter: true })
  const module = new URL('../testing/fixtures/ignoring-consumer.ts', import.meta.url)
  aws.startConsumer({
    queue,
    consumer: include(processFunction({ module, env: { DEAD_LETTER_QUEUE_URL: queue.deadLetterUrl ?? '' } })),
  })
  await aws.startRelay({ queue })
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock: aws.clock })
  const { events } = await outbox.transact({ events: [{ source: 'shop', type: 't', data }] })
  const query = {
    TableName: aws.ledgerTable,
    KeyConditionExpression: 'pk = :id',
    ExpressionAttributeValues: { ':id': { S: events[0]?.id ?? '' } },
  }
  const done = async () =>
    (await aws.dynamo.send(new QueryCommand(query))).Items?.find(({ status }) => status?.S === 'done')
  expect(await waitFor(done)).toMatchObject({
    attempts: { N: '1' },
    failure: { S: expect.stringContaining('timeoutSeconds') },
  })
  expect(errors).toHaveLength(1)
})
