import { GetItemCommand, paginateScan } from '@aws-sdk/client-dynamodb'
import { HANDLER_NAME_PATTERN } from '../../base/handler-names.ts'
import { HANDLER_SEPARATOR } from '../../base/stored-texts.ts'
import { placeInHold } from '../../ledger/format/state.ts'
import { listOpen, type OpenEntry } from '../../ledger/operations/list-open.ts'
import { OUTBOX_TABLE } from '../../table/definition.ts'
import { isHolding, keyOf, type RowImage, textOf } from '../../table/read-row.ts'
import { itemKey, type RowKey, type RowState, rowNames, rowState } from '../../table/row.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import type { QueueRegistry } from '../sqs/local-queue.ts'

const NAMED_GROUPS = 5
const HOW_TO_RELEASE =
  "To release a held group, redrive or discard its dead letter with dynamodb-outbox/ops. If that handler only notifies, give it `onDeadLetter: 'continue'`"

type Hold = {
  /** The event that the others wait for, and the handler that has not finished it. */
  readonly id: string
  readonly handler: string
  readonly names: { readonly source?: string; readonly group?: string } | undefined
  /** How many events wait, and for which handlers. */
  readonly parked: number
  readonly waiting: readonly string[]
}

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
  return [...holds.slice(0, NAMED_GROUPS).map(describeHold), ...more, HOW_TO_RELEASE]
}

function describeHold({ id, handler, names, parked, waiting }: Hold): string {
  const group = names?.group === undefined ? 'a group' : `group ${JSON.stringify(names.group)} of ${names.source}`
  const events = parked === 1 ? '1 parked event' : `${parked} parked events`
  return `${handler} holds ${group}: ${events} behind ${id}, for ${new Intl.ListFormat('en').format(waiting)}`
}

async function heldInConsumers({ dynamo, ledgerTable, clock }: LocalAwsConnection): Promise<readonly Hold[]> {
  const held: OpenEntry[] = []
  for await (const entry of listOpen({ client: dynamo, tableName: ledgerTable, clock }, { list: 'dead' }))
    if (entry.row?.hold !== undefined && entry.state !== 'done') held.push(entry)
  const positionOf = ({ row }: OpenEntry): number => placeInHold(row)?.position ?? 0

  return Array.from(Map.groupBy(held, ({ row }) => row?.hold).values(), (members) => {
    const head = members.reduce((first, other) => (positionOf(other) < positionOf(first) ? other : first))
    const parked = members.filter(({ state }) => state === 'parked')
    return {
      id: head.id,
      handler: head.name,
      names: head.event,
      parked: new Set(parked.map(({ id }) => id)).size,
      waiting: [...new Set(parked.map(({ name }) => name))].sort(),
    }
  })
}

async function heldInWorkers({ dynamo, outboxTable: TableName }: LocalAwsConnection): Promise<readonly Hold[]> {
  const indexed: RowImage[] = []
  const scan = { TableName, IndexName: OUTBOX_TABLE.index?.name }
  for await (const { Items = [] } of paginateScan({ client: dynamo }, scan)) indexed.push(...Items)
  const keysOf = (state: RowState): readonly RowKey[] =>
    indexed.filter(({ shard }) => rowState(textOf(shard)) === state).flatMap((row) => keyOf(row) ?? [])
  const unfinished = Map.groupBy(keysOf('worker'), ({ pk }) => pk)

  const holds: Hold[] = []
  for (const dead of keysOf('dead')) {
    const parked = unfinished.get(dead.pk)?.filter(({ sk }) => sk > dead.sk).length ?? 0
    if (parked === 0) continue

    const { Item = {} } = await dynamo.send(new GetItemCommand({ TableName, Key: itemKey(dead) }))
    const [stated = ''] = textOf(Item['failure'])?.split(HANDLER_SEPARATOR, 1) ?? []
    const handler = HANDLER_NAME_PATTERN.test(stated) ? stated : 'A worker'
    const hold = { id: textOf(Item['id']) ?? '', handler, names: rowNames(dead), parked }
    if (isHolding(Item)) holds.push({ ...hold, waiting: ['all handlers of the worker'] })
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
