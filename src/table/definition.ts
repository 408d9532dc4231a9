import type {
  CreateTableInput,
  GlobalSecondaryIndexDescription,
  KeySchemaElement,
  TableDescription,
} from '@aws-sdk/client-dynamodb'

/**
 * A table's keys, index, stream and TTL. `createTables`, the local DynamoDB emulators and the CDK constructs all use
 * the same definitions.
 */
export type TableDefinition = {
  readonly partitionKey: { readonly name: string; readonly type: 'S' }
  readonly sortKey: { readonly name: string; readonly type: 'S' }
  /**
   * The name of the TTL attribute. Its value must be in epoch **seconds**: with milliseconds, a row would never expire.
   */
  readonly timeToLiveAttribute: string
  readonly stream?: 'NEW_IMAGE'
  readonly index?: {
    readonly name: string
    readonly partitionKey: { readonly name: string; readonly type: 'S' }
    readonly sortKey: { readonly name: string; readonly type: 'N' | 'S' }
    /** The non-key attributes that are projected into the index. */
    readonly include: readonly string[]
    /** Set if events can be processed without this index, because only the CLI's commands need it. */
    readonly optional?: true
  }
}

/** The name of the outbox table's sparse GSI, which contains the rows that have not been relayed. */
export const PENDING_INDEX = 'pending'

/**
 * The keys, index, stream and time to live of the outbox table, which has one row for each event. Rows leave the index
 * when they are sent, so the cost of reading it does not grow with the table.
 */
export const OUTBOX_TABLE: TableDefinition = {
  partitionKey: { name: 'pk', type: 'S' },
  sortKey: { name: 'sk', type: 'S' },
  timeToLiveAttribute: 'expires',
  stream: 'NEW_IMAGE',
  index: {
    name: PENDING_INDEX,
    partitionKey: { name: 'shard', type: 'S' },
    sortKey: { name: 'due', type: 'N' },
    include: ['id', 'created', 'type'],
  },
}

/** The index of the ledger that lists retries and dead letters. */
export const OPEN_INDEX = 'open'

/**
 * The keys, index and time to live of the ledger table, which has one row for each event and handler. The index is
 * sparse: an event that succeeds on its first attempt never appears in it.
 */
export const LEDGER_TABLE: TableDefinition = {
  partitionKey: { name: 'pk', type: 'S' },
  sortKey: { name: 'sk', type: 'S' },
  timeToLiveAttribute: 'expires',
  index: {
    name: OPEN_INDEX,
    partitionKey: { name: 'openShard', type: 'S' },
    sortKey: { name: 'openKey', type: 'S' },
    include: [
      'status',
      'token',
      'lease',
      'attempts',
      'runs',
      'due',
      'changed',
      'round',
      'expires',
      'failure',
      'event',
      'since',
      'waits',
      'letter',
      'queue',
      'hold',
      'position',
    ],
    optional: true,
  },
}

/**
 * A CDK context key. Set it if your existing GSI `pending` does not project `id`, because DynamoDB cannot change the
 * projection of an index. The package also works with such an index.
 */
export const INDEX_WITHOUT_ID = 'dynamodb-outbox:indexWithoutId'

/** The `CreateTable` input of a definition, with on-demand capacity. */
export function createTableInput(tableName: string, definition: TableDefinition): CreateTableInput {
  const { partitionKey, sortKey, index, stream } = definition
  const keys = [partitionKey, sortKey, ...(index === undefined ? [] : [index.partitionKey, index.sortKey])]
  return {
    TableName: tableName,
    BillingMode: 'PAY_PER_REQUEST',
    AttributeDefinitions: keys.map(({ name, type }) => ({ AttributeName: name, AttributeType: type })),
    KeySchema: keySchema(partitionKey.name, sortKey.name),
    ...(index === undefined ? {} : { GlobalSecondaryIndexes: [indexInput(index)] }),
    ...(stream === undefined ? {} : { StreamSpecification: { StreamEnabled: true, StreamViewType: stream } }),
  }
}

export function indexInput({ name, partitionKey, sortKey, include }: NonNullable<TableDefinition['index']>) {
  return {
    IndexName: name,
    KeySchema: keySchema(partitionKey.name, sortKey.name),
    Projection: { ProjectionType: 'INCLUDE' as const, NonKeyAttributes: [...include] },
  }
}

function keySchema(partition: string, sort: string) {
  return [
    { AttributeName: partition, KeyType: 'HASH' as const },
    { AttributeName: sort, KeyType: 'RANGE' as const },
  ]
}

/** Describes what an existing table is missing compared with the definition. Returns undefined if the table matches. */
export function tableDifference(table: TableDescription, definition: TableDefinition): string | undefined {
  const { partitionKey, sortKey, index, stream } = definition
  if (!sameKeys(table.KeySchema, [partitionKey.name, sortKey.name]))
    return `the keys ${partitionKey.name} and ${sortKey.name}`

  if (index !== undefined && !index.optional) {
    const found = table.GlobalSecondaryIndexes?.find(({ IndexName }) => IndexName === index.name)
    if (!sameKeys(found?.KeySchema, [index.partitionKey.name, index.sortKey.name])) return `the index ${index.name}`
  }

  const view = table.StreamSpecification?.StreamEnabled === true ? table.StreamSpecification.StreamViewType : undefined
  // The relay can also use a stream that has old images too.
  if (stream !== undefined && view !== stream && view !== 'NEW_AND_OLD_IMAGES') return `a stream of ${stream}`
  return undefined
}

function sameKeys(schema: TableDescription['KeySchema'], names: readonly [string, string]): boolean {
  return names.every((name, n) => schema?.[n]?.AttributeName === name) && schema?.length === names.length
}

/** An index of an existing table. */
export type IndexFacts = {
  readonly name: string
  /** The index's key attributes, as `name:type`, such as `shard:S`. */
  readonly keys: readonly string[]
  /** The projected non-key attributes, or `['*']` if the index projects all attributes. */
  readonly includes: readonly string[]
  /** DynamoDB's `IndexStatus`. The index cannot be queried while it is `CREATING` or `DELETING`. */
  readonly status?: string | undefined
}

export function describeIndex(index: GlobalSecondaryIndexDescription, table: TableDescription): IndexFacts {
  const { IndexName = '', KeySchema, Projection, IndexStatus } = index
  const includes = Projection?.ProjectionType === 'ALL' ? ['*'] : (Projection?.NonKeyAttributes ?? [])
  return { name: IndexName, keys: describeKeys(KeySchema, table), includes, status: IndexStatus }
}

/** Formats a key schema as `name:type` strings, such as `pk:S`. */
export function describeKeys(
  schema: readonly KeySchemaElement[] = [],
  { AttributeDefinitions = [] }: TableDescription,
): string[] {
  const types = new Map(AttributeDefinitions.map(({ AttributeName, AttributeType }) => [AttributeName, AttributeType]))
  return schema.map(({ AttributeName }) => `${AttributeName}:${types.get(AttributeName)}`)
}

/** The keys that a table or index must have, in the form of {@link describeKeys}. */
export function wantedKeys({
  partitionKey,
  sortKey,
}: TableDefinition | NonNullable<TableDefinition['index']>): string[] {
  return [partitionKey, sortKey].map(({ name, type }) => `${name}:${type}`)
}

export function isRightIndex({ keys, includes }: IndexFacts, index: NonNullable<TableDefinition['index']>): boolean {
  // An index that does not project `id` is acceptable too. A search by event id then has to read the rows from the base
  // table.
  const needed = index.include.filter((attribute) => attribute !== 'id')
  const hasAll = includes.includes('*') || needed.every((attribute) => includes.includes(attribute))
  return hasAll && keys.join() === wantedKeys(index).join()
}

/**
 * When a consumer cannot send to its DLQ, it calls this DynamoDB operation on its ledger table, only to raise the
 * dead-letter alarm. The alarm watches DynamoDB's CloudWatch metric for this operation, and a single request raises it.
 * So never use `TransactGetItems` on the ledger table for anything else.
 */
export const ALARM_OPERATION = 'TransactGetItems'

/**
 * The partition key of the outbox table items in which the verifier stores its state. The sort key of its main item is
 * the Region.
 */
export const VERIFIER_PK = 'H#verifier'
