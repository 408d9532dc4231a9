import type { DynamoDBClient, TransactWriteItem, TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { isAttributeItem, type MarshallOptions, marshalItem, type UnmarshallOptions } from '../aws/marshal.ts'

/**
 * A `DynamoDBDocumentClient`. The type has only the parts that this package uses, so you need `@aws-sdk/lib-dynamodb`
 * only if you use such a client. It also sends the commands of the plain client.
 * @opaque
 */
export type DocumentClient = Pick<DynamoDBClient, 'send'> & {
  readonly config: {
    readonly region: () => Promise<string>
    readonly translateConfig?: {
      readonly marshallOptions?: MarshallOptions
      readonly unmarshallOptions?: UnmarshallOptions
    }
  }
}

/** The DynamoDB client, which also decides how your items look. */
export type ClientChoice =
  | {
      /** A `DynamoDBDocumentClient`. Your items have native values: `'text'`. Default: a new one. */
      readonly documentClient?: DocumentClient
      readonly client?: never
    }
  | {
      /** A `DynamoDBClient`, instead of `documentClient`. Your items have AttributeValues: `{ S: 'text' }`. Default: none. */
      readonly client: DynamoDBClient
      readonly documentClient?: never
    }

export type ClientKind = 'client' | 'documentClient'

/** One action as `client` takes it: values are AttributeValues (`{ S: 'text' }`). */
export type AttributeWrite = TransactWriteItem

/** One item of `TransactItems`, as `documentClient` takes it: values are native (`'text'`). @opaque */
export type DocumentWrite = { [Name in keyof TransactWriteItem]: Native<TransactWriteItem[Name]> }

type Native<Action> = {
  [Part in keyof Action]: Part extends 'Item' | 'Key' | 'ExpressionAttributeValues'
    ? Record<string, unknown> | Extract<Action[Part], undefined>
    : Action[Part]
}

/** One action of your own, in the form of your client: exactly one of `Put`, `Update`, `Delete`, `ConditionCheck`. */
export type ClientWrite = AttributeWrite | DocumentWrite

/**
 * An action whose body is a `Record<string, any>`, as `.params()` of ElectroDB is in a variable or a spread.
 *
 * Only `any` fits `undefined` here. A mock of the function sees `never`, so it still gets typed actions.
 * @opaque
 */
export type Untyped<Given> = Given &
  // biome-ignore lint/suspicious/noExplicitAny: the compiler leaves only an `any` branch out of what a mock must accept
  (Given extends { readonly [Name in keyof TransactWriteItem]?: Record<string, undefined> } ? any : never)

/** What your own `send` gets: the whole request in the form of your client, with its `ClientRequestToken`. */
export type TransactionInput = Omit<TransactWriteItemsInput, 'TransactItems'> & {
  TransactItems: ClientWrite[]
  ClientRequestToken: string
}

/**
 * Sends one `TransactWriteItems` request. Do not change the request, or the error of the AWS SDK. The answer is not
 * used. After a conflict, throttling or no answer, it is called again with the same token.
 */
export type SendTransaction = (input: TransactionInput) => Promise<unknown>

/**
 * A value in this package's own rows: text, a number, a boolean, bytes or a set of text. Never undefined or empty.
 * @hidden
 */
export type InternalValue = string | number | boolean | Uint8Array | ReadonlySet<string>

/** @hidden */
export type InternalItem = Readonly<Record<string, InternalValue>>

type Conditional = {
  readonly TableName: string
  readonly ExpressionAttributeNames?: Readonly<Record<string, string>>
  readonly ExpressionAttributeValues?: InternalItem
  /** If the condition fails, the answer shows whose row is stored there. */
  readonly ReturnValuesOnConditionCheckFailure: 'ALL_OLD'
}

/**
 * An action on a table of this package, with native values. A `documentClient` sends it as it is. For a `client`, the
 * values become AttributeValues.
 * @hidden
 */
export type InternalWrite =
  | { readonly Put: Conditional & { readonly Item: InternalItem; readonly ConditionExpression: string } }
  | {
      readonly Update: Conditional & {
        readonly Key: InternalItem
        readonly UpdateExpression: string
        readonly ConditionExpression: string
      }
    }
  | { readonly Delete: Conditional & { readonly Key: InternalItem; readonly ConditionExpression: string } }
  | { readonly ConditionCheck: Conditional & { readonly Key: InternalItem; readonly ConditionExpression: string } }

/** Converts an action of this package to DynamoDB's own form. */
export function marshalAction(action: InternalWrite): AttributeWrite {
  return marshalParts(action, marshalItem)
}

/** The parts of an action that hold values. */
const VALUE_PARTS = ['Item', 'Key', 'ExpressionAttributeValues'] as const

function marshalParts(write: ClientWrite | InternalWrite, marshal: (values: object) => object): AttributeWrite {
  const marshalled: Record<string, object> = {}
  for (const [name, body] of Object.entries(write)) {
    const parts: Record<string, object> = { ...body }
    for (const part of VALUE_PARTS) if (part in parts) parts[part] = marshal(parts[part] ?? {})
    marshalled[name] = parts
  }
  return marshalled
}

/** Converts an action with native values to DynamoDB's own form, as the document client with these options does. */
export function marshalNative(write: ClientWrite, options: MarshallOptions = {}): AttributeWrite {
  return marshalParts(write, (values) => marshalItem(values, options))
}

/** Returns whether an action is in DynamoDB's own form. A native key is never an object, so this cannot be mistaken. */
export function isAttributeWrite(write: ClientWrite): write is AttributeWrite {
  return isAttributeItem(write.Put?.Item ?? (write.Update ?? write.Delete ?? write.ConditionCheck)?.Key)
}
