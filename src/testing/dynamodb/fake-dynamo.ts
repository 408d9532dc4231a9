import {
  type AttributeValue,
  type BatchExecuteStatementInput,
  type BatchStatementRequest,
  type CreateTableInput,
  DynamoDBClient,
  type TableDescription,
  type UpdateTimeToLiveInput,
} from '@aws-sdk/client-dynamodb'
import type { Clock } from '../../base/clock.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import { createTableInput, LEDGER_TABLE, OUTBOX_TABLE } from '../../table/definition.ts'
import { createManualClock } from '../clocks.ts'
import { inMemory, type ServiceFault } from '../fake-client.ts'
import { dynamoError, validationError } from './dynamo-errors.ts'
import { createReads } from './dynamo-reads.ts'
import { createStoredTable, type IndexState, type ItemChange, type StoredTable } from './dynamo-table.ts'
import type { DynamoItem } from './dynamo-values.ts'
import { createWrites, type DynamoState, type FailPart, type PartFault, put } from './dynamo-writes.ts'
import { createParameterWarnings } from './ignored-parameters.ts'

export type FakeDynamoOptions = {
  /** The clock to use. Default: a clock that never advances. */
  readonly clock?: Pick<Clock, 'now' | 'sleep'>
  /**
   * A source of randomness for simulating DynamoDB's nondeterministic behavior. It must return a number from 0 to less
   * than 1. With `Math.random`, a transaction can take time and be partially visible, indexes lag, Scan pages end
   * early, and a canceled transaction may report only one of its reasons. Default: always 0, which disables these
   * effects.
   */
  readonly luck?: (...about: readonly (string | number)[]) => number
  /**
   * Called before each request. Return an error to fail the whole request, for example to simulate an outage,
   * throttling or a missing permission.
   */
  readonly failRequest?: (action: string, input: object) => ServiceFault | undefined
  /**
   * Called for each statement or key of a batch request. Return an error to fail only that entry. `part` is the entry's
   * zero-based index, and `statement` is set for PartiQL.
   *
   * In a PartiQL batch, the SDK does not throw for a missing permission (`AccessDenied`), bad syntax
   * (`ValidationError`) or a missing table (`ResourceNotFound`). Real DynamoDB reports these errors per statement, so
   * simulate them here.
   */
  readonly failPart?: (action: string, part: number, statement?: BatchStatementRequest) => PartFault | undefined
}

/** What precedes the name in a table's ARN, which DynamoDB accepts as a `TableName`. */
const ARN_PREFIX = /^arn:[\w-]+:dynamodb:[\w-]+:\d+:table\//

const OPTIONS = { clock: true, luck: true, failRequest: true, failPart: true } satisfies Record<
  keyof FakeDynamoOptions,
  true
>

/** Lets a test read and change a fake table directly, without going through the SDK client. */
export type FakeTable = {
  /**
   * Returns the committed item with this key, or undefined if there is none. Pass a numeric key as a number, a bigint or
   * its text, and a binary key as bytes.
   */
  readonly get: (
    partition: string | number | bigint | Uint8Array,
    sort?: string | number | bigint | Uint8Array,
  ) => DynamoItem | undefined
  readonly items: () => DynamoItem[]
  /**
   * Stores an item. With `transactionMs`, it simulates a transaction that takes this many milliseconds, and a Query
   * does not return the new item until then.
   */
  readonly put: (item: DynamoItem, transactionMs?: number) => void
  /** Deletes an item, for example to simulate TTL expiry. */
  readonly delete: (
    partition: string | number | bigint | Uint8Array,
    sort?: string | number | bigint | Uint8Array,
  ) => void
  /** Calls the listener for every write, in order. Unlike a stream, it also reports writes that change nothing. */
  readonly onChange: (listener: (change: ItemChange) => void) => void
  /**
   * Sets the state of a GSI, to simulate an index that was just added. Reads from the index are rejected until its
   * state is `active`, which takes minutes on AWS.
   */
  readonly setIndexState: (index: string, state: IndexState) => void
}

export type FakeDynamo = {
  /** A real SDK client whose requests are handled in memory. Retries are disabled. */
  readonly client: DynamoDBClient
  /** The name of the outbox table, which the fake creates automatically. */
  readonly outboxTable: string
  /** The name of the ledger table, which the fake creates automatically. */
  readonly ledgerTable: string
  readonly createTable: (input: CreateTableInput) => FakeTable
  /** Returns a table by name, for direct access to its items. Throws if the table does not exist. */
  readonly table: (name: string) => FakeTable
  /**
   * Executes an operation such as `GetItem` directly, bypassing the SDK client. Rejects with the same errors as the
   * client. @hidden
   */
  readonly execute: (action: string, input: object, failPart?: FailPart) => Promise<object>
  /** All requests that `client` has sent, in order. */
  readonly requests: readonly { readonly action: string; readonly input: object }[]
}

/**
 * Creates an in-memory fake of DynamoDB that needs no server. It supports keys, indexes, conditions, updates,
 * transactions and PartiQL writes, and rejects invalid requests as DynamoDB does. With the `luck` option, it also
 * simulates behavior that local emulators lack: transaction conflicts, partially visible transactions, and index lag.
 * docs/reference/local-aws.md lists the syntax that it does not support.
 */
export function createFakeDynamo(options: FakeDynamoOptions = {}): FakeDynamo {
  const {
    clock = createManualClock(),
    luck = () => 0,
    failRequest,
    failPart,
  } = checkOptions('createFakeDynamo', options, OPTIONS)

  const tables = new Map<string, StoredTable>()
  const requests: { action: string; input: object }[] = []
  const tableOf: DynamoState['tableOf'] = (name = '') => {
    const table = tables.get(name) ?? tables.get(name.replace(ARN_PREFIX, ''))
    if (table === undefined) throw dynamoError('ResourceNotFoundException', 'Requested resource not found')
    return table
  }

  const state: DynamoState = { now: clock.now, sleep: clock.sleep, luck, tableOf }
  const reads = createReads(state)
  const writes = createWrites(state)
  const definitions = createDefinitions(tables, state)
  const actions: Readonly<Record<string, (input: never, failPart: FailPart) => object>> = {
    GetItem: reads.get,
    BatchGetItem: reads.batchGet,
    Query: reads.query,
    Scan: reads.scan,
    TransactGetItems: reads.transactGet,
    PutItem: writes.put,
    UpdateItem: writes.update,
    DeleteItem: writes.delete,
    BatchWriteItem: writes.batchWrite,
    TransactWriteItems: writes.transact,
    BatchExecuteStatement: writes.statements,
    ...definitions,
  }

  const warnOfIgnored = createParameterWarnings()
  const execute: FakeDynamo['execute'] = async (action, input, fail = () => undefined) => {
    const run = actions[action]
    if (run === undefined) throw validationError(`This fake does not support ${action}`)
    warnOfIgnored(input)
    return run(input as never, fail)
  }

  const answer = async (action: string, input: object): Promise<ServiceFault | object> => {
    requests.push({ action, input })
    const failure = failRequest?.(action, input)
    if (failure !== undefined) return failure

    try {
      const { Statements = [] } = input as Partial<BatchExecuteStatementInput>
      return await execute(action, input, (part) => failPart?.(action, part, Statements[part]))
    } catch (error) {
      const { name, message, ...members } = error as Error
      return { code: name, message, ...members }
    }
  }
  const client = new DynamoDBClient(inMemory('dynamodb', answer))

  const table: FakeDynamo['table'] = (name) => {
    const stored = tableOf(name)
    const slotAt = (...values: Parameters<FakeTable['get']>) =>
      stored.slotOf(
        Object.fromEntries(stored.keyNames.map((key, n) => [key, keyValue(values[n] ?? '', stored.keyType(key))])),
      )
    return {
      get: (partition, sort) => slotAt(partition, sort).item,
      items: () => [...stored.slots.values()].map(({ item }) => item).filter((item) => item !== undefined),
      put: (given, transactionMs = 0) => {
        const item = stored.checked(given)
        const slot = stored.slotOf(item)
        if (transactionMs > 0) {
          void writes.putSlowly({ table: stored, slot, item }, { ms: transactionMs, visibleIn: transactionMs })
          return
        }
        put(stored, slot, item)
        slot.before = item
      },
      delete: (partition, sort) => put(stored, slotAt(partition, sort), undefined),
      onChange: stored.onChange,
      setIndexState: (index, state) => {
        if (!stored.indexes.has(index)) throw invalidSetting('index', `must exist, but ${name} has no index ${index}`)
        stored.indexStates.set(index, state)
      },
    }
  }

  const createTable: FakeDynamo['createTable'] = (input) => {
    definitions.CreateTable(input)
    return table(input.TableName ?? '')
  }

  const outboxTable = 'outbox'
  const ledgerTable = 'ledger'
  createTable(createTableInput(outboxTable, OUTBOX_TABLE))
  createTable(createTableInput(ledgerTable, LEDGER_TABLE))

  return { client, outboxTable, ledgerTable, createTable, table, execute, requests }
}

/** Converts a plain key value. The table rejects the result if the key has another type. */
function keyValue(value: Parameters<FakeTable['get']>[0], keyType: string): AttributeValue {
  if (ArrayBuffer.isView(value)) return { B: value }
  return typeof value === 'string' && (keyType !== 'N' || value === '') ? { S: value } : { N: String(value) }
}

const INDEX_STATUS = {
  creating: { IndexStatus: 'CREATING', Backfilling: false },
  backfilling: { IndexStatus: 'CREATING', Backfilling: true },
  active: { IndexStatus: 'ACTIVE' },
} as const satisfies Record<IndexState, object>

/**
 * Implements the fake's control plane operations: `CreateTable`, `DescribeTable`, and reading and setting the TTL
 * attribute.
 */
function createDefinitions(tables: Map<string, StoredTable>, { now, tableOf }: DynamoState) {
  type Named = { readonly TableName?: string | undefined }
  const expiries = new Map<string, string | undefined>()

  const describe = ({ TableName: name }: Named): { readonly Table: TableDescription } => {
    const { input, slots, indexStates } = tableOf(name)
    const { KeySchema, AttributeDefinitions, LocalSecondaryIndexes, StreamSpecification } = input
    const GlobalSecondaryIndexes = input.GlobalSecondaryIndexes?.map((index) => ({
      ...index,
      ...INDEX_STATUS[indexStates.get(index.IndexName ?? '') ?? 'active'],
    }))
    const ItemCount = [...slots.values()].filter(({ item }) => item !== undefined).length
    const described = {
      KeySchema,
      AttributeDefinitions,
      GlobalSecondaryIndexes,
      LocalSecondaryIndexes,
      StreamSpecification,
    }
    return {
      Table: {
        TableName: input.TableName,
        TableStatus: 'ACTIVE',
        ItemCount,
        TableSizeBytes: 1000 * ItemCount,
        ...described,
      },
    }
  }

  return {
    CreateTable: (input: CreateTableInput) => {
      const { TableName = '' } = input
      if (tables.has(TableName)) throw dynamoError('ResourceInUseException', `Table already exists: ${TableName}`)
      tables.set(TableName, createStoredTable(input, now))
      return { TableDescription: describe(input).Table }
    },
    DescribeTable: describe,
    DescribeTimeToLive: ({ TableName = '' }: Named) => {
      const AttributeName = expiries.get(tableOf(TableName).input.TableName ?? '')
      return { TimeToLiveDescription: { TimeToLiveStatus: AttributeName ? 'ENABLED' : 'DISABLED', AttributeName } }
    },
    UpdateTimeToLive: ({ TableName = '', TimeToLiveSpecification }: UpdateTimeToLiveInput) => {
      const { Enabled, AttributeName } = TimeToLiveSpecification ?? {}
      expiries.set(tableOf(TableName).input.TableName ?? '', Enabled ? AttributeName : undefined)
      return { TimeToLiveSpecification }
    },
  }
}
