import { GetItemCommand, paginateScan } from '@aws-sdk/client-dynamodb'
import {
  type HeldGroup,
  HOW_TO_RELEASE,
  holdsAmong,
  holdText,
  summarizeHold,
  summarizeWorkerHold,
} from '../../base/held-group.ts'
import { placeInHold } from '../../ledger/format/state.ts'
import { listOpen, type OpenEntry } from '../../ledger/operations/list-open.ts'
import { OUTBOX_TABLE } from '../../table/definition.ts'
import { isHolding, keyOf, type RowImage, textOf } from '../../table/read-row.ts'
import { itemKey, type RowKey, type RowState, rowNames, rowState } from '../../table/row.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import type { QueueRegistry } from '../sqs/local-queue.ts'

const NAMED_GROUPS = 5

/**
 * Describes the groups with parked events. Those are in no queue, so `aws.idle()` does not wait for them. `ofConsumers`
 * is false if only workers can hold a group.
 */
export async function describeHeldGroups(
  connection: LocalAwsConnection,
  { ofConsumers = true } = {},
): Promise<readonly string[]> {
  const all = [...(ofConsumers ? await heldInConsumers(connection) : []), ...(await heldInWorkers(connection))]
  const holds = all.filter(({ parked }) => parked > 0)
  if (holds.length === 0) return []

  const more = holds.length > NAMED_GROUPS ? [`${holds.length - NAMED_GROUPS} more groups are held`] : []
  return [...holds.slice(0, NAMED_GROUPS).map(holdText), ...more, HOW_TO_RELEASE]
}

async function heldInConsumers({ dynamo, ledgerTable, clock }: LocalAwsConnection): Promise<readonly HeldGroup[]> {
  const unfinished: OpenEntry[] = []
  for await (const entry of listOpen({ client: dynamo, tableName: ledgerTable, clock }, { list: 'dead' }))
    if (entry.state !== 'handled') unfinished.push(entry)

  const members = unfinished.map(({ id, name, state, since, event, row }) => ({
    item: { ...event, id, handler: name, state, since },
    ...placeInHold(row),
  }))
  return holdsAmong(members).map(summarizeHold)
}

async function heldInWorkers({ dynamo, outboxTable: TableName }: LocalAwsConnection): Promise<readonly HeldGroup[]> {
  const indexed: RowImage[] = []
  const scan = { TableName, IndexName: OUTBOX_TABLE.index?.name }
  for await (const { Items = [] } of paginateScan({ client: dynamo }, scan)) indexed.push(...Items)
  const keysOf = (state: RowState): readonly RowKey[] =>
    indexed.filter(({ shard }) => rowState(textOf(shard)) === state).flatMap((row) => keyOf(row) ?? [])
  const unfinished = Map.groupBy(keysOf('worker'), ({ pk }) => pk)

  const holds: HeldGroup[] = []
  for (const dead of keysOf('dead')) {
    const parked = unfinished.get(dead.pk)?.filter(({ sk }) => sk > dead.sk).length ?? 0
    if (parked === 0) continue

    const { Item = {} } = await dynamo.send(new GetItemCommand({ TableName, Key: itemKey(dead) }))
    const row = { ...rowNames(dead), id: textOf(Item['id']) ?? '', failure: textOf(Item['failure']) ?? '' }
    if (isHolding(Item)) holds.push(summarizeWorkerHold(row, parked, handlerInFailure(row.failure)))
  }
  return holds
}

/** Creates a function that prints the held groups, unless they are the same as last time. It never rejects. */
export function createHeldGroupWatch(connection: LocalAwsConnection, queues: QueueRegistry): () => Promise<void> {
  let printed = ''
  return async () => {
    // A consumer's dead letter has a copy in a DLQ, so most tests need not read the ledger.
    const isEmpty = queues.all().every((queue) => Object.values(queue.depth()).every((messages) => messages === 0))
    const text = (await describeHeldGroups(connection, { ofConsumers: !isEmpty }).catch(() => [])).join('.\n')
    if (text !== '' && text !== printed) console.warn(`${text}.`)
    printed = text
  }
}
