import type { AttributeValue, BatchStatementRequest, Update } from '@aws-sdk/client-dynamodb'
import { asStatement, asUpdate, type UpdateSpec } from '../aws/update.ts'
import { itemKey, type RowKey } from './row.ts'

/**
 * The attributes of a row as it was last read, for optimistic locking. An update succeeds only if the row still has the
 * same event id, state and redrive count. The primary key alone is not enough, because on a global table a row from
 * another Region can overwrite this row.
 */
export type ExpectedRow = RowKey & {
  /**
   * The expected `shard`, which encodes the row's state. Undefined means that the attribute must be absent, as on a
   * relayed or canceled row.
   */
  readonly shard?: string | undefined
  /**
   * The event `id` that the row must still have. `null` requires that it has no `id`. `undefined` omits the check, for
   * a malformed row whose `id` is not a string.
   */
  readonly storedId?: string | null | undefined
  /**
   * The Region that the row must still have. Normally a changed `id` reveals that replication from another Region has
   * overwritten the row. So the Region is checked only for a row without an `id`. Undefined omits the check.
   */
  readonly region?: string | undefined
  /**
   * The redrive count that the row must still have. Undefined omits the check, for a malformed row whose `redrives` is
   * not a number.
   */
  readonly redrives?: number | undefined
  /**
   * How a redrive count of 0 is stored on the row. True: as `redrives = 0`. False: the attribute is absent. Undefined:
   * unknown, so the condition accepts both.
   */
  readonly redrivesStored?: boolean | undefined
  /**
   * If true, the update fails if the `forget` command has erased the event's data. Set it when the update stores a
   * failure reason. A reason can quote the event's data, so storing it after `forget` would bring erased data back.
   */
  readonly hasData?: boolean
}

/** Copies only the fields that the optimistic lock needs, and omits the potentially large body. */
export function expectedOf({ pk, sk, shard, storedId, region, redrives, redrivesStored }: ExpectedRow): ExpectedRow {
  return { pk, sk, shard, storedId, region, redrives, redrivesStored }
}

/** The condition that the row is still as it was read. */
function unchanged(row: ExpectedRow): Pick<UpdateSpec, 'expect' | 'mayLack'> {
  const { shard, storedId, region, redrives, redrivesStored, hasData } = row
  const expect: Record<string, AttributeValue | undefined> = { shard: shard === undefined ? undefined : { S: shard } }
  if (storedId !== undefined) expect['id'] = storedId === null ? undefined : { S: storedId }
  if (!storedId && region !== undefined) expect['region'] = { S: region }
  if (hasData) expect['forgotten'] = undefined
  if (redrives !== undefined)
    expect['redrives'] = redrives === 0 && redrivesStored === false ? undefined : { N: String(redrives) }
  return { expect, mayLack: redrives === 0 && redrivesStored === undefined ? ['redrives'] : [] }
}

/**
 * Builds an `UpdateItem` input that succeeds only if the row is unchanged since it was read. It never creates a row.
 */
export function guardedUpdate(tableName: string, row: ExpectedRow, change: UpdateSpec): Update {
  const guard = unchanged(row)
  const expect = { ...guard.expect, ...change.expect }
  return asUpdate(tableName, itemKey(row), { ...change, ...guard, expect, condition: 'attribute_exists(#pk)' })
}

/**
 * Builds a PartiQL update that succeeds only if the row is unchanged since it was read. Up to 25 of these fit in one
 * `BatchExecuteStatement`.
 */
export function guardedStatement(
  tableName: string,
  row: ExpectedRow,
  change: Pick<UpdateSpec, 'set' | 'remove'>,
): BatchStatementRequest {
  return asStatement(tableName, itemKey(row), { ...change, ...unchanged(row) })
}
