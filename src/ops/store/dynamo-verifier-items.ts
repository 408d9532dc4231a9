import { gunzipSync } from 'node:zlib'
import { QueryCommand } from '@aws-sdk/client-dynamodb'
import { batchRead } from '../../aws/batch-read.ts'
import { OutboxError } from '../../base/errors.ts'
import { VERIFIER_PK } from '../../table/definition.ts'
import { itemKey } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'

/* Reads the items of the verifier in the outbox table. `ops/verify` writes them, and has their types. */

export const VERIFIER_FORMAT = '1'
/** The keys of the pages with further losses begin with this. It sorts behind the name of each Region. */
export const PAGE_PREFIX = '~'

/**
 * One query. Undefined if no verifier has run in the client's Region. Throws `INVALID_USE` for a state in another
 * format, so that no one overwrites its losses, and errors of the AWS SDK unchanged.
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
  let page = await dynamo.send(new QueryCommand(query))
  while (page.Items?.length) {
    const region = await dynamo.config.region()
    const { state, revision, v } = page.Items.find(({ sk }) => sk?.S === region) ?? {}
    if (state?.B !== undefined && v?.N === VERIFIER_FORMAT)
      return { state: JSON.parse(gunzipSync(state.B).toString()), revision: Number(revision?.N) }
    if (revision !== undefined)
      throw new OutboxError('INVALID_USE', 'A newer version has stored the result of `verify`. Update dynamodb-outbox.')
    if (page.LastEvaluatedKey === undefined) break
    page = await dynamo.send(new QueryCommand({ ...query, ExclusiveStartKey: page.LastEvaluatedKey }))
  }
  return undefined
}

/** The losses in these pages. Undefined if one is missing. */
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

/** What is left of a lost event once its outbox row has expired. */
export type StoredLoss = {
  readonly id: string
  readonly ledgerTable: string
  readonly handlers: readonly string[]
  readonly source?: string
  readonly type?: string
  /** In ms since 1970. */
  readonly sentAt?: number
}

/** The losses of one event that the verifier has stored, one for each consumer. */
export async function findStoredLosses(system: CheckedSystem, id: string): Promise<readonly StoredLoss[]> {
  type State = { readonly losses: { readonly listed: readonly StoredLoss[]; readonly pages?: readonly string[] } }
  const { listed = [], pages = [] } = (await readVerifierItem<State>(system))?.state.losses ?? {}
  return [...listed, ...((await readLossPages<StoredLoss>(system, pages)) ?? [])].filter((loss) => loss.id === id)
}
