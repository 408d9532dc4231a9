import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { omitUndefined } from '../../base/members.ts'
import { validationError } from './dynamo-errors.ts'
import { normalizeNumber } from './dynamo-numbers.ts'

export type DynamoItem = Readonly<Record<string, AttributeValue>>
export type Value = AttributeValue | undefined

const MAX_DEPTH = 32
const SURROGATE = /[\ud800-\udfff]/

/** Returns an item as DynamoDB stores it. Throws a `ValidationException` if DynamoDB rejects one of its values. */
export function normalizeItem(item: DynamoItem, levels = MAX_DEPTH): DynamoItem {
  let normal = item
  for (const name in item) {
    const value = normalizeValue(item[name] as AttributeValue, levels)
    if (value !== item[name]) normal = { ...normal, [name]: value }
  }
  return normal
}

/** `levels` limits the nesting. By default there is no limit, because some Regions apply it only to stored values. */
export function normalizeValue(value: AttributeValue, levels = Number.POSITIVE_INFINITY): AttributeValue {
  if (levels === 0) throw validationError('Nesting Levels have exceeded supported limits')
  if (Object.keys(value).length !== 1) {
    if (definedNames(value).length !== 1) throw validationError('An AttributeValue must contain exactly one data type')
    return normalizeValue(omitUndefined(value) as AttributeValue, levels)
  }

  if (value.S !== undefined) return value
  if (value.N !== undefined) {
    const N = normalizeNumber(value.N)
    return N === value.N ? value : { N }
  }
  if (value.L !== undefined) return { L: value.L.map((element) => normalizeValue(element, levels - 1)) }
  if (value.M !== undefined) return { M: normalizeItem(value.M, levels - 1) }
  if (value.NULL === false) throw validationError('Null attribute value types must have the value of true')

  const members = membersOf(value)?.map(valueText)
  if (members?.length === 0) throw validationError('A set may not be empty')
  if (members !== undefined && new Set(members).size < members.length)
    throw validationError('A set contains duplicates')
  return value.NS === undefined ? value : { NS: value.NS.map(normalizeNumber) }
}

/** Returns DynamoDB's name of the value's type, such as `S`. */
export function typeOf(value: AttributeValue): string {
  return definedNames(value)[0] ?? ''
}

/** Returns the names of the members that the SDK would send. A test can bypass the SDK, and pass undefined ones. */
export function definedNames(members: object): string[] {
  return Object.keys(members).filter((name) => Reflect.get(members, name) !== undefined)
}

/** Returns the members of a set, or undefined for any other value. */
export function membersOf(value: Value): AttributeValue[] | undefined {
  return value?.SS?.map((S) => ({ S })) ?? value?.NS?.map((N) => ({ N })) ?? value?.BS?.map((B) => ({ B }))
}

/** Returns the item's attributes that have these names, or without names all of them. */
export function pickAttributes(item: DynamoItem, names: ReadonlySet<string> | undefined): DynamoItem {
  if (names === undefined) return item
  const kept: Record<string, AttributeValue> = {}
  for (const name in item) if (names.has(name)) kept[name] = item[name] as AttributeValue
  return kept
}

export function isEqual(one: Value, other: Value): boolean {
  if (one?.S !== undefined) return one.S === other?.S
  return one !== undefined && other !== undefined && valueText(one) === valueText(other)
}

/** Serializes an attribute value to a canonical string, so that equal values produce the same string. */
export function valueText(value: AttributeValue): string {
  if (value.S !== undefined) return `S${value.S}`
  if (value.N !== undefined) return `N${normalizeNumber(value.N)}`
  if (value.B !== undefined) return `B${Buffer.from(value.B).toString('hex')}`
  if (value.L !== undefined) return `L${joinTexts(value.L.map(valueText))}`
  if (value.M !== undefined) {
    const entries = Object.entries(value.M).map(([name, member]) => joinTexts([name, valueText(member)]))
    return `M${joinTexts(entries.sort())}`
  }
  return JSON.stringify(membersOf(value)?.map(valueText).sort() ?? value)
}

/** Joins texts unambiguously. Quoting them instead would double the escapes with each level of nesting. */
function joinTexts(texts: readonly string[]): string {
  return texts.map((text) => `${text.length}:${text}`).join('')
}

/**
 * Compares two numbers, strings or binary values, like a sort comparator. Returns NaN for missing values and for other
 * or mixed types, so that `<`, `>` and `BETWEEN` evaluate to false.
 */
export function orderOf(one: Value, other: Value): number {
  if (one?.N !== undefined && other?.N !== undefined) return Number(one.N) - Number(other.N)
  if (one?.S !== undefined && other?.S !== undefined) return compareTexts(one.S, other.S)
  return one?.B !== undefined && other?.B !== undefined ? Buffer.compare(one.B, other.B) : Number.NaN
}

/** Compares the UTF-8 bytes, as DynamoDB does. JavaScript's `<` sorts an emoji differently. */
export function compareTexts(one: string, other: string): number {
  if (SURROGATE.test(one) || SURROGATE.test(other)) return Buffer.compare(Buffer.from(one), Buffer.from(other))
  if (one < other) return -1
  return one > other ? 1 : 0
}
