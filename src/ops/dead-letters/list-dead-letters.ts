import type { Message } from '@aws-sdk/client-sqs'
import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { given } from '../../options.ts'
import { pagesOf } from '../../pages.ts'
import { eachAtOnce } from '../../pool.ts'
import { ALL_DEAD_SHARDS, type RowKey } from '../../table/row.ts'
import { indexedRows, readSummaries } from '../dynamo-outbox-rows.ts'
import type { RowSummary } from '../inspect/row-summary.ts'
import { type CheckedSystem, checkSystem, deadLetterQueues, type OutboxSystem } from '../system.ts'
import { readDeadLetter } from './read-copy.ts'
import { walkDeadLetters } from './walk-queue.ts'

export type ProgressOptions = {
  /** Stops the work between two requests. What was done stays done. */
  readonly signal?: AbortSignal
  /** Called with the number of rows and messages that were read so far. */
  readonly onProgress?: (seen: number) => void
}

export type DeadLetters = {
  readonly items: readonly DeadItem[]
  readonly groups: readonly DeadGroup[]
  /** The number of messages that SQS does not show, because ten older ones of their group come first. */
  readonly hidden: number
}

const SHARDS_AT_ONCE = 4

/**
 * Lists all dead rows and all messages in the dead-letter queues, and groups them by handler and kind of failure. It
 * changes nothing. But while it runs, nobody else can receive these messages (for at most 120 s).
 *
 * It costs one query for each of 8 shards, one read for each dead row, and three requests for ten messages. Throws
 * `INVALID_SETTING`, and errors of the AWS SDK unchanged.
 */
export async function listDeadLetters(system: OutboxSystem, watch: ProgressOptions = {}): Promise<DeadLetters> {
  const checked = checkSystem('listDeadLetters', system)
  const items: DeadItem[] = []
  let hidden = 0
  const found = (more: readonly DeadItem[]): void => {
    items.push(...more)
    watch.onProgress?.(items.length)
  }
  await eachDeadRow(checked, async (rows) => found(rows.map(rowItem)), watch.signal)
  for (const queue of deadLetterQueues(checked)) {
    const visit = async (messages: readonly Message[]): Promise<readonly Message[]> => {
      found(messages.flatMap((message) => messageItems(message, queue.deadLetterQueueUrl)))
      return []
    }
    hidden += (await walkDeadLetters(queue, visit, watch.signal)).hidden
  }
  return { items, groups: groupDeadLetters(items), hidden }
}

/** Reads the dead rows, 100 at a time, ordered by group and sequence. */
export async function eachDeadRow(
  system: CheckedSystem,
  visit: (rows: readonly RowSummary[]) => Promise<void>,
  signal?: AbortSignal,
): Promise<void> {
  // All keys are read first, because `visit` may remove rows from the index.
  const keys: RowKey[] = []
  await eachAtOnce(ALL_DEAD_SHARDS, SHARDS_AT_ONCE, async (shard) => {
    for await (const rows of indexedRows(system, shard)) {
      keys.push(...rows.map(({ pk, sk }) => ({ pk, sk })))
      if (signal?.aborted) return
    }
  })
  keys.sort(byGroupAndNumber)
  for (const page of pagesOf(keys, KEYS_PER_READ)) {
    if (signal?.aborted) return
    const rows = await readSummaries(system, page)
    await visit(rows.filter(({ state }) => state === 'dead').sort(byGroupAndNumber))
  }
}

function byGroupAndNumber(a: RowKey, b: RowKey): number {
  if (a.pk === b.pk) return a.sk < b.sk ? -1 : Number(a.sk > b.sk)
  return a.pk < b.pk ? -1 : 1
}

export function rowItem(row: RowSummary): DeadItem {
  const { id, failure = 'no reason stored', created = 0, type } = row
  return {
    where: 'row',
    id,
    handler: row.origin === undefined ? 'relay' : 'worker',
    reason: failure,
    since: created,
    ...given({ type }),
  }
}

/** One item for each handler that the message names. */
export function messageItems(message: Message, queueUrl: string): DeadItem[] {
  const { id, handlers, reason, since = 0, attempts, type } = readDeadLetter(message)
  const names = handlers.length === 0 ? ['sqs'] : handlers
  return names.map((handler) => ({
    where: 'message',
    id,
    handler,
    reason: reason ?? 'moved by SQS after too many receives',
    since,
    queueUrl,
    ...given({ attempts, type }),
  }))
}

/** A dead row in the outbox, or a message in a dead-letter queue. */
export type DeadItem = {
  readonly where: 'row' | 'message'
  readonly id: string
  /** `consumer/handler`. For a row: `relay` or `worker`. For a message that SQS moved after 1,000 receives: `sqs`. */
  readonly handler: string
  readonly reason: string
  /** When it became a dead letter, in ms. For a row, which does not store that: when it was created. */
  readonly since: number
  readonly type?: string
  readonly attempts?: number
  /** The dead-letter queue of a message. */
  readonly queueUrl?: string
}

/** Dead letters with the same handler and the same kind of failure. */
export type DeadGroup = {
  readonly handler: string
  readonly failure: string
  readonly count: number
  /** `since` of the oldest and of the newest one, in ms. */
  readonly firstSince: number
  readonly lastSince: number
  /** The id of the oldest one. */
  readonly example: string
}

/**
 * The reason of a failure without ids, numbers, quoted names and addresses. So a thousand dead letters with one cause
 * are one group. HTTP statuses (400–599) stay, because they show different causes.
 */
export function failureKind(reason: string): string {
  return reason
    .replace(/(["'`]).*?\1/g, '…')
    .replace(/\S+@\S+/g, '…')
    .replace(/[\w:./#-]*\d[\w:./#-]*/g, (word, at: number, text: string) =>
      /^[45]\d\d[.:]?$/.test(word) && SAYS_STATUS.test(text.slice(0, at)) ? word : '#',
    )
    .trim()
}

/**
 * Text before an HTTP status: nothing, punctuation or a word like these. So the number in "order 450" is not a status.
 */
const SAYS_STATUS =
  /(?:^|[:(=,]|\b(?:http|https|status|code|answer|answered|returned|response|responded|with|got))\s*$/i

/** Returns the groups, the largest first. */
export function groupDeadLetters(items: readonly DeadItem[]): readonly DeadGroup[] {
  const groups = new Map<string, DeadGroup>()
  for (const { handler, reason, since, id } of items) {
    const failure = failureKind(reason)
    const name = JSON.stringify([handler, failure])
    const known = groups.get(name)
    if (known === undefined) {
      groups.set(name, { handler, failure, count: 1, firstSince: since, lastSince: since, example: id })
      continue
    }
    const first = since < known.firstSince
    groups.set(name, {
      ...known,
      count: known.count + 1,
      firstSince: first ? since : known.firstSince,
      lastSince: Math.max(since, known.lastSince),
      example: first ? id : known.example,
    })
  }
  return [...groups.values()].sort((a, b) => b.count - a.count || a.firstSince - b.firstSince)
}
