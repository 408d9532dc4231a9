import type {
  CreateTableInput,
  KeySchemaElement,
  LocalSecondaryIndex,
  ScalarAttributeType,
} from '@aws-sdk/client-dynamodb'
import { isText } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'

/**
 * The names of the partition key and the optional sort key. Keys are strings by default. Append `:N` for a number
 * (`at:N`), or `:B` for binary (`hash:B`).
 */
type Keys = readonly string[]

/**
 * The key schema of one of your app's tables. `indexes` lists its GSIs and `localIndexes` its LSIs, by index name. All
 * indexes project all attributes. For an LSI, you only need to specify the sort key.
 */
export type AppTable = {
  readonly keys: Keys
  readonly indexes?: Readonly<Record<string, Keys>>
  readonly localIndexes?: Readonly<Record<string, Keys>>
}

/** The tables of an app, by their names. */
export type AppTables = Readonly<Record<string, Keys | AppTable>>

/** Builds a `CreateTable` input for each of the app's tables. Throws `INVALID_SETTING` if a key schema is invalid. */
export function tableInputs(tables: AppTables): readonly CreateTableInput[] {
  return Object.entries(tables).map(([name, table]) =>
    tableInput(name, Array.isArray(table) ? { keys: table } : (table as AppTable)),
  )
}

const TYPES: ReadonlyMap<string, ScalarAttributeType> = new Map([
  ['s', 'S'],
  ['string', 'S'],
  ['n', 'N'],
  ['number', 'N'],
  ['b', 'B'],
  ['binary', 'B'],
])

function tableInput(TableName: string, table: AppTable): CreateTableInput {
  const path = `tables.${TableName}`
  checkOptions(path, table, { keys: true, indexes: true, localIndexes: true } satisfies Record<keyof AppTable, true>)

  const types = new Map<string, ScalarAttributeType | undefined>()
  const schemaOf = (keys: Keys): KeySchemaElement[] => {
    if (!Array.isArray(keys) || keys.length < 1 || keys.length > 2 || !keys.every(isText))
      throw invalidSetting(path, "and each of its indexes must have one or two keys, such as ['customer', 'total:N']")
    return keys.map((key, n) => {
      const { name, type = types.get(name) } = readKey(key)
      if ((types.get(name) ?? type) !== type) throw invalidSetting(path, `gives the key ${name} two different types`)
      types.set(name, type)
      return { AttributeName: name, KeyType: n === 0 ? 'HASH' : 'RANGE' }
    })
  }

  const KeySchema = schemaOf(table.keys)
  const indexOf = (IndexName: string, keys: Keys): LocalSecondaryIndex => ({
    IndexName,
    KeySchema: schemaOf(keys),
    Projection: { ProjectionType: 'ALL' },
  })
  const indexes = Object.entries(table.indexes ?? {}).map(([name, keys]) => indexOf(name, keys))
  const localIndexes = Object.entries(table.localIndexes ?? {}).map(([name, keys]) => {
    if (KeySchema.length < 2) throw invalidSetting(path, `needs a sort key, because it has the local index ${name}`)
    const index = indexOf(name, keys?.length === 1 ? [...table.keys.slice(0, 1), ...keys] : keys)
    if (index.KeySchema?.[0]?.AttributeName !== KeySchema[0]?.AttributeName)
      throw invalidSetting(path, `and its local index ${name} must have the same partition key`)
    return index
  })

  return {
    TableName,
    BillingMode: 'PAY_PER_REQUEST',
    AttributeDefinitions: Array.from(types, ([AttributeName, type]) => ({ AttributeName, AttributeType: type ?? 'S' })),
    KeySchema,
    ...(indexes.length > 0 && { GlobalSecondaryIndexes: indexes }),
    ...(localIndexes.length > 0 && { LocalSecondaryIndexes: localIndexes }),
  }
}

function readKey(key: string): { readonly name: string; readonly type?: ScalarAttributeType } {
  const [, name = '', ending = ''] = /^(.+):(\w+)$/.exec(key) ?? []
  const type = TYPES.get(ending.toLowerCase())
  return type === undefined ? { name: key } : { name, type }
}

/** Returns an environment variable for each table, such as `SHOP_TABLE=shop` for the table `shop`. */
export function tableVariables(tables: AppTables): Record<string, string> {
  return Object.fromEntries(
    Object.keys(tables).map((name) => [`${name.toUpperCase().replace(/\W/g, '_')}_TABLE`, name]),
  )
}
