import type { BatchExecuteStatementCommandOutput, BatchGetItemCommandOutput } from '@aws-sdk/client-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { describe, expect, it } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../src/base/backoff.ts'
import { createDynamoStore } from '../../../src/ledger/dynamo-ledger.ts'
import type { LedgerRow, LedgerWrite } from '../../../src/ledger/format/ledger-row.ts'
import { createClaims } from '../../../src/ledger/ledger.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { testClock } from '../../support/clock.ts'
import { addFaults, awsError, networkError } from '../../support/faults/faults.ts'
import { proves } from '../../support/project/cases.ts'

const row: LedgerRow = {
  id: 'e1',
  name: 'c/h',
  status: 'running',
  token: 't1',
  lease: 5,
  attempts: 0,
  runs: 1,
  changed: 0,
  due: 0,
  round: 1,
  expires: 9,
}
const { id: _, name, ...rest } = row
const insert = (id: string): LedgerWrite => ({ id, name, expect: undefined, set: rest })
const update: LedgerWrite = {
  id: 'e1',
  name,
  expect: { token: 't1', status: 'running' },
  set: { status: 'failed', attempts: 1, due: 7, failure: 'no stock' },
}

/** Creates a fake client that returns or throws the given `answers` in order, and records the input of each request. */
function scripted(...answers: readonly unknown[]) {
  const inputs: Record<string, unknown>[] = []
  const left = [...answers]
  const send = async ({ input }: { input: Record<string, unknown> }) => {
    inputs.push(input)
    const answer = left.shift()
    if (answer instanceof Error) throw answer
    return answer
  }
  return { client: { send } as never, inputs }
}
const responses = (...Responses: NonNullable<BatchExecuteStatementCommandOutput['Responses']>) => ({ Responses })
const refused = (Code: 'ConditionalCheckFailed' | 'DuplicateItem') => ({ Error: { Code, Message: '' } })
const item = { pk: { S: 'e1' }, sk: { S: 'c/h' }, status: { S: 'done' }, token: { S: 't9' }, lease: { N: '5' } }
const numbers = { attempts: 0, runs: 1, changed: 0, due: 0, round: 1, expires: 9 }
const stored = { ...item, ...marshall(numbers) }

describe("the ledger's PartiQL statements", () => {
  it('use INSERT for a new row and a conditional UPDATE for an existing row', async () => {
    const { client, inputs } = scripted(responses({}, {}))
    const store = createDynamoStore({ client, tableName: 'my.ledger-1', clock: testClock() })
    expect(await Promise.all([store.write(insert('e2')), store.write(update)])).toEqual([
      { status: 'applied' },
      { status: 'applied' },
    ])
    const statements = inputs[0]?.Statements as { Statement: string; Parameters: Record<string, string>[] }[]
    expect(
      statements.map(({ Statement, Parameters }) => [Statement, Parameters.map((value) => Object.values(value)[0])]),
    ).toEqual([
      [
        `INSERT INTO "my.ledger-1" VALUE {'pk': ?, 'sk': ?, 'status': ?, 'token': ?, 'lease': ?, 'attempts': ?, 'runs': ?, 'changed': ?, 'due': ?, 'round': ?, 'expires': ?}`,
        ['e2', 'c/h', 'running', 't1', '5', '0', '1', '0', '0', '1', '9'],
      ],
      [
        'UPDATE "my.ledger-1" SET "status" = ?, "attempts" = ?, "due" = ?, "failure" = ? WHERE "pk" = ? AND "sk" = ? AND "token" = ? AND "status" = ?',
        ['failed', '1', '7', 'no stock', 'e1', 'c/h', 't1', 'running'],
      ],
    ])
    expect(statements).toEqual(
      statements.map((statement) => ({ ...statement, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' })),
    )
  })
})

describe('a conditional write to the ledger', () => {
  const write = async (...answers: readonly unknown[]) => {
    const { client, inputs } = scripted(...answers)
    const answer = await createDynamoStore({ client, tableName: 'ledger', clock: testClock() }).write(insert('e1'))
    return { answer, requests: inputs.length, inputs }
  }

  it("returns the conflicting row from DynamoDB's error, without an extra read", async () => {
    const { answer, requests } = await write(responses({ Error: { Code: 'DuplicateItem', Message: '', Item: stored } }))
    expect(answer).toMatchObject({ status: 'refused', entry: { status: 'done', token: 't9' } })
    expect(requests).toBe(1)
  })

  it("fetches the conflicting row with a consistent read if DynamoDB's error omits the row", async () => {
    const read: Partial<BatchGetItemCommandOutput> = { Responses: { ledger: [stored] } }
    const { answer, inputs } = await write(responses(refused('DuplicateItem')), read)
    expect(answer).toMatchObject({ status: 'refused', entry: { token: 't9' } })
    expect(inputs[1]).toEqual({
      RequestItems: { ledger: { Keys: [{ pk: { S: 'e1' }, sk: { S: 'c/h' } }], ConsistentRead: true } },
    })
  })

  it('still reports a conflict if the conflicting row has since been deleted', async () => {
    const { answer } = await write(responses(refused('ConditionalCheckFailed')), { Responses: { ledger: [] } })
    expect(answer).toEqual({ status: 'refused', entry: undefined })
  })

  it('tries again to read the conflicting row if DynamoDB returns UnprocessedKeys', async () => {
    const Keys = [{ pk: { S: 'e1' }, sk: { S: 'c/h' } }]
    const unprocessed = { Responses: {}, UnprocessedKeys: { ledger: { Keys, ConsistentRead: true } } }
    const found = await write(responses(refused('DuplicateItem')), unprocessed, { Responses: { ledger: [stored] } })
    expect(found.answer.status).toBe('refused')
    const last = await write(
      responses(refused('DuplicateItem')),
      ...[unprocessed, unprocessed, { UnprocessedKeys: unprocessed.UnprocessedKeys }],
      { Responses: { ledger: [stored] }, UnprocessedKeys: { ledger: { Keys: [] } } },
    )
    expect(last).toMatchObject({ answer: { status: 'refused' }, requests: 5 })
    const never = await write(responses(refused('DuplicateItem')), ...Array(6).fill(unprocessed))
    expect(never).toMatchObject({ answer: { status: 'failed', reason: 'RowNotRead', retryable: false }, requests: 7 })
  })

  it('reports whether a DynamoDB error is retryable', async () => {
    const code = async (Code: string) =>
      (await write(responses({ Error: { Code: Code as never, Message: '' } }))).answer
    expect(await code('ThrottlingError')).toEqual({ status: 'failed', reason: 'ThrottlingError', retryable: true })
    expect(await code('TransactionConflict')).toMatchObject({ retryable: true })
    expect(await code('InternalServerError')).toMatchObject({ retryable: true })
    expect(await code('ProvisionedThroughputExceeded')).toMatchObject({ retryable: true })
    expect(await code('RequestLimitExceeded')).toMatchObject({ retryable: true })
    expect(await code('AccessDenied')).toMatchObject({ status: 'failed', retryable: false })
    expect(await code('ResourceNotFound')).toMatchObject({ status: 'failed', retryable: false })
    expect((await write(responses({ Error: {} }))).answer).toEqual({
      status: 'failed',
      reason: 'Error',
      retryable: false,
    })
  })

  it('fails as retryable if the PartiQL batch response has no entry for it', async () => {
    const unanswered = { status: 'failed', reason: 'NoAnswer', retryable: true }
    expect((await write(responses())).answer).toEqual(unanswered)
    expect((await write({})).answer).toEqual(unanswered)
  })

  it('succeeds even if another write in the same batch fails', async () => {
    const { client } = scripted(responses({}, refused('DuplicateItem')), awsError('ThrottlingException'))
    const store = createDynamoStore({ client, tableName: 'ledger', clock: testClock() })
    const answers = await Promise.all([store.write(insert('e2')), store.write(insert('e1'))])
    expect(answers).toEqual([{ status: 'applied' }, { status: 'failed', reason: 'RowNotRead', retryable: false }])
  })

  it('returns the error name if the whole request fails', async () => {
    expect((await write(awsError('AccessDeniedException'))).answer).toMatchObject({ reason: 'AccessDeniedException' })
  })

  it('fails with UnreadableRow if the existing item is not a valid ledger row', async () => {
    const { answer } = await write(
      responses({ Error: { Code: 'DuplicateItem', Message: '', Item: { pk: { S: 'e1' } } } }),
    )
    expect(answer).toEqual({ status: 'failed', reason: 'UnreadableRow', retryable: false })
  })
})

it('a fast read ends the memory of a slow write, so that a parked event can be claimed in isolation again', async () => {
  const clock = testClock()
  const durations = [4500, 10]
  const send = async () => {
    await Promise.resolve()
    clock.advance(durations.shift() ?? 0)
    return {}
  }
  const store = createDynamoStore({ client: { send }, tableName: 'ledger', clock })

  await store.write(insert('e1'))
  expect(store.lastRequestMs?.()).toBe(4500)
  await store.read([row])
  expect(store.lastRequestMs?.()).toBe(10)
})

it(
  "a claim whose DynamoDB response was lost blocks the event until the claim's lease expires",
  proves('ledger-unreachable'),
  async () => {
    const clock = testClock()
    const { client, ledgerTable: tableName } = createFakeDynamo({ clock })
    const ledger = createClaims({ store: createDynamoStore({ client, tableName, clock }), clock, keepSeconds: 86_400 })
    const key = { id: 'lost', name: 'c/h' }
    const lease = clock.now() + 60_000
    const request = { ...key, round: 1, lease, alone: false, maxAttempts: 8, backoff: DEFAULT_BACKOFF }
    addFaults(client).next('BatchExecuteStatementCommand', { after: networkError() })
    const claim = expect.objectContaining({ ...key, status: 'running' })
    expect(await ledger.claim(request)).toEqual({ status: 'unavailable', reason: 'TimeoutError', claim })
    expect(await ledger.claim(request)).toEqual({ status: 'deferred', until: lease })
  },
)
