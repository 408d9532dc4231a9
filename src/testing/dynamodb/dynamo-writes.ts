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
import { itemSize } from '../../outbox/check-transaction.ts'
import { type Condition, createExpressions, type Update } from './dynamo-expressions.ts'
import type { Slot, StoredTable } from './dynamo-table.ts'
import { type DynamoItem, dynamoError, invalid } from './dynamo-values.ts'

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

/**
 * A parsed Put, Update, Delete or ConditionCheck. `holds` evaluates its condition. `showsItem` is true if a failed
 * condition returns the stored item (`ALL_OLD`).
 */
type Action = {
  readonly table: StoredTable
  readonly slot: Slot
  readonly holds: Condition
  /** Returns the item as it will be after this action. Undefined means that there is no item, as after a Delete. */
  readonly change: (item: DynamoItem | undefined) => DynamoItem | undefined
  readonly showsItem: boolean
}

type Token = { readonly content: string; until: number; state: 'running' | 'applied' | 'refused' }

const TOKEN_MS = 600_000
const MAX_ACTIONS = 100
const MAX_TRANSACTION_BYTES = 4 * 1_048_576
const MAX_BATCH = 25

export function createWrites({ now, sleep, luck, tableOf }: DynamoState) {
  const tokens = new Map<string, Token>()
  let count = 0

  const actionOf = (given: TransactWriteItem): Action => {
    const { Put, Update, Delete, ConditionCheck } = given
    const one = Put ?? Update ?? Delete ?? ConditionCheck
    if (one === undefined || Object.keys(given).length > 1) throw invalid('An item of a transaction must be one action')
    const table = tableOf(one.TableName)
    const key = Update?.Key ?? Delete?.Key ?? ConditionCheck?.Key
    if (key !== undefined && Object.keys(key).length !== table.keyNames.length)
      throw invalid('The provided key element does not match the schema')
    const slot = table.slotOf(Put?.Item ?? key ?? {})
    const expressions = createExpressions(one)
    const update = Update?.UpdateExpression === undefined ? undefined : expressions.update(Update.UpdateExpression)
    const holds = expressions.condition(one.ConditionExpression)
    expressions.end()
    return {
      table,
      slot,
      holds,
      change: (item) => {
        if (ConditionCheck !== undefined || Delete !== undefined) return ConditionCheck && item
        return Put === undefined ? updated(table, update, item ?? key ?? {}) : checked(table, Put.Item ?? {})
      },
      showsItem: one.ReturnValuesOnConditionCheckFailure === 'ALL_OLD',
    }
  }

  /** Executes a `PutItem`, `UpdateItem` or `DeleteItem` request. `returns` is its `ReturnValues`. */
  const write = (input: TransactWriteItem & { readonly returns?: string | undefined }): object => {
    const { returns = 'NONE', ...given } = input
    const { table, slot, holds, change, showsItem } = actionOf(given)
    if (slot.pending !== undefined) throw dynamoError('TransactionConflictException')
    if (!holds(slot.item)) {
      const message = 'The conditional request failed'
      throw dynamoError('ConditionalCheckFailedException', message, showsItem && slot.item ? { Item: slot.item } : {})
    }
    const old = slot.item
    const item = change(old)
    put(table, slot, item)
    if (returns !== 'NONE' && !returns.startsWith('ALL_')) throw invalid(`This fake returns no ${returns}`)
    const Attributes = returns === 'ALL_OLD' ? old : returns === 'ALL_NEW' ? item : undefined
    return Attributes === undefined ? {} : { Attributes }
  }

  const batchWrite = ({ RequestItems = {} }: BatchWriteItemInput, failPart: FailPart): object => {
    const all = Object.entries(RequestItems).flatMap(([TableName, requests]) =>
      requests.map((request) => {
        const { PutRequest, DeleteRequest } = request
        const action = PutRequest
          ? { Put: { TableName, Item: PutRequest.Item } }
          : { Delete: { TableName, Key: DeleteRequest?.Key } }
        return { TableName, request, action: actionOf(action) }
      }),
    )
    if (all.length === 0 || all.length > MAX_BATCH) throw invalid(`1–${MAX_BATCH} requests are allowed`)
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
   * items is rejected, even if the first transaction was canceled.
   */
  const transact = async (input: TransactWriteItemsInput): Promise<object> => {
    const { TransactItems = [], ClientRequestToken: name } = input
    const content = JSON.stringify(TransactItems)
    const known = name === undefined ? undefined : tokens.get(name)
    if (known !== undefined && known.until > now()) {
      if (known.content !== content) throw dynamoError('IdempotentParameterMismatchException')
      if (known.state === 'running') throw dynamoError('TransactionInProgressException')
      if (known.state === 'applied') return {}
    }
    const token: Token = { content, until: Number.POSITIVE_INFINITY, state: 'refused' }
    if (name !== undefined) tokens.set(name, token)
    try {
      const actions = begin(TransactItems)
      token.state = 'running'
      await carryOut(actions)
      token.state = 'applied'
    } finally {
      token.until = now() + TOKEN_MS
    }
    return {}
  }

  type Result = { readonly table: StoredTable; readonly slot: Slot; readonly item: DynamoItem | undefined }

  const begin = (items: readonly TransactWriteItem[]): Result[] => {
    if (items.length === 0 || items.length > MAX_ACTIONS) throw invalid(`1–${MAX_ACTIONS} actions are allowed`)
    const actions = items.map(actionOf)
    refuseTwice(actions)
    if (actions.some(({ slot }) => slot.pending !== undefined))
      throw cancel(actions.map(({ slot }) => ({ Code: slot.pending === undefined ? 'None' : 'TransactionConflict' })))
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
      throw cancel(reasons)
    }
    const results = actions.map(({ table, slot, change }) => ({ table, slot, item: change(slot.item) }))
    const bytes = results.reduce((sum, { item = {} }) => sum + itemSize(item), 0)
    if (bytes > MAX_TRANSACTION_BYTES) throw invalid('The items of a transaction must not exceed 4 MB together')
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
    if (Statements.length === 0 || Statements.length > MAX_BATCH) throw invalid(`1–${MAX_BATCH} statements are allowed`)
    const actions = Statements.map((statement) => statementOf(statement, tableOf))
    refuseTwice(actions)
    const answer = (action: StatementAction, fault: PartFault | undefined): object => {
      const failed = fault && { Error: { Code: fault.code, Message: fault.message } }
      if (failed !== undefined && !fault?.applied) return failed
      const { table, slot, holds, change, showsItem, refused } = action
      const isBusy = slot.pending !== undefined
      const isRefused = !isBusy && !holds(slot.item)
      const shown = isRefused && showsItem && slot.item !== undefined ? { Item: slot.item } : {}
      if (!isBusy && !isRefused) put(table, slot, change(slot.item))
      if (failed !== undefined) return failed
      if (isBusy) return { Error: { Code: 'TransactionConflict' } }
      return isRefused ? { Error: { Code: refused, ...shown } } : {}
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

export function cancel(reasons: readonly { readonly Code: string }[]): Error {
  const codes = reasons.map(({ Code }) => Code).join(', ')
  const message = `Transaction cancelled, please refer cancellation reasons for specific reasons [${codes}]`
  return dynamoError('TransactionCanceledException', message, { CancellationReasons: reasons })
}

function refuseTwice(actions: readonly Action[]): void {
  if (new Set(actions.map(({ slot }) => slot)).size < actions.length)
    throw invalid('A request cannot include multiple operations on one item')
}

function checked(table: StoredTable, item: DynamoItem): DynamoItem {
  table.check(item)
  return item
}

function updated(table: StoredTable, update: Update | undefined, item: DynamoItem): DynamoItem {
  const key = update?.names.find((name) => table.keyNames.includes(name))
  if (key !== undefined) throw invalid(`Cannot update attribute ${key}. This attribute is part of the key`)
  return checked(table, update === undefined ? item : update.apply(item))
}

type StatementAction = Action & { readonly refused: 'DuplicateItem' | 'ConditionalCheckFailed' }

/** Parses a PartiQL statement that writes one item. */
function statementOf(request: BatchStatementRequest, tableOf: DynamoState['tableOf']): StatementAction {
  const { Statement = '', Parameters, ReturnValuesOnConditionCheckFailure: returns } = request
  const parser = createExpressions({ Parameters }).parse(Statement)
  if (parser.skip('INSERT')) {
    parser.take('INTO')
    const table = tableOf(parser.name())
    parser.take('VALUE')
    parser.take('{')
    const fields = parser.list(() => {
      const name = parser.take().slice(1, -1)
      parser.take(':')
      return [name, parser.operand().value] as const
    })
    parser.take('}')
    parser.end()
    const item = Object.fromEntries(fields.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])))
    const change = (): DynamoItem => checked(table, item)
    // As on AWS, `DuplicateItem` never includes the stored item, even with `ALL_OLD`.
    return { table, slot: table.slotOf(item), holds: (old) => !old, change, showsItem: false, refused: 'DuplicateItem' }
  }
  const isDelete = parser.skip('DELETE')
  parser.take(isDelete ? 'FROM' : 'UPDATE')
  const table = tableOf(parser.name())
  const update = isDelete ? undefined : parser.update()
  parser.take('WHERE')
  const condition = parser.condition()
  parser.end()
  const keys = parser.comparisons.filter(({ name, operator }) => operator === '=' && table.keyNames.includes(name))
  return {
    table,
    slot: table.slotOf(Object.fromEntries(keys.map(({ name, value }) => [name, value]))),
    // Unlike `UpdateItem`, a PartiQL UPDATE never creates an item. Here, both UPDATE and DELETE fail their condition if
    // the item is missing.
    holds: (item) => item !== undefined && condition(item),
    change: (item = {}) => (isDelete ? undefined : updated(table, update, item)),
    showsItem: returns === 'ALL_OLD',
    refused: 'ConditionalCheckFailed',
  }
}
