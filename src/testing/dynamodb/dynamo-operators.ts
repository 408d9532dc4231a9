import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import { validationError } from './dynamo-errors.ts'
import { normalizeNumber } from './dynamo-numbers.ts'
import { isEqual, membersOf, orderOf, typeOf, type Value, valueText } from './dynamo-values.ts'

/** An operator or function of DynamoDB's expressions. */
export type Operator<Result> = {
  readonly apply: (...values: Value[]) => Result
  /** The number of operands. Default: 2. */
  readonly operands?: number
  /** The types that a `:value` may have as an operand. Default: all. */
  readonly types?: readonly string[]
  /** Whether the first operand must be an attribute's name. */
  readonly needsName?: boolean
  /** Throws if DynamoDB rejects these `:value` operands without reading the item. Other operands are undefined. */
  readonly check?: (...values: Value[]) => void
}
export type Operators<Result> = Readonly<Record<string, Operator<Result>>>

const ORDERED = ['S', 'N', 'B']
const SETS = ['SS', 'NS', 'BS']
const TYPES = [...ORDERED, ...SETS, 'L', 'M', 'BOOL', 'NULL']

export const COMPARISONS: Operators<boolean> = {
  '=': { apply: isEqual },
  '<>': { apply: (one, other) => !isEqual(one, other) },
  '>': { types: ORDERED, apply: (one, other) => orderOf(one, other) > 0 },
  '<': { types: ORDERED, apply: (one, other) => orderOf(one, other) < 0 },
  '>=': { types: ORDERED, apply: (one, other) => orderOf(one, other) >= 0 },
  '<=': { types: ORDERED, apply: (one, other) => orderOf(one, other) <= 0 },
  BETWEEN: {
    operands: 3,
    types: ORDERED,
    check: checkBounds,
    apply: (one, low, high) => orderOf(one, low) >= 0 && orderOf(one, high) <= 0,
  },
}

/** The functions that are conditions by themselves. */
export const PREDICATE_FUNCTIONS: Operators<boolean> = {
  attribute_exists: { operands: 1, needsName: true, apply: (one) => one !== undefined },
  attribute_not_exists: { operands: 1, needsName: true, apply: (one) => one === undefined },
  attribute_type: { check: checkTypeName, apply: (one, type) => one !== undefined && typeOf(one) === type?.S },
  begins_with: { types: ['S', 'B'], apply: (one, start) => indexIn(one, start) === 0 },
  contains: { apply: contains },
}

/** The functions that give a value in a condition. */
export const CONDITION_FUNCTIONS: Operators<Value> = { size: { operands: 1, apply: sizeOf } }

/** The functions that give a value in a `SET` clause. */
export const UPDATE_FUNCTIONS: Operators<Value> = {
  if_not_exists: { needsName: true, apply: (one, other) => one ?? other },
  list_append: { types: ['L'], apply: (one, other) => ({ L: [...listIn(one), ...listIn(other)] }) },
}

export const UPDATE_OPERATORS: Operators<Value> = {
  '+': { types: ['N'], apply: (one, other) => toValue(numberIn(one) + numberIn(other)) },
  '-': { types: ['N'], apply: (one, other) => toValue(numberIn(one) - numberIn(other)) },
  ADD: { types: ['N', ...SETS], apply: add },
  DELETE: { types: SETS, apply: without },
}

/** Returns an operand of an update. Throws if it is an attribute that the item does not have. */
export function required(value: Value): AttributeValue {
  if (value !== undefined) return value
  throw validationError('The provided expression refers to an attribute that does not exist in the item')
}

function checkBounds(_: Value, low: Value, high: Value): void {
  if (low === undefined || high === undefined || orderOf(low, high) <= 0) return
  throw validationError('The BETWEEN operator requires bounds of the same data type, with the lower bound first')
}

function checkTypeName(_: Value, type: Value): void {
  if (type !== undefined && !TYPES.includes(type.S ?? ''))
    throw validationError(`Invalid attribute type name found; valid types: ${TYPES.join(', ')}`)
}

/** Returns where a string or binary value first occurs in another of its type, or -1. */
function indexIn(whole: Value, part: Value): number {
  if (whole?.S !== undefined && part?.S !== undefined) return whole.S.indexOf(part.S)
  return whole?.B !== undefined && part?.B !== undefined ? Buffer.from(whole.B).indexOf(part.B) : -1
}

function contains(whole: Value, part: Value): boolean {
  const elements = whole?.L ?? membersOf(whole)
  return elements === undefined ? indexIn(whole, part) >= 0 : elements.some((element) => isEqual(element, part))
}

/** DynamoDB counts a string's UTF-16 code units, as JavaScript does. A number, a boolean and null have no size. */
function sizeOf(value: Value): Value {
  const sized = value?.S ?? value?.B ?? value?.L ?? membersOf(value) ?? (value?.M && Object.keys(value.M))
  return sized === undefined ? undefined : toValue(sized.length)
}

function add(old: Value, given: Value): Value {
  if (old === undefined) return given
  if (given?.N !== undefined) return toValue(numberIn(old) + numberIn(given))
  return toSet(typeOf(old), [...(membersOf(old) ?? []), ...difference(required(given), old)])
}

function without(old: Value, given: Value): Value {
  return old && toSet(typeOf(old), difference(old, required(given)))
}

/** Returns the members of the first set that the second one lacks. */
function difference(one: AttributeValue, other: AttributeValue): AttributeValue[] {
  if (typeOf(one) !== typeOf(other)) wrongType()
  const known = new Set(membersOf(other)?.map(valueText))
  return membersOf(one)?.filter((member) => !known.has(valueText(member))) ?? []
}

/** Returns undefined if there are no members, because DynamoDB has no empty sets. */
function toSet(type: string, members: readonly AttributeValue[]): Value {
  if (members.length === 0) return undefined
  if (type === 'SS') return { SS: members.flatMap(({ S }) => S ?? []) }
  if (type === 'NS') return { NS: members.flatMap(({ N }) => N ?? []) }
  return { BS: members.flatMap(({ B }) => B ?? []) }
}

function toValue(number: number): AttributeValue {
  return { N: normalizeNumber(String(number)) }
}

function numberIn(value: Value): number {
  return Number(required(value).N ?? wrongType())
}

function listIn(value: Value): AttributeValue[] {
  return required(value).L ?? wrongType()
}

function wrongType(): never {
  throw validationError('An operand in the update expression has an incorrect data type')
}
