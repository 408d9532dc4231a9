import type { QueryInput } from '@aws-sdk/client-dynamodb'
import { itemSize } from '../../transaction/check-transaction.ts'
import { dynamoError, validationError } from './dynamo-errors.ts'
import type { Expressions } from './dynamo-expressions.ts'
import type { StoredTable, TableOrIndex } from './dynamo-table.ts'
import { type DynamoItem, definedNames, pickAttributes, typeOf } from './dynamo-values.ts'

const MAX_PAGE_BYTES = 1_048_576
const SELECTS = ['ALL_ATTRIBUTES', 'ALL_PROJECTED_ATTRIBUTES', 'SPECIFIC_ATTRIBUTES', 'COUNT']

type PageInput = Pick<
  QueryInput,
  'Limit' | 'ExclusiveStartKey' | 'Select' | 'FilterExpression' | 'ProjectionExpression' | 'AttributesToGet'
>

/** The items that a Query or Scan has found, in their order. */
export type FoundItems = {
  readonly table: StoredTable
  readonly source: TableOrIndex
  readonly items: Iterable<DynamoItem>
  /** Whether an item comes after the last key of the previous page. */
  readonly isAfter: (item: DynamoItem, start: DynamoItem) => boolean
  /** Whether a Query's range ends with this item. A page that ends there has no `LastEvaluatedKey`. */
  readonly endsAt?: (item: DynamoItem) => boolean
  readonly isQuery?: boolean
  /** Ends the page after this many items, even if `Limit` allows more. */
  readonly pageSize?: number | undefined
}

/**
 * Builds one page of Query or Scan results. As in DynamoDB, `Limit` and the 1 MB cap apply before the filter
 * expression.
 */
export function readPage(input: PageInput, expressions: Expressions, found: FoundItems): object {
  const { ExclusiveStartKey: start, Select } = input
  const { table, source } = found
  const filter = expressions.condition(input.FilterExpression, (name) => checkFiltered(name, found))
  const wanted = expressions.projection(input.ProjectionExpression)
  expressions.end()

  const keyNames = new Set([...table.keyNames, ...source.keyNames])
  const limit = Math.min(limitOf(input), found.pageSize ?? Number.POSITIVE_INFINITY)
  if (start !== undefined && !isKey(start, keyNames, table))
    throw validationError('The provided starting key is invalid')
  checkSelect(input, found)
  if (source.isGlobal) for (const name of wanted ?? []) checkProjected(name, source)
  // A local secondary index fetches the attributes that it lacks from the table.
  const fetches = !source.isGlobal && (wanted !== undefined || Select === 'ALL_ATTRIBUTES')

  const read: DynamoItem[] = []
  let bytes = 0
  let last: DynamoItem | undefined
  for (const item of found.items) {
    if (start !== undefined && !found.isAfter(item, start)) continue
    const shown = fetches ? item : pickAttributes(item, source.shows)
    read.push(shown)
    bytes += itemSize(shown)
    if (read.length === limit || bytes >= MAX_PAGE_BYTES) {
      last = found.endsAt?.(item) ? undefined : item
      break
    }
  }

  const Items = read.filter(filter).map((item) => pickAttributes(item, wanted))
  return {
    ...(Select === 'COUNT' ? {} : { Items }),
    Count: Items.length,
    ScannedCount: read.length,
    ...(last && { LastEvaluatedKey: pickAttributes(last, keyNames) }),
  }
}

/** Like DynamoDB, it drops a fraction, and rejects a string. The SDK sends `NaN` as a string. */
function limitOf({ Limit }: PageInput): number {
  if (Limit === undefined || Limit === null) return Number.POSITIVE_INFINITY
  if (typeof Limit !== 'number') throw dynamoError('SerializationException', 'Limit must be a number')
  if (Limit < 1) throw validationError('Limit must be greater than or equal to 1')
  return Math.floor(Limit)
}

function isKey(key: DynamoItem, names: ReadonlySet<string>, { keyType }: StoredTable): boolean {
  const fits = (name: string): boolean => key[name] !== undefined && typeOf(key[name]) === keyType(name)
  return definedNames(key).length === names.size && [...names].every(fits)
}

/** Throws if a Query cannot filter by this attribute. A Scan can filter by any. */
function checkFiltered(name: string, { source, isQuery }: FoundItems): void {
  if (!isQuery) return
  if (source.keyNames.includes(name))
    throw validationError(`Filter Expression can only contain non-primary key attributes: ${name}`)
  checkProjected(name, source)
}

function checkProjected(name: string, { shows }: TableOrIndex): void {
  if (shows !== undefined && !shows.has(name)) throw validationError(`The secondary index does not project ${name}`)
}

function checkSelect(
  { Select, ProjectionExpression, AttributesToGet }: PageInput,
  { table, source }: FoundItems,
): void {
  if (Select === undefined) return
  if (!SELECTS.includes(Select)) throw validationError(`Select must be one of ${SELECTS.join(', ')}`)
  const namesAttributes = ProjectionExpression !== undefined || AttributesToGet !== undefined
  if (namesAttributes !== (Select === 'SPECIFIC_ATTRIBUTES'))
    throw validationError('Select must be SPECIFIC_ATTRIBUTES with a ProjectionExpression, and only with one')
  if (Select === 'ALL_PROJECTED_ATTRIBUTES' && source === table.base)
    throw validationError(`${Select} needs an IndexName`)
  if (Select === 'ALL_ATTRIBUTES' && source.isGlobal && source.shows !== undefined)
    throw validationError(`${Select} needs a global secondary index whose projection type is ALL`)
}
