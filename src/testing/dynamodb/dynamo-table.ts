import type { AttributeValue, CreateTableInput, KeySchemaElement, Projection } from '@aws-sdk/client-dynamodb'
import { itemSize } from '../../transaction/check-transaction.ts'
import { validationError } from './dynamo-errors.ts'
import { compareTexts, type DynamoItem, definedNames, normalizeItem, orderOf, valueText } from './dynamo-values.ts'

/**
 * The maximum simulated replication lag in milliseconds. For this long after a write, an eventually consistent read may
 * return the previous item.
 */
export const MAX_LAG_MS = 1000
const MAX_ITEM_BYTES = 409_600
const MAX_KEY_BYTES = { HASH: 2048, RANGE: 1024 }

/** The fake table's storage for one primary key: the current item, its previous version, and any write in progress. */
export type Slot = {
  readonly key: string
  /** The value of the item's sort key. */
  readonly sort: AttributeValue | undefined
  item: DynamoItem | undefined
  /** The item before the last change. Eventually consistent reads can still return it. */
  before: DynamoItem | undefined
  changedAt: number
  /**
   * The write that a transaction in progress is making to this key. A Query can see the new item from the time
   * `visibleAt`. Until the transaction ends, other writes to this key fail with a transaction conflict.
   */
  pending:
    | { readonly item: DynamoItem | undefined; readonly visibleAt: number; readonly done: Promise<void> }
    | undefined
}

/** A table, or one of its indexes. */
export type TableOrIndex = {
  readonly partition: string
  readonly sort: string | undefined
  /** All attributes of the partition key. A GSI can have more than one. */
  readonly partitionNames: readonly string[]
  /** All attributes of the partition key, and then all of the sort key. */
  readonly keyNames: readonly string[]
  /** Whether this is a GSI, which has no consistent reads and cannot fetch attributes from the table. */
  readonly isGlobal: boolean
  /**
   * The attributes that an index projects. Undefined for the base table, or for an index that projects all attributes.
   */
  readonly shows: ReadonlySet<string> | undefined
  /**
   * The stored items by partition key. For an index, entries are removed lazily, so this may still list items that have
   * left the index.
   */
  readonly partitions: Map<string, Set<Slot>>
  /**
   * Caches each partition's items in sort key order, until a new key is added to the partition. Not used for indexes.
   */
  readonly sorted: Map<string, readonly Slot[]>
}

export type ItemChange = {
  readonly before: DynamoItem | undefined
  readonly after: DynamoItem | undefined
  readonly at: number
}

/** The states of a GSI that is being added to a table. DynamoDB rejects reads from the index until it is `active`. */
export type IndexState = 'creating' | 'backfilling' | 'active'

export type StoredTable = {
  readonly input: CreateTableInput
  readonly now: () => number
  readonly slots: ReadonlyMap<string, Slot>
  readonly base: TableOrIndex
  readonly indexes: ReadonlyMap<string, TableOrIndex>
  /** The state of each index, by name. An index without an entry is active. */
  readonly indexStates: Map<string, IndexState>
  readonly keyNames: readonly string[]
  /**
   * Returns the storage entry for the item's primary key, and creates an empty entry if there is none. Throws if the
   * key is invalid.
   */
  readonly slotOf: (item: DynamoItem) => Slot
  /** Like `slotOf`, but also throws if `key` has other attributes than the primary key. */
  readonly slotAt: (key: DynamoItem | undefined) => Slot
  readonly keyType: (name: string) => string
  /**
   * Returns the item as it is stored. Throws a `ValidationException` if it is over 400 KB, or has an invalid index key
   * or value.
   */
  readonly checked: (item: DynamoItem) => DynamoItem
  /**
   * The first step of a write: adds the new item to the indexes, and notifies the `onChange` listeners. The second
   * step, `store`, makes the item readable. In a slow transaction the two steps are apart, so a listener can learn of
   * an item that reads do not return yet.
   */
  readonly announce: (slot: Slot, after: DynamoItem | undefined) => void
  readonly store: (slot: Slot, item: DynamoItem | undefined) => void
  readonly onChange: (listener: (change: ItemChange) => void) => void
}

export function createStoredTable(input: CreateTableInput, now: () => number): StoredTable {
  const slots = new Map<string, Slot>()
  const listeners: ((change: ItemChange) => void)[] = []
  const types = new Map(
    input.AttributeDefinitions?.map(({ AttributeName, AttributeType }) => [AttributeName, AttributeType]),
  )
  const base = sourceOf(input.KeySchema)
  const { keyNames } = base
  const { GlobalSecondaryIndexes: globals = [], LocalSecondaryIndexes: locals = [] } = input
  const indexes = new Map(
    [...globals, ...locals].map(({ IndexName = '', KeySchema, Projection }, n) => [
      IndexName,
      sourceOf(KeySchema, { tableKeys: keyNames, Projection, isGlobal: n < globals.length }),
    ]),
  )

  const keyType = (name: string): string => types.get(name) ?? 'S'
  const checkKey = (item: DynamoItem, source: TableOrIndex): void => {
    for (const name of source.keyNames) {
      const value = item[name]
      if (value === undefined) continue
      const most = source.partitionNames.includes(name) ? MAX_KEY_BYTES.HASH : MAX_KEY_BYTES.RANGE
      const type = keyType(name)
      if (!(type in value))
        throw validationError(`Type mismatch for key ${name} expected: ${type} actual: ${Object.keys(value)}`)
      const size = value.S === undefined ? (value.B?.byteLength ?? 1) : Buffer.byteLength(value.S)
      if (size === 0 || size > most) throw validationError(`The key ${name} must have 1–${most} bytes`)
    }
  }

  const slotOf = (item: DynamoItem): Slot => {
    if (keyNames.some((name) => item[name] === undefined))
      throw validationError('One of the required keys was not given a value')

    const key = keyText(item, keyNames)
    const known = slots.get(key)
    if (known !== undefined) return known

    checkKey(item, base)
    const slot = {
      key,
      sort: item[base.sort ?? ''],
      item: undefined,
      before: undefined,
      changedAt: 0,
      pending: undefined,
    }
    slots.set(key, slot)
    place(base, slot, item)
    return slot
  }

  return {
    input,
    now,
    slots,
    base,
    indexes,
    indexStates: new Map(),
    keyNames,
    slotOf,
    slotAt: (key = {}) => {
      if (definedNames(key).length !== keyNames.length)
        throw validationError('The provided key element does not match the schema')
      return slotOf(key)
    },
    keyType,
    checked: (item) => {
      if ('' in item) throw validationError('Empty attribute name')
      for (const index of indexes.values()) checkKey(item, index)
      if (itemSize(item) > MAX_ITEM_BYTES) throw validationError('Item size has exceeded the maximum allowed size')
      return normalizeItem(item)
    },
    announce: (slot, after) => {
      if (after !== undefined) for (const index of indexes.values()) place(index, slot, after)
      for (const listener of listeners) listener({ before: slot.item, after, at: now() })
    },
    store: (slot, item) => {
      slot.before = slot.item
      slot.item = item
      slot.changedAt = now()
    },
    onChange: (listener) => void listeners.push(listener),
  }
}

type IndexSettings = {
  readonly tableKeys: readonly string[]
  readonly Projection: Projection | undefined
  readonly isGlobal: boolean
}

function sourceOf(schema: readonly KeySchemaElement[] = [], index?: IndexSettings): TableOrIndex {
  const namesOf = (type: string): string[] =>
    schema.filter(({ KeyType }) => KeyType === type).map(({ AttributeName = '' }) => AttributeName)
  const partitionNames = namesOf('HASH')
  const keys = { partition: partitionNames[0] ?? '', partitionNames, sort: namesOf('RANGE')[0] }
  const keyNames = [...partitionNames, ...namesOf('RANGE')]

  const { tableKeys = [], Projection, isGlobal = false } = index ?? {}
  const isWhole = index === undefined || Projection?.ProjectionType === 'ALL'
  const shows = new Set([...tableKeys, ...keyNames, ...(Projection?.NonKeyAttributes ?? [])])
  return { ...keys, keyNames, isGlobal, shows: isWhole ? undefined : shows, partitions: new Map(), sorted: new Map() }
}

/**
 * Adds an item to its partition in a table or index. Indexes are sparse, so an item that lacks one of the index's key
 * attributes is left out.
 */
function place(source: TableOrIndex, slot: Slot, item: DynamoItem): void {
  if (!isIn(source, item)) return
  const partition = valueText(item[source.partition] as AttributeValue)
  const known = source.partitions.get(partition)
  if (known === undefined) source.partitions.set(partition, new Set([slot]))
  else known.add(slot)
  source.sorted.delete(partition)
}

/**
 * Returns the stored items (slots) of a partition. They are in sort key order for the base table, and unsorted for an
 * index.
 */
export function slotsOf({ base, now }: StoredTable, source: TableOrIndex, partition: string): readonly Slot[] {
  const slots = source.partitions.get(partition) ?? new Set()
  if (source !== base) {
    // Drop the items that have left the index, for example because they were deleted. Keep them for `MAX_LAG_MS` first,
    // because an eventually consistent read may still return them.
    for (const slot of slots) {
      const { item, pending, changedAt } = slot
      if (!pending && now() - changedAt > MAX_LAG_MS && !(item && isIn(source, item))) slots.delete(slot)
    }
    return [...slots]
  }

  const sorted =
    source.sorted.get(partition) ??
    [...slots].sort((one, other) => orderOf(one.sort, other.sort) || compareTexts(one.key, other.key))
  source.sorted.set(partition, sorted)
  return sorted
}

export function isIn(source: TableOrIndex, item: DynamoItem): boolean {
  return source.keyNames.every((name) => item[name] !== undefined)
}

export function keyText(item: DynamoItem, keyNames: readonly string[]): string {
  return keyNames.map((name) => valueText(item[name] ?? { NULL: true })).join('\0')
}

/**
 * Returns a comparator for the items of one partition. It compares by sort key, and breaks ties by the table's
 * primary key, so that the order is deterministic.
 */
export function compareItems(source: TableOrIndex, keyNames: readonly string[]) {
  const names = source.keyNames.filter((name) => name !== source.partition)
  return (one: DynamoItem, other: DynamoItem): number => {
    for (const name of names) {
      const order = orderOf(one[name], other[name])
      if (order) return order
    }
    return compareTexts(keyText(one, keyNames), keyText(other, keyNames))
  }
}
