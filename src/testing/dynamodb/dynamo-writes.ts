import type {
  BatchExecuteStatementInput,
  BatchStatementRequest,
  BatchWriteItemInput,
  DeleteItemInput,
  PutItemInput,
  TransactWriteItem,
  TransactWriteItemsInput,
  UpdateItemInput,
} from '@aws-sdk/client-dynamodb'
import { itemSize } from '../../transaction/check-transaction.ts'
import { type Action, actionOf, type StatementAction, statementOf } from './dynamo-actions.ts'
import { dynamoError, isUnsupported, validationError } from './dynamo-errors.ts'
import { normalizeNumber } from './dynamo-numbers.ts'
import type { Slot, StoredTable } from './dynamo-table.ts'
import { compareTexts, type DynamoItem, pickAttributes } from './dynamo-values.ts'

/** What the fake DynamoDB's read and write operations share: the clock, a random source (`luck`) and the tables. */
export type DynamoState = {
  readonly now: () => number
  readonly sleep: (ms: number) => Promise<void>
  readonly luck: (...about: readonly (string | number)[]) => number
  /** Returns the table with this name. Throws `ResourceNotFoundException` if it does not exist. */
  readonly tableOf: (name: string | undefined) => StoredTable
}

/**
 * A failure to inject for one entry of a batch request. `BatchGetItem` and `BatchWriteItem` return the entry as
 * unprocessed. `BatchExecuteStatement` reports `code` and `message` for the statement in an HTTP 200 response. If
 * `applied` is true, the statement takes effect despite the error.
 */
export type PartFault = { readonly code: string; readonly message?: string; readonly applied?: boolean }
export type FailPart = (part: number) => PartFault | undefined

type Reason = { readonly Code: string; readonly Message?: string }
type Token = { readonly content: string; until: number; state: 'running' | 'applied' | 'refused' }

const TOKEN_MS = 600_000
const MAX_ACTIONS = 100
const MAX_TRANSACTION_BYTES = 4 * 1_048_576
const MAX_BATCH = 25
const MAX_TOKEN_LENGTH = 36
const RETURN_VALUES = ['NONE', 'ALL_OLD']
const UPDATE_RETURN_VALUES = [...RETURN_VALUES, 'ALL_NEW', 'UPDATED_OLD', 'UPDATED_NEW']

export function createWrites({ now, sleep, luck, tableOf }: DynamoState) {
  const tokens = new Map<string, Token>()
  let count = 0

  /** Executes a `PutItem`, `UpdateItem` or `DeleteItem` request. `returns` is its `ReturnValues`. */
  const write = (input: TransactWriteItem & { readonly returns?: string | undefined }): object => {
    const { returns = 'NONE', ...given } = input
    const allowed = given.Update === undefined ? RETURN_VALUES : UPDATE_RETURN_VALUES
    if (!allowed.includes(returns)) throw validationError(`ReturnValues must be one of ${allowed.join(', ')}`)

    const { table, slot, holds, change, showsItem, updates } = actionOf(given, tableOf)
    if (slot.pending !== undefined) throw dynamoError('TransactionConflictException')
    if (!holds(slot.item)) {
      const message = 'The conditional request failed'
      throw dynamoError('ConditionalCheckFailedException', message, showsItem && slot.item ? { Item: slot.item } : {})
    }

    const old = slot.item
    const item = change(old)
    put(table, slot, item)

    if (returns === 'NONE') return {}
    const whole = (returns.endsWith('_OLD') ? old : item) ?? {}
    const Attributes = returns.startsWith('UPDATED_') ? pickAttributes(whole, new Set(updates)) : whole
    return Object.keys(Attributes).length === 0 ? {} : { Attributes }
  }

  const batchWrite = ({ RequestItems = {} }: BatchWriteItemInput, failPart: FailPart): object => {
    const all = Object.entries(RequestItems).flatMap(([TableName, requests]) =>
      requests.map((request) => {
        const { PutRequest, DeleteRequest } = request
        const action = PutRequest
          ? { Put: { TableName, Item: PutRequest.Item } }
          : { Delete: { TableName, Key: DeleteRequest?.Key } }
        return { TableName, request, action: actionOf(action, tableOf) }
      }),
    )
    if (all.length === 0 || all.length > MAX_BATCH) throw validationError(`1–${MAX_BATCH} requests are allowed`)
    refuseTwice(all.map(({ action }) => action))

    const UnprocessedItems: Record<string, object[]> = {}
    for (const [n, { TableName, request, action }] of all.entries()) {
      if (failPart(n) === undefined) put(action.table, action.slot, action.change(action.slot.item))
      else UnprocessedItems[TableName] = [...(UnprocessedItems[TableName] ?? []), request]
    }
    return { UnprocessedItems }
  }

  /**
   * Implements `TransactWriteItems`. While the transaction is in progress, a Query can see it partially applied, and
   * other writes to its items conflict.
   *
   * Repeating a successful request with the same `ClientRequestToken` writes nothing. Reusing a token for different
   * items is rejected, even if the first transaction was canceled. An invalid request does not use up its token.
   */
  const transact = async (input: TransactWriteItemsInput): Promise<object> => {
    const { TransactItems = [], ClientRequestToken: name } = input
    if (name === '' || (name?.length ?? 0) > MAX_TOKEN_LENGTH)
      throw validationError(`ClientRequestToken must have 1–${MAX_TOKEN_LENGTH} characters`)
    const actions = actionsOf(TransactItems)

    const content = JSON.stringify(TransactItems)
    const known = name === undefined ? undefined : tokens.get(name)
    if (known !== undefined && known.until > now()) {
      if (!isSameContent(known.content, content)) throw dynamoError('IdempotentParameterMismatchException')
      if (known.state === 'running') throw dynamoError('TransactionInProgressException')
      if (known.state === 'applied') return {}
    }

    const token: Token = { content, until: Number.POSITIVE_INFINITY, state: 'refused' }
    if (name !== undefined) tokens.set(name, token)
    try {
      const results = begin(actions)
      token.state = 'running'
      await carryOut(results)
      token.state = 'applied'
    } finally {
      token.until = now() + TOKEN_MS
    }
    return {}
  }

  type Result = { readonly table: StoredTable; readonly slot: Slot; readonly item: DynamoItem | undefined }

  const actionsOf = (items: readonly TransactWriteItem[]): Action[] => {
    if (items.length === 0 || items.length > MAX_ACTIONS) throw validationError(`1–${MAX_ACTIONS} actions are allowed`)
    if (items.some(({ Update }) => Update && Update.UpdateExpression === undefined))
      throw validationError('An Update in a transaction needs an UpdateExpression')
    const actions = items.map((item) => actionOf(item, tableOf))
    refuseTwice(actions)
    return actions
  }

  const begin = (actions: readonly Action[]): Result[] => {
    if (actions.some(({ slot }) => slot.pending !== undefined))
      throw cancellationError(
        actions.map(({ slot }) => ({ Code: slot.pending === undefined ? 'None' : 'TransactionConflict' })),
      )

    const failed = actions.filter(({ holds, slot }) => !holds(slot.item))
    count += 1
    // DynamoDB does not always list every failed condition in `CancellationReasons`, so sometimes report only the
    // first.
    const reported = luck('reported', count) > 0.5 ? failed.slice(0, 1) : failed
    if (failed.length > 0) {
      const reasons = actions.map((action) => {
        if (!reported.includes(action)) return { Code: 'None' }
        const { showsItem, slot } = action
        const shown = showsItem && slot.item !== undefined ? { Item: slot.item } : {}
        return { Code: 'ConditionalCheckFailed', Message: 'The conditional request failed', ...shown }
      })
      throw cancellationError(reasons)
    }

    const results = actions.map((action) => ({ table: action.table, slot: action.slot, ...attempt(action) }))
    if (results.some(({ reason }) => reason))
      throw cancellationError(results.map(({ reason }) => reason ?? { Code: 'None' }))
    const bytes = results.reduce((sum, { item = {} }) => sum + itemSize(item), 0)
    if (bytes > MAX_TRANSACTION_BYTES) throw validationError('The items of a transaction must not exceed 4 MB together')
    return results
  }

  /**
   * Applies a transaction's writes. The random source `luck` decides whether they apply immediately, or become visible
   * one by one over up to three seconds.
   */
  const carryOut = async (results: readonly Result[]): Promise<void> => {
    const lasts = luck('transaction', count) < 0.7 ? 0 : Math.floor(luck('lasts', count) ** 3 * 3000) + 1
    if (lasts === 0) {
      for (const { table, slot, item } of results) if (slot.item !== item) put(table, slot, item)
      return
    }

    const done = results.map(({ table, slot, item }, n) =>
      putSlowly({ table, slot, item }, { ms: lasts, visibleIn: Math.floor(luck('visible', count, n) * lasts) }),
    )
    await Promise.all(done)
  }

  const putSlowly = (
    { table, slot, item }: Result,
    { ms, visibleIn }: { ms: number; visibleIn: number },
  ): Promise<void> => {
    const isNew = slot.item !== item
    if (isNew) table.announce(slot, item)
    const done = sleep(ms).then(() => {
      slot.pending = undefined
      if (isNew) table.store(slot, item)
    })
    slot.pending = { item, visibleAt: now() + visibleIn, done }
    return done
  }

  const statements = ({ Statements = [] }: BatchExecuteStatementInput, failPart: FailPart): object => {
    if (Statements.length === 0 || Statements.length > MAX_BATCH)
      throw validationError(`1–${MAX_BATCH} statements are allowed`)
    const actions = Statements.map((statement) => parseStatement(statement, tableOf))
    refuseTwice(actions.filter((action) => 'slot' in action))

    const answer = (action: StatementAction | Reason, fault: PartFault | undefined): object => {
      const failed = fault && { Error: { Code: fault.code, Message: fault.message } }
      if (failed !== undefined && !fault?.applied) return failed
      const reason = 'slot' in action ? runStatement(action) : action
      return failed ?? (reason === undefined ? {} : { Error: reason })
    }

    return { Responses: actions.map((action, n) => answer(action, failPart(n))) }
  }

  return {
    put: ({ ReturnValues: returns, ...Put }: PutItemInput) => write({ Put, returns }),
    update: ({ ReturnValues: returns, ...Update }: UpdateItemInput) =>
      write({ Update: { ...Update, UpdateExpression: Update.UpdateExpression }, returns }),
    delete: ({ ReturnValues: returns, ...Delete }: DeleteItemInput) => write({ Delete, returns }),
    batchWrite,
    transact,
    statements,
    putSlowly,
  }
}

/** Writes an item immediately, or deletes it if `item` is undefined, and notifies the table's change listeners. */
export function put(table: StoredTable, slot: Slot, item: DynamoItem | undefined): void {
  table.announce(slot, item)
  table.store(slot, item)
}

export function cancellationError(reasons: readonly Reason[]): Error {
  const codes = reasons.map(({ Code }) => Code).join(', ')
  const message = `Transaction cancelled, please refer cancellation reasons for specific reasons [${codes}]`
  return dynamoError('TransactionCanceledException', message, { CancellationReasons: reasons })
}

function refuseTwice(actions: readonly Action[]): void {
  if (new Set(actions.map(({ slot }) => slot)).size < actions.length)
    throw validationError('A request cannot include multiple operations on one item')
}

/**
 * Parses a statement, or returns why DynamoDB fails it. Throws for syntax that the fake does not know: the statement
 * may be valid, and a test could overlook an error inside the response.
 */
function parseStatement(request: BatchStatementRequest, tableOf: DynamoState['tableOf']): StatementAction | Reason {
  try {
    return statementOf(request, tableOf)
  } catch (error) {
    const { name, message: Message } = error as Error
    if (name === 'ResourceNotFoundException') return { Code: 'ResourceNotFound', Message }
    if (name === 'ValidationException' && !isUnsupported(error as Error)) return { Code: 'ValidationError', Message }
    throw error
  }
}

/** Applies a statement, or returns why it fails. */
function runStatement(action: StatementAction): Reason | undefined {
  const { table, slot, holds, showsItem, refused } = action
  if (slot.pending !== undefined) return { Code: 'TransactionConflict' }
  if (!holds(slot.item)) return { Code: refused, ...(showsItem && slot.item && { Item: slot.item }) }
  const { item, reason } = attempt(action)
  if (reason === undefined && item !== slot.item) put(table, slot, item)
  return reason
}

/** Returns an action's new item, or the reason why the action does not fit the stored item. */
function attempt({ change, slot }: Action): { readonly item: DynamoItem | undefined; readonly reason?: Reason } {
  try {
    return { item: change(slot.item) }
  } catch (error) {
    return { item: undefined, reason: { Code: 'ValidationError', Message: (error as Error).message } }
  }
}

/** Compares the JSON of two transactions. Like DynamoDB, it ignores the order of a map and the spelling of a number. */
function isSameContent(one: string, other: string): boolean {
  const normalize = (name: string, value: unknown): unknown => {
    if (name === 'N' && typeof value === 'string') return normalizeNumber(value)
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
    return Object.fromEntries(Object.entries(value).sort(([first], [second]) => compareTexts(first, second)))
  }
  return one === other || JSON.stringify(JSON.parse(one, normalize)) === JSON.stringify(JSON.parse(other, normalize))
}
