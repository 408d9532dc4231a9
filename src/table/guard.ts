import type { AttributeValue, BatchStatementRequest, UpdateItemCommandInput } from '@aws-sdk/client-dynamodb'
import { updateClauses } from '../aws/execute-statements.ts'
import { itemKey, type RowKey } from './row.ts'

/**
 * A row as it was read. A change succeeds only if the row is still the same event, in the same state and round. The key
 * alone does not prove that: on a global table, the row of another Region can replace it.
 */
export type ExpectedRow = RowKey & {
  /** Undefined: the row has none, because it is relayed or canceled. */
  readonly shard?: string | undefined
  /** The attribute `id`. Null: the row has none. Undefined: it is not text, and is not compared. */
  readonly storedId?: string | null | undefined
  /** Tells rows apart that have no id. Undefined: it is not compared. */
  readonly region?: string | undefined
  /** Undefined: it is not a number, and is not compared. */
  readonly redrives?: number | undefined
  /** Whether the row has the attribute `redrives`. If not, it counts as 0. Undefined: not known. */
  readonly redrivesStored?: boolean | undefined
  /** True: the event must not be forgotten, because the change stores a text about its data. */
  readonly hasData?: boolean
}

/** Leaves out the body, which may be large. */
export function expectedOf({ pk, sk, shard, storedId, region, redrives, redrivesStored }: ExpectedRow): ExpectedRow {
  return { pk, sk, shard, storedId, region, redrives, redrivesStored }
}

type Attributes = Readonly<Record<string, AttributeValue>>

export type Change = {
  readonly set?: Attributes
  /** Set only where the row does not have them. */
  readonly defaults?: Attributes
  /** Members to add to sets. */
  readonly add?: Attributes
  readonly remove?: readonly string[]
}

/** An attribute, and the values that it may have. Null: it may be missing. */
type Requirement = readonly [name: string, allowed: readonly (AttributeValue | null)[]]

function requirements({
  shard,
  storedId,
  region,
  redrives,
  redrivesStored,
  hasData,
}: ExpectedRow): readonly Requirement[] {
  const required: Requirement[] = [['shard', [shard === undefined ? null : { S: shard }]]]
  if (storedId !== undefined) required.push(['id', [storedId === null ? null : { S: storedId }]])
  if (!storedId && region !== undefined) required.push(['region', [{ S: region }]])
  if (hasData) required.push(['forgotten', [null]])
  if (redrives === undefined) return required
  const round = { N: String(redrives) }
  if (redrives !== 0 || redrivesStored) return [...required, ['redrives', [round]]]
  return [...required, ['redrives', redrivesStored === false ? [null] : [null, round]]]
}

function anyOf(tests: readonly string[]): string {
  return tests.length > 1 ? `(${tests.join(' OR ')})` : tests.join('')
}

/** A guarded change as `UpdateItem`. It never creates a row. */
export function guardedUpdate(tableName: string, row: ExpectedRow, change: Change): UpdateItemCommandInput {
  const { set = {}, defaults = {}, add = {}, remove = [] } = change
  const values = new Map(Object.entries({ ...set, ...defaults, ...add }).map(([name, value]) => [`:${name}`, value]))
  const clauses = {
    SET: [
      ...Object.keys(set).map((name) => `#${name} = :${name}`),
      ...Object.keys(defaults).map((name) => `#${name} = if_not_exists(#${name}, :${name})`),
    ],
    REMOVE: remove.map((name) => `#${name}`),
    ADD: Object.keys(add).map((name) => `#${name} :${name}`),
  }
  const test = (name: string, value: AttributeValue | null): string => {
    if (value === null) return `attribute_not_exists(#${name})`
    values.set(`:old_${name}`, value)
    return `#${name} = :old_${name}`
  }
  const tests = requirements(row).map(([name, allowed]) => anyOf(allowed.map((value) => test(name, value))))
  const condition = ['attribute_exists(#pk)', ...tests].join(' AND ')
  const update = Object.entries(clauses)
    .flatMap(([verb, parts]) => (parts.length === 0 ? [] : `${verb} ${parts.join(', ')}`))
    .join(' ')
  // Every attribute has an alias, because many names are reserved words.
  const aliases = `${update} ${condition}`.match(/#\w+/g) ?? []
  return {
    TableName: tableName,
    Key: itemKey(row),
    UpdateExpression: update,
    ConditionExpression: condition,
    ExpressionAttributeNames: Object.fromEntries(aliases.map((alias) => [alias, alias.slice(1)])),
    ExpressionAttributeValues: Object.fromEntries(values),
  }
}

/** A guarded change as a PartiQL statement. One `BatchExecuteStatement` takes 25 of them. */
export function guardedStatement(
  tableName: string,
  row: ExpectedRow,
  { set, remove = [] }: Pick<Change, 'remove'> & { readonly set: Attributes },
): BatchStatementRequest {
  const Parameters = [...Object.values(set), { S: row.pk }, { S: row.sk }]
  const test = (name: string, value: AttributeValue | null): string => {
    if (value === null) return `attribute_not_exists("${name}")`
    Parameters.push(value)
    return `"${name}" = ?`
  }
  const tests = requirements(row).map(([name, allowed]) => anyOf(allowed.map((value) => test(name, value))))
  const assigned = Object.keys(set).map((name) => `"${name}" = ?`)
  return {
    Statement: `UPDATE "${tableName}" ${updateClauses(assigned, remove)} WHERE "pk" = ? AND "sk" = ? AND ${tests.join(' AND ')}`,
    Parameters,
  }
}
