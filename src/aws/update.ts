import type { AttributeValue, BatchStatementRequest } from '@aws-sdk/client-dynamodb'

type Members<Value> = Readonly<Record<string, Value>>

/** A change of one item, and its condition. The values are in DynamoDB's own form, unless `Value` says otherwise. */
export type Change<Value = AttributeValue> = {
  readonly set?: Members<Value>
  /** Set only where the item does not have them. */
  readonly defaults?: Members<Value>
  /** Numbers to add to numbers, and members to add to sets. */
  readonly add?: Members<Value>
  readonly remove?: readonly string[]
  /** These attributes must have these values. Undefined: the attribute must not exist. */
  readonly expect?: Members<Value | undefined>
  /** The attributes of `expect` that may also be missing. */
  readonly mayLack?: readonly string[]
  /** What `expect` cannot say, with attributes as `#name`. It is joined to `expect` with AND, without parentheses. */
  readonly condition?: string
  /** The values in `condition`, as `:name`. It can also use the new value of an attribute, under that attribute's name. */
  readonly values?: Members<Value>
}

type UpdateOf<Value> = {
  readonly TableName: string
  readonly Key: Members<Value>
  readonly UpdateExpression: string
  readonly ConditionExpression?: string
  readonly ExpressionAttributeNames: Members<string>
  readonly ExpressionAttributeValues?: Members<Value>
}

/** Such a name is its own placeholder. Others, as in the rows of other programs, get a number. */
const PLAIN_NAME = /^[A-Za-z]{1,16}$/

/** A change as `UpdateItem`, or as the `Update` of a transaction. Unless its condition forbids that, it creates the item. */
export function asUpdate<Value = AttributeValue>(
  tableName: string,
  key: Members<NoInfer<Value>>,
  change: Change<NoInfer<Value>> & ({ readonly expect: object } | { readonly condition: string }),
): UpdateOf<Value> & { readonly ConditionExpression: string }
export function asUpdate<Value = AttributeValue>(
  tableName: string,
  key: Members<NoInfer<Value>>,
  change: Change<NoInfer<Value>>,
): UpdateOf<Value>
export function asUpdate<Value>(tableName: string, key: Members<Value>, change: Change<Value>): UpdateOf<Value> {
  const { set = {}, defaults = {}, add = {}, remove = [], condition } = change
  const names: Record<string, string> = {}
  const values: Record<string, Value> = { ...change.values }
  // Every attribute has an alias, because many names are reserved words.
  const alias = (name: string): string => {
    const text = `#${PLAIN_NAME.test(name) ? name : `a${Object.keys(names).length}`}`
    names[text] = name
    return text
  }
  const bind = (name: string, value: Value, prefix = ':'): readonly [path: string, placeholder: string] => {
    const path = alias(name)
    values[prefix + path.slice(1)] = value
    return [path, prefix + path.slice(1)]
  }
  const bindAll = (members: Members<Value>) => Object.entries(members).map(([name, value]) => bind(name, value))
  const clauses = Object.entries({
    SET: [
      ...bindAll(set).map(([path, value]) => `${path} = ${value}`),
      ...bindAll(defaults).map(([path, value]) => `${path} = if_not_exists(${path}, ${value})`),
    ],
    REMOVE: remove.map(alias),
    ADD: bindAll(add).map((pair) => pair.join(' ')),
  }).flatMap(([verb, parts]) => (parts.length === 0 ? [] : `${verb} ${parts.join(', ')}`))
  for (const path of condition?.match(/#\w+/g) ?? []) names[path] = path.slice(1)
  const tests = conditionsOf(change, alias, (name, value) => bind(name, value, ':old_').join(' = '))
  if (condition !== undefined) tests.unshift(condition)
  return {
    TableName: tableName,
    Key: key,
    UpdateExpression: clauses.join(' '),
    ExpressionAttributeNames: names,
    ...(tests.length > 0 && { ConditionExpression: tests.join(' AND ') }),
    ...(Object.keys(values).length > 0 && { ExpressionAttributeValues: values }),
  }
}

/**
 * A change as a PartiQL statement, in the forms that DynamoDB is known to accept: with a REMOVE, each assignment has its
 * own SET, and NULL is a literal. It never creates an item. Table and attributes are part of the text, so their names
 * must have been checked. Changes of the same kind have the same text, so that DynamoDB can reuse its plan.
 */
export function asStatement(
  tableName: string,
  key: Members<AttributeValue>,
  { set = {}, remove = [], expect, mayLack = [] }: Pick<Change, 'set' | 'remove' | 'expect' | 'mayLack'>,
): BatchStatementRequest {
  const Parameters: AttributeValue[] = []
  const equation = (name: string, value: AttributeValue): string => {
    if (!value.NULL) Parameters.push(value)
    return `"${name}" = ${value.NULL ? 'NULL' : '?'}`
  }
  const assignments = Object.entries(set).map(([name, value]) => equation(name, value))
  const removals = remove.map((name) => ` REMOVE "${name}"`).join('')
  const tests = conditionsOf({ expect: { ...key, ...expect }, mayLack }, (name) => `"${name}"`, equation)
  const clauses = `SET ${assignments.join(removals === '' ? ', ' : ' SET ')}${removals}`
  return { Statement: `UPDATE "${tableName}" ${clauses} WHERE ${tests.join(' AND ')}`, Parameters }
}

function conditionsOf<Value>(
  { expect = {}, mayLack = [] }: Change<Value>,
  path: (name: string) => string,
  equation: (name: string, value: Value) => string,
): string[] {
  const missing = (name: string): string => `attribute_not_exists(${path(name)})`
  return Object.entries(expect).map(([name, value]) => {
    if (value === undefined) return missing(name)
    return mayLack.includes(name) ? `(${missing(name)} OR ${equation(name, value)})` : equation(name, value)
  })
}

/** With this, the answer to a failed condition has the stored item. */
export const RETURN_STORED = { ReturnValuesOnConditionCheckFailure: 'ALL_OLD' } as const
