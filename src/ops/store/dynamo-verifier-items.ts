import { gunzipSync } from 'node:zlib'
import { batchRead } from '../../aws/batch-read.ts'
import { queryFirstPage } from '../../aws/first-page.ts'
import { regionOf } from '../../aws/region.ts'
import { OutboxError } from '../../base/errors.ts'
import { VERIFIER_PK } from '../../table/definition.ts'
import { itemKey } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'

/*
 * Reads the state of the verifier from the outbox table. The code in `ops/verify` writes these items and defines their
 * types.
 */

export const VERIFIER_FORMAT = '1'
/**
 * The verifier stores lost events in a state item, and in overflow items if there are too many. This is the sort key
 * prefix of the overflow items. State items use the Region name as their sort key, and `~` sorts after every Region
 * name, so a query can exclude the overflow items.
 */
export const PAGE_PREFIX = '~'

/**
 * Reads the state of the verifier for the client's Region, with one query. Returns undefined if no verifier has run
 * there. Throws `INVALID_USE` if a newer release wrote the state in an unknown format. That keeps the caller from
 * overwriting the recorded lost events. AWS SDK errors are passed through.
 */
export async function readVerifierItem<State>({
  dynamo,
  outboxTable,
}: CheckedSystem): Promise<{ readonly state: State; readonly revision: number } | undefined> {
  if (outboxTable === undefined) return undefined

  const query = {
    TableName: outboxTable,
    ConsistentRead: true,
    KeyConditionExpression: 'pk = :pk AND sk < :pages',
    ExpressionAttributeValues: { ':pk': { S: VERIFIER_PK }, ':pages': { S: PAGE_PREFIX } },
  }
  let page = await queryFirstPage(dynamo, query)
  while (page.Items?.length) {
    const region = await regionOf(dynamo)
    const { state, revision, v } = page.Items.find(({ sk }) => sk?.S === region) ?? {}
    if (state?.B !== undefined && v?.N === VERIFIER_FORMAT)
      return { state: JSON.parse(gunzipSync(state.B).toString()), revision: Number(revision?.N) }
    if (revision !== undefined)
      throw new OutboxError('INVALID_USE', 'A newer version has stored the result of `verify`. Update dynamodb-outbox.')

    if (page.LastEvaluatedKey === undefined) break
    page = await queryFirstPage(dynamo, { ...query, ExclusiveStartKey: page.LastEvaluatedKey })
  }
  return undefined
}

/**
 * Reads the lost events that did not fit into the verifier's state item, from the overflow items with these sort keys.
 * Returns undefined if any of those items is missing.
 */
export async function readLossPages<Loss>(system: CheckedSystem, keys: readonly string[]): Promise<Loss[] | undefined> {
  const { dynamo: client, outboxTable: tableName = '', clock } = system
  const losses: Loss[] = []
  for (const sk of keys) {
    const [item] = await batchRead({ client, tableName, clock }, [itemKey({ pk: VERIFIER_PK, sk })], {
      ConsistentRead: true,
    })
    if (item?.['losses']?.B === undefined) return undefined
    losses.push(...JSON.parse(gunzipSync(item['losses'].B).toString()))
  }
  return losses
}

/** The record of a lost event rounds its row's TTL down by up to this long. */
export const TTL_ROUNDING_MS = 3_600_000

/** A lost event, as recorded by the verifier. The record remains after the event's outbox row has expired. */
export type StoredLoss = {
  readonly id: string
  readonly ledgerTable: string
  readonly handlers: readonly string[]
  readonly source?: string
  readonly type?: string
  /** When the relay sent the event, in epoch milliseconds. */
  readonly sentAt?: number
  /** When its outbox row expires, rounded down to the hour, in epoch milliseconds. */
  readonly expires?: number
}

/** Finds the verifier's records of a lost event: one for each consumer that lost it. */
export async function findStoredLosses(system: CheckedSystem, id: string): Promise<readonly StoredLoss[]> {
  type State = { readonly losses: { readonly listed: readonly StoredLoss[]; readonly pages?: readonly string[] } }
  const { listed = [], pages = [] } = (await readVerifierItem<State>(system))?.state.losses ?? {}
  return [...listed, ...((await readLossPages<StoredLoss>(system, pages)) ?? [])].filter((loss) => loss.id === id)
}
