import type {
  CreateTableInput,
  GlobalSecondaryIndexDescription,
  KeySchemaElement,
  TableDescription,
} from '@aws-sdk/client-dynamodb'

/**
 * The keys, index, stream and expiry of a table. `createTables`, the local engines and the CDK constructs all use the
 * same definitions.
 */
export type TableDefinition = {
  readonly partitionKey: { readonly name: string; readonly type: 'S' }
  readonly sortKey: { readonly name: string; readonly type: 'S' }
  /** This attribute is in **seconds** since 1970. With milliseconds, a row would never expire. */
  readonly timeToLiveAttribute: string
  readonly stream?: 'NEW_IMAGE'
  readonly index?: {
    readonly name: string
    readonly partitionKey: { readonly name: string; readonly type: 'S' }
    readonly sortKey: { readonly name: string; readonly type: 'N' | 'S' }
    /** Attributes that the index has besides the keys. */
    readonly include: readonly string[]
    /** Events are handled without this index too. Only the commands need it. */
    readonly optional?: true
  }
}

/** The index of the outbox table that lists the rows that are not relayed. */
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
 * The keys, index and time to live of the ledger table, which has one row for each event and handler. An event that
 * succeeds at once never gets into its index.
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

/** The key in CDK's context that says that the index `pending` was created without `id`. It works all the same. */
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

/** Says what an existing table lacks. Undefined if it fits the definition. */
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
  /** Names and types, such as `shard:S`. */
  readonly keys: readonly string[]
  /** `*`: all attributes. */
  readonly includes: readonly string[]
  /** It cannot be read while this is `CREATING` or `DELETING`. */
  readonly status?: string | undefined
}

export function describeIndex(index: GlobalSecondaryIndexDescription, table: TableDescription): IndexFacts {
  const { IndexName = '', KeySchema, Projection, IndexStatus } = index
  const includes = Projection?.ProjectionType === 'ALL' ? ['*'] : (Projection?.NonKeyAttributes ?? [])
  return { name: IndexName, keys: describeKeys(KeySchema, table), includes, status: IndexStatus }
}

/** Names and types, such as `pk:S`. */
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
  // Without `id`, the rows themselves are read to find an event.
  const needed = index.include.filter((attribute) => attribute !== 'id')
  const hasAll = includes.includes('*') || needed.every((attribute) => includes.includes(attribute))
  return hasAll && keys.join() === wantedKeys(index).join()
}

/** The alarm for new dead letters also counts these requests to the ledger table. So nothing else may send one. */
export const ALARM_OPERATION = 'TransactGetItems'

/** Partition key of the verifier's item in the outbox table. Its sort key is the Region. */
export const VERIFIER_PK = 'H#verifier'
