import type {
  AttributeValue,
  BatchGetItemInput,
  GetItemInput,
  QueryInput,
  ScanInput,
  TransactGetItemsInput,
} from '@aws-sdk/client-dynamodb'
import { itemSize } from '../../outbox/check-transaction.ts'
import { type Bindings, type Comparison, createExpressions, type Expressions } from './dynamo-expressions.ts'
import { compareItems, isIn, keyText, MAX_LAG_MS, type Slot, type Source, slotsOf } from './dynamo-table.ts'
import { type DynamoItem, invalid, orderOf, valueText } from './dynamo-values.ts'
import { cancel, type DynamoState, type FailPart } from './dynamo-writes.ts'

const MAX_PAGE_BYTES = 1_048_576
const MAX_KEYS = 100

/**
 * Implements the fake DynamoDB's read operations. A strongly consistent `GetItem` waits for an in-progress transaction
 * on its item. Other reads can see a partially applied transaction. Eventually consistent reads can return a stale
 * item.
 */
export function createReads({ now, luck, tableOf }: DynamoState) {
  let count = 0

  const seen = (slot: Slot, consistent: boolean): DynamoItem | undefined => {
    const { item, before, changedAt, pending, key } = slot
    if (!consistent && now() - changedAt < luck('lag', key, count) * MAX_LAG_MS) return before
    return pending !== undefined && pending.visibleAt <= now() ? pending.item : item
  }

  const get = async ({ TableName, Key = {}, ConsistentRead = false, ...rest }: GetItemInput): Promise<object> => {
    count += 1
    const slot = tableOf(TableName).slotOf(Key)
    const expressions = createExpressions(rest)
    const project = expressions.projection(rest.ProjectionExpression)
    expressions.end()
    if (ConsistentRead) await slot.pending?.done
    const item = ConsistentRead ? slot.item : seen(slot, false)
    return item === undefined ? {} : { Item: project(item) }
  }

  const batchGet = ({ RequestItems = {} }: BatchGetItemInput, failPart: FailPart): object => {
    count += 1
    const Responses: Record<string, DynamoItem[]> = {}
    const UnprocessedKeys: Record<string, object> = {}
    const all = Object.values(RequestItems).flatMap(({ Keys = [] }) => Keys)
    if (all.length === 0 || all.length > MAX_KEYS) throw invalid(`1–${MAX_KEYS} keys are allowed, not ${all.length}`)
    for (const [name, asked] of Object.entries(RequestItems)) {
      const keys = asked.Keys ?? []
      const slots = keys.map((key) => tableOf(name).slotOf(key))
      if (new Set(slots).size < slots.length) throw invalid('Provided list of item keys contains duplicates')
      const expressions = createExpressions(asked)
      const project = expressions.projection(asked.ProjectionExpression)
      expressions.end()
      const isLeft = keys.map((_, n) => failPart(n) !== undefined)
      Responses[name] = slots.flatMap((slot, n) => {
        const item = isLeft[n] ? undefined : seen(slot, asked.ConsistentRead ?? false)
        return item === undefined ? [] : [project(item)]
      })
      const left = keys.filter((_, n) => isLeft[n])
      if (left.length > 0) UnprocessedKeys[name] = { ...asked, Keys: left }
    }
    return { Responses, UnprocessedKeys }
  }

  type Page = Pick<QueryInput, 'Limit' | 'ExclusiveStartKey' | 'Select' | 'FilterExpression' | 'ProjectionExpression'>
  type Found = {
    readonly items: Iterable<DynamoItem>
    /** Whether an item comes after the last key of the previous page. */
    readonly isAfter: (item: DynamoItem, start: DynamoItem) => boolean
    /** The attributes of `LastEvaluatedKey`. */
    readonly keyNames: readonly string[]
    readonly shows?: ReadonlySet<string> | undefined
  }

  /**
   * Builds one page of Query or Scan results. As in DynamoDB, `Limit` and the 1 MB cap apply before the filter
   * expression.
   */
  const page = (input: Page & Bindings, expressions: Expressions, found: Found): object => {
    const filter = expressions.condition(input.FilterExpression)
    const project = expressions.projection(input.ProjectionExpression)
    expressions.end()
    const { ExclusiveStartKey: start, Limit, Select } = input
    const { keyNames, shows } = found
    const read: DynamoItem[] = []
    let bytes = 0
    for (const item of found.items) {
      if (start !== undefined && !found.isAfter(item, start)) continue
      const shown = shows === undefined ? item : only(item, shows)
      read.push(shown)
      bytes += itemSize(shown)
      if (read.length === Limit || bytes >= MAX_PAGE_BYTES) break
    }
    const isWhole = read.length !== Limit && bytes < MAX_PAGE_BYTES
    const LastEvaluatedKey = isWhole ? undefined : only(read.at(-1) ?? {}, new Set(keyNames))
    const Items = read.filter(filter).map(project)
    const counts = { Count: Items.length, ScannedCount: read.length }
    return { ...(Select === 'COUNT' ? {} : { Items }), ...counts, ...(isWhole ? {} : { LastEvaluatedKey }) }
  }

  const sourceOf = ({ TableName, IndexName, ConsistentRead }: QueryInput | ScanInput): Source => {
    const table = tableOf(TableName)
    const source = IndexName === undefined ? table.base : table.indexes.get(IndexName)
    const state = table.indexStates.get(IndexName ?? '')
    if (source === undefined || state === 'creating')
      throw invalid(`The table does not have the specified index: ${IndexName}`)
    if (state === 'backfilling') throw invalid(`Cannot read from backfilling global secondary index: ${IndexName}`)
    if (source !== table.base && ConsistentRead) throw invalid('Consistent reads are not supported on indexes')
    return source
  }

  const query = (input: QueryInput): object => {
    count += 1
    const { TableName, ConsistentRead = false, ScanIndexForward = true } = input
    const table = tableOf(TableName)
    const source = sourceOf(input)
    const expressions = createExpressions(input)
    const { partition, range, matches } = readKeyCondition(input.KeyConditionExpression, source, expressions)
    const order = compareItems(source, table.keyNames)
    const all = slotsOf(table, source, valueText(partition))
    const slots = source === table.base && range !== undefined ? within(all, range) : all
    const isAfter: Found['isAfter'] = (item, start) => (ScanIndexForward ? 1 : -1) * order(item, start) > 0
    const matching = function* (): Generator<DynamoItem> {
      for (let n = 0; n < slots.length; n += 1) {
        const slot = slots[ScanIndexForward ? n : slots.length - 1 - n]
        const item = slot && seen(slot, ConsistentRead)
        if (item !== undefined && isIn(source, item) && matches(item)) yield item
      }
    }
    const keyNames = [...table.keyNames, source.partition, source.sort ?? '']
    if (source === table.base) return page(input, expressions, { items: matching(), isAfter, keyNames })
    // Sort index results after reading them, because the index may return a stale version of an item, with an older
    // sort key.
    const items = [...matching()].sort(ScanIndexForward ? order : (one, other) => order(other, one))
    return page(input, expressions, { items, isAfter, keyNames, shows: source.shows })
  }

  /**
   * Implements Scan. Partitions are returned in the order of their key's hash, and items within a partition by sort
   * key.
   */
  const scan = (input: ScanInput): object => {
    count += 1
    const { TableName, Segment = 0, TotalSegments = 1, ConsistentRead = false } = input
    const { slots, keyNames, base } = tableOf(TableName)
    const source = sourceOf(input)
    const placeOf = (item: DynamoItem): string =>
      `${hashOf(valueText(item[base.partition] ?? { NULL: true }))} ${keyText(item, keyNames)}`
    const all = [...slots.values()].map((slot) => seen(slot, ConsistentRead)).filter((item) => item !== undefined)
    const mine = all
      .filter((item) => isIn(source, item))
      .map((item) => ({ item, place: placeOf(item) }))
      .filter(({ place }) => Number.parseInt(place, 16) % TotalSegments === Segment)
      .sort((one, other) => (one.place < other.place ? -1 : 1))
    const isAfter: Found['isAfter'] = (item, start) => placeOf(item) > placeOf(start)
    // DynamoDB may end a Scan page at any item. To simulate that, a test can pass a random number generator as the
    // option `luck`, and pages then have 1–6 items. The default `luck` always returns 0, which turns this off.
    const whim = luck('page', count)
    const Limit = whim === 0 ? input.Limit : Math.min(1 + Math.floor(whim * 6), input.Limit ?? 6)
    const found = { items: mine.map(({ item }) => item), isAfter, keyNames, shows: source.shows }
    return page({ ...input, Limit }, createExpressions(input), found)
  }

  const transactGet = ({ TransactItems = [] }: TransactGetItemsInput): object => {
    if (TransactItems.length === 0 || TransactItems.length > MAX_KEYS) throw invalid(`1–${MAX_KEYS} items are allowed`)
    const reads = TransactItems.map(({ Get = { TableName: '', Key: {} } }) => {
      const expressions = createExpressions(Get)
      const project = expressions.projection(Get.ProjectionExpression)
      expressions.end()
      return { slot: tableOf(Get.TableName).slotOf(Get.Key ?? {}), project }
    })
    if (new Set(reads.map(({ slot }) => slot)).size < reads.length)
      throw invalid('Transaction request cannot include multiple operations on one item')
    if (reads.some(({ slot }) => slot.pending !== undefined))
      throw cancel(reads.map(({ slot }) => ({ Code: slot.pending === undefined ? 'None' : 'TransactionConflict' })))
    return {
      Responses: reads.map(({ slot, project }) => (slot.item === undefined ? {} : { Item: project(slot.item) })),
    }
  }

  return { get, batchGet, query, scan, transactGet }
}

function readKeyCondition(text: string | undefined, source: Source, expressions: Expressions) {
  if (text === undefined || /\b(OR|NOT|IN)\b|<>/i.test(text)) throw invalid(`Invalid KeyConditionExpression: ${text}`)
  const parser = expressions.parse(text)
  const matches = parser.condition()
  parser.end()
  const { comparisons } = parser
  const partition = comparisons.find(({ name, operator }) => name === source.partition && operator === '=')
  if (partition === undefined) throw invalid(`Query condition missed key: ${source.partition}`)
  if (comparisons.some(({ name }) => name !== source.partition && name !== source.sort))
    throw invalid('Query key condition not supported')
  const range = comparisons.find(({ name, operator }) => name === source.sort && operator === 'BETWEEN')
  return { partition: partition.value, range, matches }
}

/**
 * Returns the entries whose sort key is in the `BETWEEN` range. Uses binary search, because a partition can hold many
 * items.
 */
function within(slots: readonly Slot[], { value, high }: Comparison): readonly Slot[] {
  const placeOf = (isBefore: (slot: Slot) => boolean): number => {
    let from = 0
    let to = slots.length
    while (from < to) {
      const middle = (from + to) >> 1
      const slot = slots[middle]
      if (slot !== undefined && isBefore(slot)) from = middle + 1
      else to = middle
    }
    return from
  }
  return slots.slice(
    placeOf(({ sort }) => orderOf(sort, value) < 0),
    placeOf(({ sort }) => orderOf(sort, high) <= 0),
  )
}

function only(item: DynamoItem, names: ReadonlySet<string>): DynamoItem {
  return Object.fromEntries(
    Object.entries(item).filter((entry): entry is [string, AttributeValue] => names.has(entry[0])),
  )
}

/** Returns the 32-bit FNV-1a hash of `text` as eight hexadecimal digits. */
function hashOf(text: string): string {
  let hash = 0x811c9dc5
  for (let n = 0; n < text.length; n += 1) hash = Math.imul(hash ^ text.charCodeAt(n), 0x01000193)
  return (hash >>> 0).toString(16).padStart(8, '0')
}
