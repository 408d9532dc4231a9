import type { AttributeValue } from '@aws-sdk/client-dynamodb'

export type DynamoItem = Readonly<Record<string, AttributeValue>>
export type Value = AttributeValue | undefined

/**
 * Creates an error in the shape that the AWS SDK throws, with `name` and `$metadata`. `members` are extra properties,
 * such as `CancellationReasons`.
 */
export function dynamoError(name: string, message = name, members: object = {}): Error {
  const httpStatusCode = name === 'InternalServerError' ? 500 : 400
  return Object.assign(new Error(message), { name, $metadata: { httpStatusCode, attempts: 1 }, ...members })
}

export function invalid(message: string): Error {
  return dynamoError('ValidationException', message)
}

/**
 * Throws a `ValidationException`, as DynamoDB does, if a set is empty or contains duplicates. Also checks sets nested
 * in lists and maps.
 */
export function refuseInvalidSets(values: readonly AttributeValue[]): void {
  for (const { SS, NS, BS, L, M } of values) {
    const members = SS ?? NS ?? BS?.map((bytes) => Buffer.from(bytes).toString('base64'))
    if (members?.length === 0) throw invalid('A set may not be empty')
    if (members !== undefined && new Set(members).size < members.length) throw invalid('A set contains duplicates')
    if (L !== undefined) refuseInvalidSets(L)
    if (M !== undefined) refuseInvalidSets(Object.values(M))
  }
}

/** The DynamoDB expression functions that return a boolean. */
export const TESTS: Readonly<Record<string, (one: Value, other: Value) => boolean>> = {
  attribute_exists: (one) => one !== undefined,
  attribute_not_exists: (one) => one === undefined,
  attribute_type: (one, type) => one !== undefined && Object.keys(one)[0] === type?.S,
  begins_with: (one, start) => one?.S !== undefined && start?.S !== undefined && one.S.startsWith(start.S),
  contains: (one, part) =>
    one?.S !== undefined && part?.S !== undefined
      ? one.S.includes(part.S)
      : [...(one?.SS ?? []).map((S) => ({ S })), ...(one?.L ?? [])].some((element) => isEqual(element, part)),
}

/** The DynamoDB expression functions that return an attribute value. */
export const FUNCTIONS: Readonly<Record<string, (one: Value, other: Value) => Value>> = {
  if_not_exists: (one, other) => one ?? other,
  list_append: (one, other) => ({ L: [...(one?.L ?? []), ...(other?.L ?? [])] }),
  size: (one) => (one === undefined ? undefined : { N: String(lengthOf(one)) }),
}

export const COMPARISONS: Readonly<Record<string, (one: Value, other: Value) => boolean>> = {
  BETWEEN: () => false,
  '=': isEqual,
  '<>': (one, other) => !isEqual(one, other),
  '>': (one, other) => orderOf(one, other) > 0,
  '<': (one, other) => orderOf(one, other) < 0,
  '>=': (one, other) => orderOf(one, other) >= 0,
  '<=': (one, other) => orderOf(one, other) <= 0,
}

export function isEqual(one: Value, other: Value): boolean {
  return one !== undefined && other !== undefined && valueText(one) === valueText(other)
}

/** Serializes an attribute value to a canonical string, so that equal values produce the same string. */
export function valueText(value: AttributeValue): string {
  if (value.N !== undefined) return `N${Number(value.N)}`
  if (value.S !== undefined) return `S${value.S}`
  const set = value.SS ?? value.NS?.map(Number)
  return set === undefined ? JSON.stringify(value) : JSON.stringify(set.toSorted())
}

/**
 * Compares two numbers or two strings, like a sort comparator. Returns NaN for missing values and for other or mixed
 * types, so that `<`, `>` and `BETWEEN` evaluate to false.
 */
export function orderOf(one: Value, other: Value): number {
  if (one?.N !== undefined && other?.N !== undefined) return Number(one.N) - Number(other.N)
  if (one?.S === undefined || other?.S === undefined) return Number.NaN
  return one.S < other.S ? -1 : one.S > other.S ? 1 : 0
}

function lengthOf({ S, B, SS, NS, L, M }: AttributeValue): number {
  return S === undefined ? (B ?? SS ?? NS ?? L ?? Object.keys(M ?? {})).length : Buffer.byteLength(S)
}

export function plus(one: AttributeValue, other: Value, sign: number): AttributeValue {
  if (one.N === undefined || other?.N === undefined) return fail('it adds a number to another type')
  return { N: String(Number(one.N) + sign * Number(other.N)) }
}

export function add(old: Value, given: Value): Value {
  if (given?.N !== undefined) return plus(old ?? { N: '0' }, given, 1)
  if (given?.SS === undefined || (old !== undefined && old.SS === undefined))
    return fail('ADD needs a number or a set of texts')
  return { SS: [...new Set([...(old?.SS ?? []), ...given.SS])] }
}

export function without(old: Value, given: Value): Value {
  const rest = old?.SS?.filter((text) => !given?.SS?.includes(text)) ?? []
  return rest.length === 0 ? undefined : { SS: rest }
}

export function fail(what: string): never {
  throw invalid(`This fake cannot parse the expression: ${what}`)
}
