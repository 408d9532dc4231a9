import { gunzipSync, gzipSync } from 'node:zlib'
import { QueryCommand } from '@aws-sdk/client-dynamodb'
import { OutboxError } from '../../base/errors.ts'
import { VERIFIER_PK } from '../../table/definition.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { numberValue, updateItem } from '../store/dynamo-update.ts'
import type { CheckedSystem } from '../system.ts'
import type { Findings } from './findings.ts'
import type { KeptLosses } from './kept-losses.ts'
import type { Pass } from './pass.ts'

/** What the verifier of one Region knows. Times are in ms since 1970. */
export type VerifierState = {
  /** When it first ran. */
  readonly since: number
  /** They stay until they are handled or accepted. */
  readonly losses: KeptLosses
  /** Its last whole pass. */
  readonly last?: Pick<Findings, 'checked' | 'waiting' | 'unknown'> & {
    readonly began: number
    readonly ended: number
    readonly unchecked: readonly string[]
    /** The names of the consumers that it knew. */
    readonly consumers: readonly string[]
    /** What it could see of them. Absent after an operator has accepted losses. */
    readonly sight?: string | undefined
  }
  /** The pass in progress, and the new losses that it has found. */
  readonly running?: { readonly pass: Pass; readonly found: KeptLosses } | undefined
  /** Who has last accepted losses. For one without an id or a ledger, this is the only note. */
  readonly accepted?: Omit<HistoryEntry, 'action'>
}

export type StoredState = { readonly state: VerifierState; readonly revision: number }

const FORMAT = '1'

/**
 * One query. Undefined if no verifier has run in the client's Region. Throws `INVALID_USE` for a state in another
 * format, so that no one overwrites its losses, and errors of the AWS SDK unchanged.
 */
export async function readVerifierState({ dynamo, outboxTable }: CheckedSystem): Promise<StoredState | undefined> {
  if (outboxTable === undefined) return undefined
  const query = {
    TableName: outboxTable,
    ConsistentRead: true,
    KeyConditionExpression: 'pk = :pk',
    ExpressionAttributeValues: { ':pk': { S: VERIFIER_PK } },
  }
  let page = await dynamo.send(new QueryCommand(query))
  while (page.Items?.length) {
    const region = await dynamo.config.region()
    const { state, revision, v } = page.Items.find(({ sk }) => sk?.S === region) ?? {}
    if (state?.B !== undefined && v?.N === FORMAT)
      return { state: JSON.parse(gunzipSync(state.B).toString()), revision: Number(revision?.N) }
    if (revision !== undefined)
      throw new OutboxError('INVALID_USE', 'A newer version has stored the result of `verify`. Update dynamodb-outbox.')
    if (page.LastEvaluatedKey === undefined) break
    page = await dynamo.send(new QueryCommand({ ...query, ExclusiveStartKey: page.LastEvaluatedKey }))
  }
  return undefined
}

/** Replaces the state that was read as `revision`, or 0 for none. Undefined if another process has written since. */
export async function writeVerifierState(
  { dynamo, outboxTable }: CheckedSystem,
  revision: number,
  state: VerifierState,
): Promise<StoredState | undefined> {
  const other = await updateItem(dynamo, {
    tableName: outboxTable,
    key: { pk: VERIFIER_PK, sk: await dynamo.config.region() },
    set: { v: { N: FORMAT }, revision: numberValue(revision + 1), state: { B: gzipSync(JSON.stringify(state)) } },
    ...(revision === 0
      ? { condition: 'attribute_not_exists(#revision)' }
      : { condition: '#revision = :read', values: { ':read': numberValue(revision) } }),
  })
  return other === undefined ? { state, revision: revision + 1 } : undefined
}
