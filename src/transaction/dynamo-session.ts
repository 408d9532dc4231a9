import {
  type DynamoDBClient,
  GetItemCommand,
  TransactGetItemsCommand,
  type TransactGetItemsCommandOutput,
  TransactWriteItemsCommand,
} from '@aws-sdk/client-dynamodb'
import { createDynamoClient } from '../aws/dynamo-client.ts'
import { isAttributeItem, unmarshalNative } from '../aws/marshal.ts'
import { regionOf } from '../aws/region.ts'
import { withTimeLimit } from '../aws/time-limit.ts'
import { checkClient, invalidSetting } from '../base/options.ts'
import { readGroupEnd } from '../table/dynamo-group-end.ts'
import { itemKey, type RowKey } from '../table/row.ts'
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
function reads(client: DocumentClient): Pick<Session, 'region' | 'readRows' | 'probe' | 'readGroupEnd'> {
  return {
    region: () => regionOf(client),
    readRows: async (tableName, keys) => {
      const get = (key: RowKey) => ({ Get: { ...IDENTITY, TableName: tableName, Key: itemKey(key) } })
      const command = new TransactGetItemsCommand({ TransactItems: keys.map(get) })
      const output: TransactGetItemsCommandOutput = await client.send(command)
      return keys.map((_, n) => output.Responses?.[n]?.Item)
    },
    probe: (TableName) => client.send(new GetItemCommand({ TableName, Key: itemKey({ pk: '-', sk: '-' }) })),
    readGroupEnd: (tableName, pk) => readGroupEnd((query) => client.send(query), tableName, pk),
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
