import { QueryCommand, type QueryCommandInput } from '@aws-sdk/client-dynamodb'
import { queryFirstPage } from '../../aws/first-page.ts'
import { formatSequence } from '../../event/event.ts'
import { guardedUpdate } from '../../table/guard.ts'
import { groupQuery } from '../../table/queries.ts'
import { keyOf, textOf } from '../../table/read-row.ts'
import { type RowKey, rowState } from '../../table/row.ts'
import { toSchedule } from '../../table/transitions.ts'
import type { CheckedSystem } from '../system.ts'
import { sendUpdate } from './dynamo-update.ts'

/* The rows behind a worker's dead letter that holds its group. See "Held groups" in docs/internals/workers.md. */

/** Counts the rows that wait behind a holding row. Returns undefined if the group has gone on, so that it is not held. */
export async function countHeldRows(system: CheckedSystem, dead: RowKey): Promise<number | undefined> {
  const next = await readNextRow(system, dead)
  if (next === undefined) return 0
  if (rowState(next.shard) !== 'worker') return undefined

  const { Limit: _, ...query } = { ...rowsAfter(system, dead), Select: 'COUNT' as const }
  let count = 0
  let from: QueryCommandInput['ExclusiveStartKey']
  do {
    const page = await system.dynamo.send(new QueryCommand({ ...query, ExclusiveStartKey: from }))
    count += page.Count ?? 0
    from = page.LastEvaluatedKey
  } while (from !== undefined)
  return count
}

/**
 * Makes the row behind a holding row due, after that one was redriven, discarded or forgotten. Never rejects, because
 * a worker looks at a held group every five minutes anyway.
 */
export async function wakeHeldRows(system: CheckedSystem, dead: RowKey): Promise<void> {
  const { dynamo, outboxTable = '', clock } = system
  const wake = async (): Promise<void> => {
    const next = await readNextRow(system, dead)
    if (next !== undefined && rowState(next.shard) === 'worker')
      await sendUpdate(dynamo, guardedUpdate(outboxTable, next, toSchedule(clock.now())))
  }
  await wake().catch(() => {})
}

async function readNextRow(
  system: CheckedSystem,
  row: RowKey,
): Promise<(RowKey & { readonly shard: string | undefined }) | undefined> {
  const { Items: [image] = [] } = await queryFirstPage(system.dynamo, rowsAfter(system, row))
  const key = keyOf(image)
  return key && { ...key, shard: textOf(image?.['shard']) }
}

function rowsAfter({ outboxTable = '' }: CheckedSystem, { pk, sk }: RowKey): QueryCommandInput {
  return groupQuery(outboxTable, { pk, from: formatSequence(Number(sk) + 1), limit: 1 })
}
