import type { AttributeValue, BatchStatementRequest } from '@aws-sdk/client-dynamodb'

type Members<Value> = Readonly<Record<string, Value>>

/**
 * Describes a conditional update of one item. The values are AttributeValues, unless the type parameter `Value` is set.
 */
export type UpdateSpec<Value = AttributeValue> = {
  readonly set?: Members<Value>
  /** Attributes to set only if the item does not have them yet (`if_not_exists`). */
  readonly defaults?: Members<Value>
  /** The ADD clause: increments for number attributes, and new elements for set attributes. */
  readonly add?: Members<Value>
  readonly remove?: readonly string[]
  /**
   * The update's condition: these attributes must have these values. A value of undefined means that the attribute must
   * not exist.
   */
  readonly expect?: Members<Value | undefined>
  /**
   * Attributes in `expect` that may also be absent. Their condition becomes `attribute_not_exists(a) OR a = :value`.
   */
  readonly mayLack?: readonly string[]
  /**
   * A raw condition expression, for checks that `expect` cannot express. Write attributes as `#name`. It is joined to
   * the conditions from `expect` with AND, and no parentheses are added.
   */
  readonly condition?: string
  /**
   * The values of the `:name` placeholders in `condition`. The condition can also refer to the value that the update
   * assigns to an attribute, as `:<attribute name>`.
   */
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

/**
 * Attribute names that match this pattern get the placeholder `#<name>`. Other names, which can occur in rows written
 * by other programs, get a numbered placeholder.
 */
const PLAIN_NAME = /^[A-Za-z]{1,16}$/

/**
 * Builds the input of `UpdateItem`, or of a transaction's `Update` action, from an `UpdateSpec`. The update creates a
 * missing item, unless its condition prevents that.
 */
export function asUpdate<Value = AttributeValue>(
  tableName: string,
  key: Members<NoInfer<Value>>,
  change: UpdateSpec<NoInfer<Value>> & ({ readonly expect: object } | { readonly condition: string }),
): UpdateOf<Value> & { readonly ConditionExpression: string }
export function asUpdate<Value = AttributeValue>(
  tableName: string,
  key: Members<NoInfer<Value>>,
  change: UpdateSpec<NoInfer<Value>>,
): UpdateOf<Value>
export function asUpdate<Value>(tableName: string, key: Members<Value>, change: UpdateSpec<Value>): UpdateOf<Value> {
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
 * Builds a PartiQL UPDATE statement from an `UpdateSpec`. The statement never creates an item.
 *
 * It uses only syntax that DynamoDB is known to accept: NULL is a literal, and if there is a REMOVE clause, each
 * assignment gets its own SET clause. Changes of the same shape produce the same statement text, so that DynamoDB can
 * reuse its plan.
 *
 * The table name and attribute names are not escaped, so the caller must have validated them.
 */
export function asStatement(
  tableName: string,
  key: Members<AttributeValue>,
  { set = {}, remove = [], expect, mayLack = [] }: Pick<UpdateSpec, 'set' | 'remove' | 'expect' | 'mayLack'>,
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
  { expect = {}, mayLack = [] }: UpdateSpec<Value>,
  path: (name: string) => string,
  equation: (name: string, value: Value) => string,
): string[] {
  const missing = (name: string): string => `attribute_not_exists(${path(name)})`
  return Object.entries(expect).map(([name, value]) => {
    if (value === undefined) return missing(name)
    return mayLack.includes(name) ? `(${missing(name)} OR ${equation(name, value)})` : equation(name, value)
  })
}

/** Makes DynamoDB include the stored item in the error when a write's condition fails. */
export const RETURN_STORED = { ReturnValuesOnConditionCheckFailure: 'ALL_OLD' } as const
