import { formatSequence, sha256 } from '../event/event.ts'
import type { EventNames, LedgerKey } from './ledger-row.ts'

/**
 * The GSI `open` holds two separate lists of unfinished events. `retrying` has the events that will be retried. `dead`
 * has the dead letters, the events parked behind them, and all stored messages.
 */
export type OpenList = 'retrying' | 'dead'

export const OPEN_SHARDS = 8
export const OPEN_KEYS = ['openShard', 'openKey'] as const

/** The fields that determine an event's order within its group. */
export type Ordered = {
  readonly event?: EventNames | undefined
  /**
   * The SQS message's group id, send time and sequence number. They order events that have no group or sequence number
   * of their own.
   */
  readonly groupId?: string | undefined
  readonly sentAt?: number | undefined
  readonly sequenceNumber?: string | undefined
}

/** The maximum number of digits in an SQS `SequenceNumber`, which has 128 bits. */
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

/** Returns the GSI sort key of a stored message, which sorts directly after its row's key, `place`. */
export const letterSortKey = (place: string): string => `${place} letter`

/** Returns both GSI key attributes for the sort key `place`. All events of a group are in the same shard. */
export function openKeys(list: OpenList, place: string): Record<(typeof OPEN_KEYS)[number], string> {
  return { openShard: shardName(list, shardOf(groupAt(place))), openKey: place }
}

export const groupAt = (place: string): string => place.split(' ')[1] ?? ''
/** Extracts the part of a GSI sort key that orders events within one handler and group. */
export const orderAt = (place: string): string => place.split(' ')[2] ?? ''
/**
 * Extracts the message's send time from a GSI sort key, in epoch milliseconds. Returns undefined for a grouped event,
 * whose key has its sequence number instead.
 */
export const sentAtOf = (place: string): number | undefined => Number(orderAt(place).split('.')[1]) || undefined
export const shardOf = (group: string): number => Number.parseInt(group.slice(0, 2), 16) % OPEN_SHARDS
export const shardName = (list: OpenList, shard: number): string => `${list[0]}#${shard}`

export function groupHash({ source, group }: { readonly source: string; readonly group: string }): string {
  return shortHash(JSON.stringify([source, group]))
}

function shortHash(text: string): string {
  return sha256(text).slice(0, 16)
}
