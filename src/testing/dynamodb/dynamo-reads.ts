import type {
  BatchGetItemInput,
  GetItemInput,
  QueryInput,
  ScanInput,
  TransactGetItemsInput,
} from '@aws-sdk/client-dynamodb'
import { validationError } from './dynamo-errors.ts'
import { type Bindings, createExpressions } from './dynamo-expressions.ts'
import { readKeyCondition } from './dynamo-key-condition.ts'
import { type FoundItems, readPage } from './dynamo-page.ts'
import type { Comparison } from './dynamo-parser.ts'
import { compareItems, isIn, keyText, MAX_LAG_MS, type Slot, slotsOf, type TableOrIndex } from './dynamo-table.ts'
import { compareTexts, type DynamoItem, orderOf, pickAttributes, valueText } from './dynamo-values.ts'
import { cancellationError, type DynamoState, type FailPart } from './dynamo-writes.ts'

const MAX_KEYS = 100

/** An item, with the position of its partition in a Scan. */
type ScanItem = { readonly item: DynamoItem; readonly place: string }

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
    const slot = tableOf(TableName).slotAt(Key)
    const project = projectionOf(rest)
    if (ConsistentRead) await slot.pending?.done
    const item = ConsistentRead ? slot.item : seen(slot, false)
    return item === undefined ? {} : { Item: project(item) }
  }

  const batchGet = ({ RequestItems = {} }: BatchGetItemInput, failPart: FailPart): object => {
    count += 1
    const Responses: Record<string, DynamoItem[]> = {}
    const UnprocessedKeys: Record<string, object> = {}
    const all = Object.values(RequestItems).flatMap(({ Keys = [] }) => Keys)
    if (all.length === 0 || all.length > MAX_KEYS)
      throw validationError(`1–${MAX_KEYS} keys are allowed, not ${all.length}`)

    for (const [name, asked] of Object.entries(RequestItems)) {
      const keys = asked.Keys ?? []
      const slots = keys.map((key) => tableOf(name).slotAt(key))
      if (new Set(slots).size < slots.length) throw validationError('Provided list of item keys contains duplicates')

      const project = projectionOf(asked)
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

  const sourceOf = ({ TableName, IndexName, ConsistentRead }: QueryInput | ScanInput): TableOrIndex => {
    const table = tableOf(TableName)
    const source = IndexName === undefined ? table.base : table.indexes.get(IndexName)
    const state = table.indexStates.get(IndexName ?? '')
    if (source === undefined || state === 'creating')
      throw validationError(`The table does not have the specified index: ${IndexName}`)
    if (state === 'backfilling')
      throw validationError(`Cannot read from backfilling global secondary index: ${IndexName}`)
    if (source.isGlobal && ConsistentRead)
      throw validationError('Consistent reads are not supported on global secondary indexes')
    return source
  }

  const query = (input: QueryInput): object => {
    count += 1
    const { TableName, ConsistentRead = false, ScanIndexForward = true } = input
    const table = tableOf(TableName)
    const source = sourceOf(input)
    const expressions = createExpressions(input)
    const { partition, range, matches, endsAt } = readKeyCondition(input, table, source, expressions)

    const order = compareItems(source, table.keyNames)
    const all = slotsOf(table, source, valueText(partition))
    const slots = source === table.base && range?.operator === 'BETWEEN' ? within(all, range) : all
    const isAfter: FoundItems['isAfter'] = (item, start) => (ScanIndexForward ? 1 : -1) * order(item, start) > 0

    const matching = function* (): Generator<DynamoItem> {
      for (let n = 0; n < slots.length; n += 1) {
        const slot = slots[ScanIndexForward ? n : slots.length - 1 - n]
        const item = slot && seen(slot, ConsistentRead)
        if (item !== undefined && isIn(source, item) && matches(item)) yield item
      }
    }

    // Sort index results after reading them, because the index may return a stale version of an item, with an older
    // sort key.
    const inDirection: typeof order = ScanIndexForward ? order : (one, other) => order(other, one)
    const items = source === table.base ? matching() : [...matching()].sort(inDirection)
    return readPage(input, expressions, { table, source, items, isAfter, endsAt, isQuery: true })
  }

  /**
   * Implements Scan. Partitions are returned in the order of their key's hash, and items within a partition by sort
   * key.
   */
  const scan = (input: ScanInput): object => {
    count += 1
    const { TableName, Segment = 0, TotalSegments = 1, ConsistentRead = false } = input
    if (
      (input.Segment === undefined) !== (input.TotalSegments === undefined) ||
      Segment < 0 ||
      Segment >= TotalSegments
    )
      throw validationError(
        'Segment and TotalSegments must be given together, and Segment must be from 0 to TotalSegments - 1',
      )

    const table = tableOf(TableName)
    const source = sourceOf(input)
    const withinPartition = compareItems(source, table.keyNames)
    const placed = (item: DynamoItem): ScanItem => {
      const partition = keyText(item, [source.partition])
      return { item, place: `${hashOf(partition)} ${partition}` }
    }
    const order = (one: ScanItem, other: ScanItem): number =>
      compareTexts(one.place, other.place) || withinPartition(one.item, other.item)

    const all = [...table.slots.values()].map((slot) => seen(slot, ConsistentRead)).filter((item) => item !== undefined)
    const mine = all
      .filter((item) => isIn(source, item))
      .map(placed)
      .filter(({ place }) => Number.parseInt(place, 16) % TotalSegments === Segment)
      .sort(order)
    const isAfter: FoundItems['isAfter'] = (item, start) => order(placed(item), placed(start)) > 0

    // DynamoDB may end a Scan page at any item. To simulate that, a test can pass a random number generator as the
    // option `luck`, and pages then have 1–6 items. The default `luck` always returns 0, which turns this off.
    const whim = luck('page', count)
    const pageSize = whim === 0 ? undefined : 1 + Math.floor(whim * 6)

    const found = { table, source, items: mine.map(({ item }) => item), isAfter, pageSize }
    return readPage(input, createExpressions(input), found)
  }

  const transactGet = ({ TransactItems = [] }: TransactGetItemsInput): object => {
    if (TransactItems.length === 0 || TransactItems.length > MAX_KEYS)
      throw validationError(`1–${MAX_KEYS} items are allowed`)

    const reads = TransactItems.map(({ Get = { TableName: '', Key: {} } }) => {
      const project = projectionOf(Get)
      return { slot: tableOf(Get.TableName).slotAt(Get.Key), project }
    })
    if (new Set(reads.map(({ slot }) => slot)).size < reads.length)
      throw validationError('Transaction request cannot include multiple operations on one item')
    if (reads.some(({ slot }) => slot.pending !== undefined))
      throw cancellationError(
        reads.map(({ slot }) => ({ Code: slot.pending === undefined ? 'None' : 'TransactionConflict' })),
      )

    return {
      Responses: reads.map(({ slot, project }) => (slot.item === undefined ? {} : { Item: project(slot.item) })),
    }
  }

  return { get, batchGet, query, scan, transactGet }
}

function projectionOf(input: Bindings & Pick<GetItemInput, 'ProjectionExpression'>): (item: DynamoItem) => DynamoItem {
  const expressions = createExpressions(input)
  const wanted = expressions.projection(input.ProjectionExpression)
  expressions.end()
  return (item) => pickAttributes(item, wanted)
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

/** Returns the 32-bit FNV-1a hash of `text` as eight hexadecimal digits. */
function hashOf(text: string): string {
  let hash = 0x811c9dc5
  for (let n = 0; n < text.length; n += 1) hash = Math.imul(hash ^ text.charCodeAt(n), 0x01000193)
  return (hash >>> 0).toString(16).padStart(8, '0')
}
