import type { DynamoDBClient, TransactWriteItem, TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { isAttributeItem, type MarshallOptions, marshalItem, type UnmarshallOptions } from '../aws/marshal.ts'

/**
 * A `DynamoDBDocumentClient`. This type declares only the parts that this package uses, so you need
 * `@aws-sdk/lib-dynamodb` only if you pass such a client. The package sends low-level `DynamoDBClient` commands through
 * it.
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

/**
 * The DynamoDB client to use. Your choice determines whether you write items with plain values or with AttributeValues.
 */
export type ClientChoice =
  | {
      /**
       * A `DynamoDBDocumentClient`. Your items have native values: `'text'`. Only `ctx.commit` also takes
       * AttributeValues, `{ S: 'text' }`, unless you give it a `send`. Default: a new one.
       */
      readonly documentClient?: DocumentClient
      readonly client?: never
    }
  | {
      /** A `DynamoDBClient`, instead of `documentClient`. Your items have AttributeValues: `{ S: 'text' }`. Default: none. */
      readonly client: DynamoDBClient
      readonly documentClient?: never
    }

export type ClientKind = 'client' | 'documentClient'

/** One entry of `TransactItems` for a `DynamoDBClient`, with AttributeValues (`{ S: 'text' }`). */
export type AttributeWrite = TransactWriteItem

/** One entry of `TransactItems` for a `DynamoDBDocumentClient`, with plain values (`'text'`). @opaque */
export type DocumentWrite = { [Name in keyof TransactWriteItem]: Native<TransactWriteItem[Name]> }

type Native<Action> = {
  [Part in keyof Action]: Part extends 'Item' | 'Key' | 'ExpressionAttributeValues'
    ? // biome-ignore lint/suspicious/noExplicitAny: only `any` admits an interface, and `unknown` keeps this apart from AttributeWrite
      Record<string, unknown> | Record<string, any> | Extract<Action[Part], undefined>
    : Action[Part]
}

/**
 * One of your own transaction actions: exactly one of `Put`, `Update`, `Delete`, `ConditionCheck`. It has plain values
 * or AttributeValues, depending on your client.
 */
export type ClientWrite = AttributeWrite | DocumentWrite

/**
 * Lets you pass a transaction action whose body is typed `Record<string, any>`. ElectroDB's `.params()` has that type
 * when you store it in a variable or spread it.
 *
 * The type detects such a body by testing it against `Record<string, undefined>`, which works because `any` is
 * assignable to `undefined`. When a test mocks a function such as `transact`, this type resolves to `never`, so the
 * mock's arguments keep their strict types.
 * @opaque
 */
export type Untyped<Given> = Given &
  // biome-ignore lint/suspicious/noExplicitAny: the compiler leaves only an `any` branch out of what a mock must accept
  (Given extends { readonly [Name in keyof TransactWriteItem]?: Record<string, undefined> } ? any : never)

/**
 * The argument of a custom `send` function: the complete `TransactWriteItems` input, including its
 * `ClientRequestToken`. The values are in the format that your client expects.
 */
export type TransactionInput = Omit<TransactWriteItemsInput, 'TransactItems'> & {
  TransactItems: ClientWrite[]
  ClientRequestToken: string
}

/**
 * Sends one `TransactWriteItems` request. Do not modify the request, or any error that the AWS SDK throws. Throw or
 * return that error, because it says why the transaction has failed. After a conflict, throttling or a lost response,
 * the function is called again with the same `ClientRequestToken`.
 */
export type SendTransaction = (input: TransactionInput) => Promise<unknown>

/**
 * An attribute value in this package's own rows: a string, a number, a boolean, binary data or a string set. Never
 * undefined or empty.
 * @hidden
 */
export type InternalValue = string | number | boolean | Uint8Array | ReadonlySet<string>

/** @hidden */
export type InternalItem = Readonly<Record<string, InternalValue>>

type Conditional = {
  readonly TableName: string
  readonly ExpressionAttributeNames?: Readonly<Record<string, string>>
  readonly ExpressionAttributeValues?: InternalItem
  /** Makes a failed condition return the existing item, which shows which call wrote it. */
  readonly ReturnValuesOnConditionCheckFailure: 'ALL_OLD'
}

/**
 * A transaction action on one of this package's tables, with plain values. A document client can send it unchanged. For
 * a `DynamoDBClient`, it is first marshalled to AttributeValues.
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

/** Marshals one of this package's internal actions to AttributeValues. */
export function marshalAction(action: InternalWrite): AttributeWrite {
  return marshalParts(action, marshalItem)
}

/** The properties of a transaction action that need marshalling. */
const VALUE_PARTS = ['Item', 'Key', 'ExpressionAttributeValues'] as const

function marshalParts(write: ClientWrite | InternalWrite, marshal: (values: object) => object): AttributeWrite {
  const marshalled: Record<string, object> = {}
  // An undefined action or part must stay absent, because DynamoDB rejects an empty one.
  for (const [name, body] of Object.entries(write)) {
    if (body === undefined) continue
    const parts: Record<string, object> = { ...body }
    for (const part of VALUE_PARTS) {
      if (parts[part]) parts[part] = marshal(parts[part])
      else if (part in parts) delete parts[part]
    }
    marshalled[name] = parts
  }
  return marshalled
}

/** Marshals an action's plain values to AttributeValues, as a document client with these options would. */
export function marshalNative(write: ClientWrite, options: MarshallOptions = {}): AttributeWrite {
  return marshalParts(write, (values) => marshalItem(values, options))
}

/**
 * Returns whether an action is already marshalled: every value in its `Item` or `Key` looks like `{ S: 'text' }`. A
 * valid plain item is never mistaken for a marshalled one, because its key attributes cannot be objects.
 */
export function isAttributeWrite(write: ClientWrite): write is AttributeWrite {
  return isAttributeItem(write.Put?.Item ?? (write.Update ?? write.Delete ?? write.ConditionCheck)?.Key)
}
