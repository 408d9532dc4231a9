import { type AttributeValue, type DynamoDBClient, GetItemCommand, paginateScan } from '@aws-sdk/client-dynamodb'
import type { Clock } from '../../base/clock.ts'
import { ROUTE_WAIT_MS } from '../../dispatch/relay-rows.ts'
import { createRelay } from '../../relay/relay.ts'
import type { RelayOptions } from '../../relay/run.ts'
import { OUTBOX_TABLE } from '../../table/definition.ts'
import { bodyOf } from '../../table/read-row.ts'
import { itemKey, type RowKey, rowNames } from '../../table/row.ts'
import type { TypeRouter } from '../type-router.ts'
import type { Source } from '../wait.ts'

type Table = { readonly client: DynamoDBClient; readonly tableName: string }

/** A pending row, as the index lists it. */
type ListedRow = RowKey & {
  readonly source: string | undefined
  readonly type: string | undefined
  readonly due: number
}

type PendingRows = {
  readonly sendable: readonly ListedRow[]
  /** The rows that have lost their route. */
  readonly unrouted: readonly ListedRow[]
  /** Those of them that are first in their group. The group's later rows wait behind them. */
  readonly blocking: readonly ListedRow[]
}

/** Scans the whole index, which is small in tests. */
export async function readPendingRows(
  { client, tableName }: Table,
  router: TypeRouter | undefined,
): Promise<PendingRows> {
  const scan = {
    TableName: tableName,
    IndexName: OUTBOX_TABLE.index?.name,
    FilterExpression: 'begins_with(#shard, :pending)',
    ExpressionAttributeNames: { '#shard': 'shard' },
    ExpressionAttributeValues: { ':pending': { S: 'p#' } },
  }
  const rows: ListedRow[] = []
  for await (const { Items = [] } of paginateScan({ client }, scan)) rows.push(...Items.map(toListedRow))

  const unrouted = rows.filter((row) => router?.hasLostRoute(row)).sort((one, other) => one.due - other.due)
  const blocks = (one: ListedRow, other: ListedRow): boolean => one.pk === other.pk && one.sk < other.sk
  const isBlocked = (row: ListedRow): boolean => unrouted.some((other) => blocks(other, row))
  return {
    sendable: rows.filter((row) => !unrouted.includes(row) && !isBlocked(row)),
    unrouted,
    blocking: unrouted.filter((row) => !isBlocked(row)),
  }
}

function toListedRow({ pk, sk, type, due }: Record<string, AttributeValue>): ListedRow {
  const key = { pk: pk?.S ?? '', sk: sk?.S ?? '' }
  return { ...key, source: rowNames(key)?.source, type: type?.S, due: Number(due?.N) }
}

export type DueRows = Source & {
  /** The bodies of the events whose type is removed, as far as a wait has met them. */
  readonly unrouted: () => readonly string[]
}

/**
 * Does the sweeper's work while a test waits in `aws.idle()` or `aws.advanceTime()`.
 *
 * - It sends rows that have become pending through an update: by a redrive, or when a new event overwrites a canceled
 *   one. The relay misses those rows, because only INSERT stream records trigger it.
 * - It sends a row whose route is back, and lets a row become a dead letter that has waited too long for that.
 */
export function sendDueRows(
  options: RelayOptions & Table & { readonly clock: Clock },
  router: TypeRouter,
  say: (line: string) => void,
): DueRows {
  const { client, tableName, clock } = options
  const relay = createRelay(options)
  const met = new Map<string, { readonly row: ListedRow; readonly body: string }>()
  let nextDeath: number | undefined

  const report = async (row: ListedRow): Promise<void> => {
    const name = JSON.stringify([row.pk, row.sk])
    if (met.has(name)) return
    const { Item } = await client.send(new GetItemCommand({ TableName: tableName, Key: itemKey(row) }))
    met.set(name, { row, body: bodyOf(Item?.['body']) ?? '' })
    say(
      `No handler takes the type ${row.type} any more. As on AWS, its event stops its group for an hour, and then becomes a dead letter, unless the type is back by then. To drop such events, add the type to \`ignore\`.`,
    )
  }

  const remaining = async (): Promise<string[]> => {
    const { sendable, unrouted, blocking } = await readPendingRows(options, router)
    for (const row of unrouted) await report(row)

    const now = clock.now()
    const deathOf = ({ due }: ListedRow): number => due + ROUTE_WAIT_MS + 1
    nextDeath = blocking[0] && deathOf(blocking[0])
    // After a deployment, the relay may have left any row behind. Its grace period would be minutes of real time.
    const due = sendable.filter((row) => row.due <= now || router.hasChanged())
    const rows = [...due, ...blocking.filter((row) => deathOf(row) <= now)]
    if (rows.length === 0) return []

    const Records = rows.map((row, n) => ({
      eventName: 'INSERT' as const,
      dynamodb: { Keys: itemKey(row), SequenceNumber: String(n + 1) },
    }))
    await relay({ Records })
    return [`${rows.length} rows that are due`]
  }

  return {
    pending: () => [],
    catchUp: async () => {},
    remaining,
    nextDue: () => nextDeath,
    stop: async () => {},
    unrouted: () => [...met.values()].flatMap(({ row, body }) => (router.hasLostRoute(row) ? body : [])),
  }
}
