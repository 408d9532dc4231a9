import { formatSequence, sha256 } from '../event/event.ts'
import type { EventNames, LedgerKey } from './ledger-row.ts'

/** The index `open` has two lists. `dead` also has parked events, and all letters. */
export type OpenList = 'retrying' | 'dead'

export const OPEN_SHARDS = 8
export const OPEN_KEYS = ['openShard', 'openKey'] as const

/** What says where an event stands in its group. */
export type Ordered = {
  readonly event?: EventNames | undefined
  /** Group, time and number of its message in SQS. They order events that have no group or sequence of their own. */
  readonly groupId?: string | undefined
  readonly sentAt?: number | undefined
  readonly sequenceNumber?: string | undefined
}

/** The number that SQS gives a message has 128 bits. */
const SQS_DIGITS = 39

/** The sort key of a row in the index: by handler, then by group, then in the order of the group. */
export function indexSortKey({
  id,
  name,
  event,
  groupId = id,
  sentAt = 0,
  sequenceNumber = '',
}: LedgerKey & Ordered): string {
  const group =
    event?.group === undefined ? shortHash(groupId) : groupHash({ source: event.source, group: event.group })
  const order =
    event?.sequence === undefined
      ? `${sequenceNumber.padStart(SQS_DIGITS, '0').slice(-SQS_DIGITS)}.${formatSequence(sentAt)}`
      : formatSequence(event.sequence)
  return `${name} ${group} ${order} ${shortHash(id)}`
}

/** A letter stands right behind its row. */
export const letterSortKey = (place: string): string => `${place} letter`

/** The index keys for a place. All events of a group are in one shard. */
export function openKeys(list: OpenList, place: string): Record<(typeof OPEN_KEYS)[number], string> {
  return { openShard: shardName(list, shardOf(groupAt(place))), openKey: place }
}

export const groupAt = (place: string): string => place.split(' ')[1] ?? ''
/** Sorts the events of one handler and group. */
export const orderAt = (place: string): string => place.split(' ')[2] ?? ''
/** When the message was sent, in ms since 1970. Undefined for an event of a group, which is ordered by its sequence. */
export const sentAtOf = (place: string): number | undefined => Number(orderAt(place).split('.')[1]) || undefined
export const shardOf = (group: string): number => Number.parseInt(group.slice(0, 2), 16) % OPEN_SHARDS
export const shardName = (list: OpenList, shard: number): string => `${list[0]}#${shard}`

export function groupHash({ source, group }: { readonly source: string; readonly group: string }): string {
  return shortHash(JSON.stringify([source, group]))
}

function shortHash(text: string): string {
  return sha256(text).slice(0, 16)
}
