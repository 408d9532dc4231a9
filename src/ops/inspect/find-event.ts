import type { Message } from '@aws-sdk/client-sqs'
import { readContent } from '../../consumer/message.ts'
import { OutboxError } from '../../errors.ts'
import { decodeBody } from '../../event/codec.ts'
import { uniqueId } from '../../event/event.ts'
import { checkOptions, invalidSetting, isText } from '../../options.ts'
import { eachAtOnce } from '../../pool.ts'
import { ALL_DEAD_SHARDS, ALL_PENDING_SHARDS, ALL_WAITING_SHARDS, type RowNames, rowKey } from '../../table/row.ts'
import { listDeadLetters, type ProgressOptions } from '../dead-letters/list-dead-letters.ts'
import { readDeadLetter } from '../dead-letters/read-copy.ts'
import { walkDeadLetters } from '../dead-letters/walk-queue.ts'
import { indexedRows, readKeptId, readRow, readSummaries } from '../dynamo-outbox-rows.ts'
import { type CheckedSystem, checkSystem, deadLetterQueues, knownWorkerShards, type OutboxSystem } from '../system.ts'
import { listRows, type ScanConsent, scanFor } from './list-rows.ts'
import type { RowSummary } from './row-summary.ts'

/**
 * Names an event by its id, or by its source and key. For an event in a group, the key can also be "group sequence".
 */
export type EventRef = { readonly id: string } | { readonly source: string; readonly key: string }

const BY_ID = { id: true } satisfies Record<keyof Extract<EventRef, { id: string }>, true>
const BY_NAMES = { source: true, key: true } satisfies Record<keyof Extract<EventRef, { key: string }>, true>

export type FoundRow = { readonly summary: RowSummary; readonly body: string | undefined }

/**
 * The id of the event in the ledger and in the dead-letter queues. A row that another program wrote may have a
 * different id.
 */
export function eventIdOf({
  summary,
  body = '',
}: Pick<FoundRow, 'body'> & { readonly summary: Pick<RowSummary, 'id'> }): string {
  const decoded = decodeBody(body)
  return decoded.ok ? uniqueId(decoded.event) : summary.id
}

const SHARDS_AT_ONCE = 8

/** Throws `INVALID_SETTING` if the reference is incomplete. */
export function checkRef(owner: string, ref: EventRef): void {
  checkOptions(owner, ref, 'id' in ref ? BY_ID : BY_NAMES)
  const texts: readonly unknown[] = 'id' in ref ? [ref.id] : [ref.source, ref.key]
  if (!texts.every(isText)) throw invalidSetting(owner, 'must be an event id, or the source and key of an event')
}

/**
 * Finds the row of an event. By source and key, that takes one or two reads. By id, it searches all rows that are not
 * relayed yet, and then the whole table if `onEstimate` agrees. Undefined if it is not found.
 */
export async function findRow(
  system: CheckedSystem,
  ref: EventRef,
  how: ProgressOptions & ScanConsent,
): Promise<FoundRow | undefined> {
  if (!('id' in ref)) return readRow(system, rowKey(namesFrom(ref)))
  const { id } = ref
  const shards = [...ALL_DEAD_SHARDS, ...ALL_PENDING_SHARDS, ...ALL_WAITING_SHARDS, ...knownWorkerShards(system)]
  const key = await findInIndex(system, shards, id)
  if (key !== undefined) return readRow(system, key)
  if (how.onEstimate === undefined) return undefined
  const { rows } = await scanFor(system, { ...how, isWanted: (row) => row.id === id, limit: 1 })
  return rows[0] === undefined ? undefined : readRow(system, rows[0])
}

/**
 * Finds the id of an event whose row has expired: in the row that keeps the key of an ordered event, or in a dead
 * letter.
 */
export async function findExpired(
  system: CheckedSystem,
  ref: EventRef,
  watch: ProgressOptions,
): Promise<string | undefined> {
  if ('id' in ref) return ref.id
  const kept = await readKeptId(system, rowKey(namesFrom(ref)))
  if (kept !== undefined) return kept
  const [letter] = await findLetters(system, ref, watch)
  return letter && readDeadLetter(letter.message).id
}

export type Letter = { readonly message: Message; readonly queueUrl: string }

/** Finds the event's messages in the dead-letter queues. Each contains the whole event. */
export async function findLetters(
  system: CheckedSystem,
  ref: EventRef,
  { signal, onProgress }: ProgressOptions,
): Promise<readonly Letter[]> {
  const found: Letter[] = []
  let seen = 0
  for (const queue of deadLetterQueues(system)) {
    const visit = async (messages: readonly Message[]): Promise<readonly Message[]> => {
      const mine = messages.filter((message) => isLetterOf(message, ref))
      found.push(...mine.map((message) => ({ message, queueUrl: queue.deadLetterQueueUrl })))
      seen += messages.length
      onProgress?.(seen)
      return []
    }
    await walkDeadLetters(queue, visit, signal)
  }
  return found
}

function isLetterOf(message: Message, ref: EventRef): boolean {
  if ('id' in ref) return readDeadLetter(message).id === ref.id
  const content = readContent(message.Body ?? '')
  if (!content.ok || content.event.source !== ref.source) return false
  const { key, group, sequence } = content.event
  return [key, `${group} ${sequence}`].includes(ref.key)
}

/** `orders 7`, with a space, is sequence 7 in the group `orders`. */
function namesFrom({ source, key }: { readonly source: string; readonly key: string }): RowNames {
  const space = key.lastIndexOf(' ')
  if (space < 0) return { source, key }
  const sequence = Number(key.slice(space + 1))
  if (Number.isSafeInteger(sequence) && sequence >= 0) return { source, group: key.slice(0, space), sequence }
  throw invalidSetting('key', 'with a space must be "group sequence", such as "customer-9 42"')
}

/** Finds a row by its id in these shards of the index. */
async function findInIndex(
  system: CheckedSystem,
  shards: readonly string[],
  id: string,
): Promise<RowSummary | undefined> {
  let found: RowSummary | undefined
  const readShard = async (shard: string): Promise<void> => {
    for await (const page of indexedRows(system, shard)) {
      if (found !== undefined) return
      const fitting = page.filter((row) => (row.id ?? id) === id)
      if (fitting.length > 0) found = (await readSummaries(system, fitting)).find((row) => row.id === id)
    }
  }
  await eachAtOnce(shards, SHARDS_AT_ONCE, readShard)
  return found
}

const BEGINNING = /^[0-9a-f][0-9a-f-]{5,34}$/
const PENDING_LOOKED_AT = 10_000
const NAMED = 5

/**
 * Completes event ids from their first characters, at least 6. It finds events that are dead, pending or waiting. Text
 * that does not look like the start of a UUID is returned unchanged, because other programs may use other ids. Throws
 * `INVALID_SETTING` if no event fits, or more than one, and errors of the AWS SDK unchanged.
 */
export async function resolveIds(system: OutboxSystem, typed: readonly string[]): Promise<readonly string[]> {
  checkSystem('resolveIds', system)
  if (!Array.isArray(typed) || !typed.every(isText))
    throw invalidSetting('resolveIds', 'must be given a list of event ids, or of their first characters')
  if (!typed.some((text) => BEGINNING.test(text))) return typed
  const { items } = await listDeadLetters(system)
  const dead = items.map(({ id }) => id)
  let known: ReadonlySet<string> = new Set(dead)
  if (typed.some((text) => BEGINNING.test(text) && !dead.some((id) => id.startsWith(text)))) {
    const limit = PENDING_LOOKED_AT
    const lists = await Promise.all([
      listRows(system, { state: 'pending', limit }),
      listRows(system, { state: 'waiting', limit }),
    ])
    known = new Set([...dead, ...lists.flatMap(({ rows }) => rows.map(({ id }) => id))])
  }
  return typed.map((text) => (BEGINNING.test(text) ? only(text, known) : text))
}

function only(text: string, known: ReadonlySet<string>): string {
  const fitting = [...known].filter((id) => id.startsWith(text))
  const [id] = fitting
  if (id !== undefined && fitting.length === 1) return id
  throw new OutboxError(
    'INVALID_SETTING',
    fitting.length === 0
      ? `No dead, pending or waiting event has an id that starts with ${text}. For a delivered event, use its source and key, or its whole id.`
      : `${fitting.length} events have an id that starts with ${text}: ${fitting
          .slice(0, NAMED)
          .map((one) => one.slice(0, 16))
          .join(', ')}${fitting.length > NAMED ? ', …' : ''}. Use more characters.`,
  )
}
