import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import {
  type BatchExecuteStatementInput,
  type BatchExecuteStatementOutput,
  type BatchStatementError,
  type BatchStatementRequest,
  type DynamoDBClient,
  GetItemCommand,
  PutItemCommand,
  TransactWriteItemsCommand,
} from '@aws-sdk/client-dynamodb'
import { thrownReason } from '../../../src/base/errors.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { committedBy } from '../../../src/ledger/format/state.ts'
import { type Item, type Prepared, STATEMENT_CASES, type Tables } from './statement-cases.ts'
import { changesOf, shapeOf } from './statement-shape.ts'

/** `problem`: undefined if DynamoDB did what the product expects. `shape`: undefined if no statement was sent. */
export type CaseResult = { readonly name: string; readonly shape?: string; readonly problem?: string }

/** A statement, DynamoDB's answer, and the row right after it. */
type Exchange = {
  readonly statement: BatchStatementRequest
  readonly error: BatchStatementError | undefined
  readonly row: Item | undefined
}

const CONDITION_CODES: readonly unknown[] = ['ConditionalCheckFailed', 'DuplicateItem']

/**
 * Runs each case twice: once as it is, and once with another process changing the row just before the statement. Goes on
 * after a case that fails. Only a run with `--target aws` confirms the results for DynamoDB.
 */
export async function* checkStatements(tables: Tables): AsyncGenerator<CaseResult> {
  for (const name of Object.keys(STATEMENT_CASES)) yield await checkCase(tables, name)
}

async function checkCase(tables: Tables, name: string): Promise<CaseResult> {
  const { client } = tables
  const prepare = () => STATEMENT_CASES[name]?.(tables, randomUUID()) ?? assert.fail(name)
  const all: Exchange[] = []
  let checked: BatchStatementRequest | undefined
  /** Returns what the product has said, and the exchanges of this call. */
  const watched = async <Result>(call: () => Promise<Result>, watch: Watch = {}): Promise<[Result, Exchange[]]> => {
    const from = all.length
    using _ = watchStatements(client, all, watch)
    const result = await call()
    // The product may get over a refusal with another form of the statement. The check must still report it.
    assert(all.every(isUnderstood))
    return [result, all.slice(from)]
  }
  try {
    const [holding] = await watched(prepare)
    const [wasApplied, sent] = await watched(holding.act, { row: holding })
    const at = sent.findIndex(({ error }) => error === undefined)
    const { statement, row } = sent[at] ?? assert.fail('No statement was applied, although its condition holds')
    checked = statement
    for (const [attribute, value] of changesOf(statement))
      assert.deepEqual(row?.[attribute], value, `The statement was accepted, but "${attribute}" is not as it says`)
    assert(wasApplied, 'The statement was applied, but the product did not see that')

    const [failing] = await watched(prepare)
    const [seemsApplied, refused] = await watched(failing.act, { row: failing, rivalAt: all.length + at })
    assert(refused[at]?.error, 'The statement was applied, although its condition fails')
    assert.deepEqual(refused[at].row, failing.rival, 'The statement was refused, but has changed the row')
    assert(!seemsApplied, 'The statement was refused, but the product did not see that')
    return { name, shape: shapeOf(statement) }
  } catch (thrown) {
    const { statement = checked ?? all.at(-1)?.statement, error } = all.find((one) => !isUnderstood(one)) ?? {}
    const reason = error === undefined ? thrownReason(thrown) : `${error.Code}: ${error.Message}`
    if (statement === undefined) return { name, problem: reason }
    return { name, shape: shapeOf(statement), problem: `${statement.Statement}\n${reason}` }
  }
}

function isUnderstood({ error }: Exchange): boolean {
  return error === undefined || CONDITION_CODES.includes(error.Code)
}

/** `rivalAt`: before the exchange with this index, the rival's row is stored. */
type Watch = { readonly row?: Prepared; readonly rivalAt?: number }

/** Adds each statement of the client to `exchanges`. */
function watchStatements(client: DynamoDBClient, exchanges: Exchange[], { row, rivalAt }: Watch): Disposable {
  const name = 'watchStatements'
  client.middlewareStack.add(
    (next) => async (request) => {
      const [statement] = (request.input as Partial<BatchExecuteStatementInput>).Statements ?? []
      if (statement === undefined) return next(request)
      if (row !== undefined && exchanges.length === rivalAt)
        await client.send(new PutItemCommand({ TableName: row.TableName, Item: row.rival }))
      const answer = await next(request).catch((error: Error) => {
        exchanges.push({ statement, error: { Code: error.name as never, Message: error.message }, row: undefined })
        throw error
      })
      const error = (answer.output as BatchExecuteStatementOutput).Responses?.[0]?.Error
      exchanges.push({ statement, error, row: row && (await readRow(client, row)) })
      return answer
    },
    { name, step: 'initialize' },
  )
  return { [Symbol.dispose]: () => void client.middlewareStack.remove(name) }
}

async function readRow(client: DynamoDBClient, { TableName, Key }: Pick<Prepared, 'TableName' | 'Key'>) {
  return (await client.send(new GetItemCommand({ TableName, Key, ConsistentRead: true }))).Item
}

/** A transaction that is repeated with its token is applied once. If it was canceled, it runs anew. */
export async function checkRepeatedTransaction({ client, outboxTable: TableName }: Tables): Promise<void> {
  const Key = { pk: { S: randomUUID() }, sk: { S: '-' } }
  const Update = {
    TableName,
    Key,
    UpdateExpression: 'ADD runs :one',
    ExpressionAttributeValues: { ':one': { N: '1' } },
  }
  const transaction = { ClientRequestToken: randomUUID(), TransactItems: [{ Update }] }
  for (const _time of [1, 2]) await client.send(new TransactWriteItemsCommand(transaction))
  assert.deepEqual((await readRow(client, { TableName, Key }))?.['runs'], { N: '1' })

  const guarded = { ...Update, ConditionExpression: 'runs > :one' }
  const canceled = { ClientRequestToken: randomUUID(), TransactItems: [{ Update: guarded }] }
  const sendCanceled = () => client.send(new TransactWriteItemsCommand(canceled))
  for (const _time of [1, 2]) await assert.rejects(sendCanceled, { name: 'TransactionCanceledException' })
  await client.send(new TransactWriteItemsCommand({ TransactItems: [{ Update }] }))
  for (const _time of [1, 2]) await sendCanceled()
  const { runs } = (await readRow(client, { TableName, Key })) ?? {}
  assert.deepEqual(runs, { N: '3' }, 'A canceled transaction was not applied once when its condition held')
}

/** The gate of a rate limit starts, goes on, and refuses. A page stores its cursor, and a repeated one is recognized. */
export async function checkLimitsAndPages({ client, ledgerTable: tableName }: Tables): Promise<void> {
  const [one, other] = [createLedger({ client, tableName }), createLedger({ client, tableName })]
  const rate = { name: 'check', runs: 1, perSeconds: 100, key: randomUUID() }
  const later = Date.now() + 200_000
  const first = (await one.limits?.takeSlot(rate, later)) ?? assert.fail('The gate gave no slot')
  assert.equal(await other.limits?.takeSlot(rate, later), first + 105_000, 'The gate did not go on from its last slot')
  assert.equal(await one.limits?.takeSlot(rate, later), undefined, 'The gate gave a slot twice, or too late')

  const backoff = { firstSeconds: 0, capSeconds: 0 }
  const claimed = await one.claim({
    id: randomUUID(),
    name: 'check/pages',
    round: 0,
    lease: later,
    alone: false,
    maxAttempts: 1,
    backoff,
  })
  assert(claimed.status === 'claimed')
  const guards = one.nextPage?.(claimed.claim, { cursor: '1', receives: 1 }, { events: [] }) ?? []
  const commit = () => one.committer.commit({ writes: [], events: [], guards, onExisting: 'commit' })
  assert.equal((await commit()).status, 'committed')
  const again = await commit()
  assert.equal(
    again.status === 'guard-failed' && committedBy(again.item, claimed.claim),
    'page',
    'The refusal did not show the page',
  )
}
