import type { AttributeValue, BatchStatementRequest, Update } from '@aws-sdk/client-dynamodb'
import { asStatement, asUpdate, type Change } from '../aws/update.ts'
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

/** The condition that the row is still as it was read. */
function unchanged(row: ExpectedRow): Pick<Change, 'expect' | 'mayLack'> {
  const { shard, storedId, region, redrives, redrivesStored, hasData } = row
  const expect: Record<string, AttributeValue | undefined> = { shard: shard === undefined ? undefined : { S: shard } }
  if (storedId !== undefined) expect['id'] = storedId === null ? undefined : { S: storedId }
  if (!storedId && region !== undefined) expect['region'] = { S: region }
  if (hasData) expect['forgotten'] = undefined
  if (redrives !== undefined)
    expect['redrives'] = redrives === 0 && redrivesStored === false ? undefined : { N: String(redrives) }
  return { expect, mayLack: redrives === 0 && redrivesStored === undefined ? ['redrives'] : [] }
}

/** A guarded change as `UpdateItem`. It never creates a row. */
export function guardedUpdate(tableName: string, row: ExpectedRow, change: Change): Update {
  const guard = unchanged(row)
  const expect = { ...guard.expect, ...change.expect }
  return asUpdate(tableName, itemKey(row), { ...change, ...guard, expect, condition: 'attribute_exists(#pk)' })
}

/** A guarded change as a PartiQL statement. One `BatchExecuteStatement` takes 25 of them. */
export function guardedStatement(
  tableName: string,
  row: ExpectedRow,
  change: Pick<Change, 'set' | 'remove'>,
): BatchStatementRequest {
  return asStatement(tableName, itemKey(row), { ...change, ...unchanged(row) })
}
