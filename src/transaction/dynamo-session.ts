import {
  type DynamoDBClient,
  GetItemCommand,
  QueryCommand,
  type QueryCommandInput,
  type QueryCommandOutput,
  TransactGetItemsCommand,
  type TransactGetItemsCommandOutput,
  TransactWriteItemsCommand,
} from '@aws-sdk/client-dynamodb'
import { createDynamoClient } from '../aws/dynamo-client.ts'
import { isAttributeItem, unmarshalNative } from '../aws/marshal.ts'
import { regionOf } from '../aws/region.ts'
import { withTimeLimit } from '../aws/time-limit.ts'
import { OutboxError } from '../base/errors.ts'
import { checkClient, invalidSetting } from '../base/options.ts'
import { SEQUENCE_DIGITS } from '../event/event.ts'
import { isOrderedKey, itemKey, type RowKey } from '../table/row.ts'
import type { Session } from './commit.ts'
import {
  type AttributeWrite,
  type ClientChoice,
  type ClientWrite,
  type DocumentClient,
  isAttributeWrite,
  marshalNative,
} from './item-forms.ts'

type ChosenClient =
  | { readonly kind: 'client'; readonly client: DynamoDBClient }
  | { readonly kind: 'documentClient'; readonly client: DocumentClient }

/**
 * Returns the user's client wrapped with a timeout, or a default client if none was given. Throws `INVALID_SETTING` if
 * the user's client is not a DynamoDB client.
 */
export function chooseClient({ client, documentClient }: ClientChoice): ChosenClient {
  if (client === undefined) {
    if (documentClient === undefined) return { kind: 'documentClient', client: nativeClient(createDynamoClient()) }
    checkClient('documentClient', documentClient, 'DynamoDB')
    return { kind: 'documentClient', client: withTimeLimit(documentClient) }
  }

  if (documentClient !== undefined) throw invalidSetting('client, documentClient', 'must not both be given')
  checkClient('client', client, 'DynamoDB')
  return { kind: 'client', client: withTimeLimit(client) }
}

/**
 * Makes a `DynamoDBClient` look like a `DynamoDBDocumentClient`, so that this package accepts plain values for it
 * without depending on @aws-sdk/lib-dynamodb. Undefined properties are omitted when marshalling.
 */
export function nativeClient(client: DynamoDBClient): DocumentClient {
  const translateConfig = { marshallOptions: { removeUndefinedValues: true } }
  return Object.assign(Object.create(client), { config: { ...client.config, translateConfig } })
}

export function createSession({ kind, client: chosen }: ChosenClient): Session {
  const client: DocumentClient = chosen
  const { marshallOptions, unmarshallOptions } = client.config?.translateConfig ?? {}
  const toAttributes = (write: ClientWrite): AttributeWrite =>
    isAttributeWrite(write) ? write : marshalNative(write, marshallOptions)

  return {
    kind,
    toAttributes,
    // Even a document client returns the item of a failed condition as AttributeValues, so unmarshal it here.
    toClientForm: (item) =>
      kind === 'documentClient' && isAttributeItem(item) ? unmarshalNative(item, unmarshallOptions) : item,
    send: (input) => client.send(new TransactWriteItemsCommand(input)),
    ...reads(client),
  }
}

/**
 * Implements the session's reads. They use low-level commands, so rows are returned as AttributeValues with either kind
 * of client.
 */
function reads(client: DocumentClient): Pick<Session, 'region' | 'readRows' | 'probe' | 'highestSequence'> {
  return {
    region: () => regionOf(client),
    readRows: async (tableName, keys) => {
      const get = (key: RowKey) => ({ Get: { ...IDENTITY, TableName: tableName, Key: itemKey(key) } })
      const command = new TransactGetItemsCommand({ TransactItems: keys.map(get) })
      const output: TransactGetItemsCommandOutput = await client.send(command)
      return keys.map((_, n) => output.Responses?.[n]?.Item)
    },
    probe: (TableName) => client.send(new GetItemCommand({ TableName, Key: itemKey({ pk: '-', sk: '-' }) })),
    highestSequence: async (tableName, pk) => {
      // Usually the first row is the newest event. Rows that other programs put under the group's key are skipped.
      let after: string | undefined
      for (let page = 0; page < MAX_PAGES; page++) {
        const command = new QueryCommand(highestInput(tableName, pk, after))
        const output: QueryCommandOutput = await client.send(command)
        const numbers = (output.Items ?? []).map(({ sk }) => sk?.S ?? '')
        const highest = numbers.find((sk) => isOrderedKey({ pk, sk }))
        if (highest !== undefined) return Number(highest)
        if (numbers.length === 0) return undefined
        after = numbers.at(-1)
      }

      const message = `Cannot find the newest event of a group in the table ${tableName}: more than ${(MAX_PAGES - 1) * FURTHER_ROWS} rows of another program have the group's key. Move these rows to another table.`
      throw new OutboxError('UNAVAILABLE', message)
    },
  }
}

/** The attributes that a producer reads to identify an existing event row, or the pointer row of a named timer. */
const ATTRIBUTES = [
  'pk',
  'id',
  'hash',
  'sequence',
  'shard',
  'due',
  'created',
  'canceled',
  'call',
  'eventKey',
  'eventId',
  'cleared',
  'keepUntil',
  'dataUntil',
  'body',
]
const IDENTITY = {
  ProjectionExpression: ATTRIBUTES.map((name) => `#${name}`).join(', '),
  ExpressionAttributeNames: Object.fromEntries(ATTRIBUTES.map((name) => [`#${name}`, name])),
}

/**
 * The search for a group's newest event first reads a single row. If that row is not an event, it continues with this
 * many rows per query.
 */
const FURTHER_ROWS = 100
const MAX_PAGES = 20

function highestInput(tableName: string, pk: RowKey['pk'], after: string | undefined): QueryCommandInput {
  return {
    TableName: tableName,
    KeyConditionExpression: 'pk = :pk AND sk BETWEEN :first AND :last',
    ExpressionAttributeValues: {
      ':pk': { S: pk },
      ':first': { S: '0'.repeat(SEQUENCE_DIGITS) },
      ':last': { S: '9'.repeat(SEQUENCE_DIGITS) },
    },
    ProjectionExpression: 'sk',
    ScanIndexForward: false,
    Limit: after === undefined ? 1 : FURTHER_ROWS,
    ConsistentRead: true,
    ...(after === undefined ? {} : { ExclusiveStartKey: itemKey({ pk, sk: after }) }),
  }
}
