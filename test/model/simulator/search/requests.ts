import { isDeepStrictEqual } from 'node:util'
import type { BatchStatementRequest } from '@aws-sdk/client-dynamodb'
import { createTableInput, LEDGER_TABLE } from '../../../../src/table/definition.ts'
import { cancellationError } from '../../../../src/testing/dynamodb/dynamo-writes.ts'
import { createFakeDynamo } from '../../../../src/testing/dynamodb/fake-dynamo.ts'
import type { Item, ModelDynamo } from '../dynamo.ts'
import { awsError } from '../faults.ts'
import type { Process } from '../process.ts'
import type { Request } from '../wire.ts'

export type AnyRequest = Request<unknown>

type Action = { readonly TableName?: string; readonly Key?: Item; readonly Item?: Item }
type Input = Action & {
  readonly TransactItems?: readonly Readonly<Record<string, Action>>[]
  readonly Statements?: readonly BatchStatementRequest[]
  readonly RequestItems?: Readonly<Record<string, { readonly Keys?: readonly Item[] }>>
  readonly Entries?: readonly object[]
  readonly ClientRequestToken?: string
}

/** The item that a request touches. Without a key, it means the whole table or queue. */
type Place = { readonly store: string; readonly pk?: string | undefined; readonly sk?: string | undefined }

const inputOf = ({ input = {} }: AnyRequest): Input => input
export const tokenOf = (request: AnyRequest): string | undefined => inputOf(request).ClientRequestToken

export function placesOf(request: AnyRequest): Place[] {
  if (request.service === 'sqs') return [{ store: request.target }]
  const input = inputOf(request)
  if (input.Statements) return input.Statements.map(placeOfStatement)
  if (input.TransactItems) return input.TransactItems.flatMap((action) => Object.values(action).map(placeOfAction))
  if (input.RequestItems === undefined) return [placeOfAction(input)]
  return Object.entries(input.RequestItems).flatMap(([TableName, { Keys = [] }]) =>
    Keys.map((Key) => placeOfAction({ TableName, Key })),
  )
}

function placeOfAction({ TableName = '', Item, Key = Item }: Action): Place {
  return { store: TableName, pk: Key?.pk?.S, sk: Key?.sk?.S }
}

function placeOfStatement({ Statement = '', Parameters = [] }: BatchStatementRequest): Place {
  const first = Statement.slice(0, Statement.search(/["']pk["']/)).split('?').length - 1
  return { store: Statement.split('"')[1] ?? '', pk: Parameters[first]?.S, sk: Parameters[first + 1]?.S }
}

/** Whether the order of two requests can matter, because they touch the same partition or queue. */
export function overlap(one: AnyRequest, other: AnyRequest): boolean {
  const others = placesOf(other)
  return placesOf(one).some(({ store, pk }) =>
    others.some((place) => place.store === store && (pk === undefined || place.pk === undefined || place.pk === pk)),
  )
}

export const isWrite = ({ op }: AnyRequest): boolean =>
  /^(TransactWriteItems|BatchExecuteStatement|(Put|Update|Delete)Item|SendMessage(Batch)?)$/.test(op)

/**
 * Whether a request writes only manifests, heartbeats, routes or worker names. These only inform the CLI, so the search
 * injects no faults into such writes.
 */
export const isBookkeeping = (request: AnyRequest): boolean =>
  isWrite(request) && placesOf(request).every(({ pk = '' }) => /^(H#sweeper|H#routes|manifests)/.test(pk))

/**
 * Returns the faults that the search tries for a request. Reads get no crash or freeze, because one at the next write
 * has the same effect. The reads of operators' commands get no faults, because other tests fail each of them in turn.
 */
export function faultsOf(from: Process, request: AnyRequest): string[] {
  const { op, service } = request
  if (!from.isAlive() || from.isFrozen()) return isWrite(request) ? ['lost-request'] : []
  if (from.role === 'operator' && !isWrite(request) && op !== 'DeleteMessageBatch') return []
  if (op === 'BatchGetItem') return ['lost-request', 'failed-entry-0']
  if (op === 'TransactGetItems') return ['lost-request', 'conflict']
  if (/^(ChangeMessage|DeleteMessage)/.test(op)) return ['lost-request', 'lost-response', 'crash-after']
  if (!isWrite(request)) return ['lost-request']
  const { Statements, Entries } = inputOf(request)
  const parts = (Statements ?? Entries)?.map((_, n) => `failed-entry-${n}`)
  const rejections = parts ?? (service === 'dynamo' ? ['conflict'] : [])
  // Transactions and sends are retried more often than a schedule has faults. Only `all-tries` exhausts the retries.
  const isRetried = from.role !== 'operator' && (op === 'SendMessageBatch' || op === 'TransactWriteItems')
  const lasting = from.role === 'writer' || isRetried ? ['all-tries'] : []
  return [
    'lost-request',
    'lost-response',
    'sdk-retry',
    ...rejections,
    ...lasting,
    'crash-before',
    'crash-after',
    'freeze',
  ]
}

export function conflictOf(request: AnyRequest): Error {
  const reasons = inputOf(request).TransactItems?.map((_, n) => ({ Code: n === 0 ? 'TransactionConflict' : 'None' }))
  return reasons === undefined ? awsError('TransactionConflictException') : cancellationError(reasons)
}

const scratch = createFakeDynamo()
scratch.createTable(createTableInput('data', LEDGER_TABLE))

/** Whether a write would change anything, found by trying it on a copy of its items. An SQS request always counts. */
export function wouldChange(dynamo: ModelDynamo, request: AnyRequest): boolean {
  if (request.service === 'sqs') return true
  const copies = placesOf(request).map(({ store, pk = '', sk }) => {
    const item = dynamo.table(store).get(pk, sk)
    const table = scratch.table(store)
    if (item === undefined) table.delete(pk, sk)
    else table.put(item)
    return { item, read: () => table.get(pk, sk) }
  })
  // No `await` is needed, because the fake writes synchronously. An error means that a condition failed.
  scratch.execute(request.op, { ...request.input, ClientRequestToken: undefined }).catch(() => {})
  return copies.some(({ item, read }) => !isDeepStrictEqual(item, read()))
}
