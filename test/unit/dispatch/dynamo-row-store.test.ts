import { describe, expect, it } from 'vitest'
import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import { createHeartbeatStore } from '../../../src/relay/sweep/dynamo-heartbeats.ts'
import type { RelayedMark } from '../../../src/table/transitions.ts'
import { testClock } from '../../support/clock.ts'
import { awsError } from '../../support/faults/faults.ts'
import { keyOfRow, orderedRow, unorderedRow } from '../../support/outbox-rows.ts'

/**
 * Creates a row store whose fake client returns or throws the given `answers` in order. The client records each command
 * and its abort signal.
 */
function scripted(...answers: readonly unknown[]) {
  const sent: { name: string; input: Record<string, unknown>; signal: unknown }[] = []
  const left = [...answers]
  const client = {
    send: async (command: { input: Record<string, unknown> }, options?: { abortSignal?: AbortSignal }) => {
      sent.push({ name: command.constructor.name, input: command.input, signal: options?.abortSignal })
      const answer = left.shift() ?? {}
      if (answer instanceof Error) throw answer
      return answer
    },
  }
  const clock = testClock()
  const { signal } = new AbortController()
  const store = {
    ...createDynamoRowStore({ client: client as never, tableName: 'outbox', clock }),
    ...createHeartbeatStore(client as never, 'outbox'),
  }
  return { store, sent, signal, sleeps: clock.sleeps }
}

const row = unorderedRow('a')
const key = keyOfRow(row)
const guard = { ...key, shard: 'p#00' }
const mark: RelayedMark = { ...guard, expires: 9 } as RelayedMark

describe('reading from the outbox table', () => {
  it('retries UnprocessedKeys with backoff, and returns all rows', async () => {
    const other = unorderedRow('b')
    const Keys = [{ pk: other['pk'], sk: other['sk'] }]
    const { store, sent, signal, sleeps } = scripted(
      { Responses: { outbox: [row] }, UnprocessedKeys: { outbox: { Keys } } },
      { UnprocessedKeys: { outbox: { Keys } } },
      { Responses: { outbox: [other] }, UnprocessedKeys: {} },
    )
    expect(await store.readRows([key, keyOfRow(other)], signal)).toEqual([row, other])
    expect(sent.map(({ input }) => input)).toMatchObject([
      { RequestItems: { outbox: { Keys: [{ pk: row['pk'] }, { pk: other['pk'] }] } } },
      { RequestItems: { outbox: { Keys } } },
      { RequestItems: { outbox: { Keys } } },
    ])
    expect(sleeps).toHaveLength(2)
  })

  it('fails with UNAVAILABLE if keys are still unprocessed after a few attempts', async () => {
    const Keys = [{ pk: row['pk'], sk: row['sk'] }]
    const { store, sent, signal } = scripted(...Array(20).fill({ UnprocessedKeys: { outbox: { Keys } } }))
    const error: unknown = await store.readRows([key, key], signal).catch((thrown: unknown) => thrown)
    expect(sent.length).toBeLessThan(10)
    expect(error).toMatchObject({
      code: 'UNAVAILABLE',
      message: `Table outbox did not return 1 of 2 rows in ${sent.length} reads. Check whether it is throttled.`,
    })
  })

  it('returns empty results for an empty response', async () => {
    const { store, signal } = scripted()
    expect(await store.readRows([key], signal)).toEqual([])
    expect(await store.readGroup({ pk: 'G#s/g', limit: 5 }, signal)).toEqual({ images: [], more: false })
    expect(await store.readIndex({ shard: 'p#00', limit: 5 }, signal)).toEqual({ entries: [], more: false })
    expect(await store.countShard('d#0', signal)).toBe(0)
  })

  it('skips malformed items in a query result', async () => {
    const pk = { S: 'K#s/k' }
    const sk = { S: '-' }
    const Items = [
      { pk, sk, due: { N: '7' }, type: { S: 't' } },
      { pk, sk, due: { N: '8' } },
      { pk, sk },
      { pk, due: { N: '9' } },
    ]
    const { store, signal } = scripted({ Items, LastEvaluatedKey: { pk } }, { Items: [row], LastEvaluatedKey: { pk } })
    expect(await store.readIndex({ shard: 'p#00', limit: 5 }, signal)).toEqual({
      entries: [
        { pk: 'K#s/k', sk: '-', due: 7, type: 't' },
        { pk: 'K#s/k', sk: '-', due: 8 },
      ],
      more: true,
    })
    expect(await store.readGroup({ pk: 'G#s/g', limit: 5 }, signal)).toEqual({ images: [row], more: true })
  })

  it("reports a group's previous event as present, absent or locked by a transaction", async () => {
    const pair = { pk: 'G#s/g', before: '0000000000000001', row: '0000000000000002' } as never
    const lookAt = async (answer: unknown) => {
      const { store, signal } = scripted(answer)
      return store.readBefore(pair, signal).catch(({ name }: Error) => name)
    }
    expect(await lookAt({ Responses: [{ Item: orderedRow('g', 1) }, {}] })).toBe('present')
    expect(await lookAt({ Responses: [{}, {}] })).toBe('absent')
    expect(await lookAt({})).toBe('absent')
    expect(await lookAt(awsError('TransactionCanceledException'))).toBe('busy')
    expect(await lookAt(awsError('AccessDeniedException'))).toBe('AccessDeniedException')
  })
})

describe('writing to the outbox table', () => {
  it('returns "stale" if the condition fails, and rethrows other errors', async () => {
    const change = async (answer: unknown) => {
      const { store, signal } = scripted(answer)
      return store.addProgress(guard, { accepted: ['q'] }, signal).catch(({ name }: Error) => name)
    }
    expect(await change({})).toBe('written')
    expect(await change(awsError('ConditionalCheckFailedException'))).toBe('stale')
    expect(await change(awsError('ThrottlingException'))).toBe('ThrottlingException')
  })

  it.each([
    ['returns "written" if a PartiQL statement succeeds', {}, 'written'],
    [
      'returns "stale" if a PartiQL statement fails with ConditionalCheckFailed',
      { Error: { Code: 'ConditionalCheckFailed' } },
      'stale',
    ],
    [
      'returns "busy" if a PartiQL statement fails with TransactionConflict',
      { Error: { Code: 'TransactionConflict' } },
      'busy',
    ],
    [
      'returns "throttled" if a PartiQL statement fails with ThrottlingError',
      { Error: { Code: 'ThrottlingError' } },
      'throttled',
    ],
    [
      'returns "throttled" if a PartiQL statement fails with ProvisionedThroughputExceeded',
      { Error: { Code: 'ProvisionedThroughputExceeded' } },
      'throttled',
    ],
    [
      'returns "throttled" if a PartiQL statement fails with RequestLimitExceeded',
      { Error: { Code: 'RequestLimitExceeded' } },
      'throttled',
    ],
    [
      'returns "busy" if a PartiQL statement fails with InternalServerError',
      { Error: { Code: 'InternalServerError' } },
      'busy',
    ],
    ['returns "failed" if a PartiQL statement fails with AccessDenied', { Error: { Code: 'AccessDenied' } }, 'failed'],
    ['returns "failed" if a PartiQL statement fails with no error code', { Error: {} }, 'failed'],
  ])('%s', async (_, response, expected) => {
    const { store, signal } = scripted({ Responses: [response] })
    expect(await store.markRelayed([mark], signal)).toEqual([expected])
  })

  it('returns "failed" if the PartiQL batch response has no entry for the row', async () => {
    for (const answer of [{}, { Responses: [] }, { Responses: [{}] }]) {
      const { store, signal } = scripted(answer)
      expect((await store.markRelayed([mark, mark], signal)).at(-1)).toBe('failed')
    }
  })
})

it("every DynamoDB request to the outbox table gets the caller's abort signal", async () => {
  const { store, sent, signal } = scripted()
  await store.readRows([key], signal)
  await store.readGroup({ pk: 'G#s/g', limit: 1 }, signal)
  await store.readBefore({ pk: 'G#s/g', before: '1', row: '2' } as never, signal)
  await store.markRelayed([mark], signal)
  await store.addProgress(guard, { accepted: ['q'] }, signal)
  await store.deadLetter(guard, { shard: 'd#0', reason: 'x', at: 1, accepted: [] }, signal)
  await store.schedule({ ...key, shard: 'p#00' }, 1, signal)
  await store.readIndex({ shard: 'p#00', limit: 1 }, signal)
  await store.countShard('d#0', signal)
  await store.readHeartbeat('eu-west-1', signal)
  await store.writeHeartbeat('eu-west-1', { at: 1, pending: 0, oldestPendingMs: 0 }, signal)
  await store.writeRoutes([], signal)
  expect(sent).toHaveLength(12)
  expect(sent.every((request) => request.signal === signal)).toBe(true)
})
