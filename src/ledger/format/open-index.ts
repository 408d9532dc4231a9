import { formatSequence, sha256 } from '../../event/event.ts'
import type { EventNames, LedgerKey } from './ledger-row.ts'

/**
 * The GSI `open` holds two separate lists of unfinished events. `retrying` has the events that will be retried. `dead`
 * has the dead letters, the events that wait behind them, and all SQS messages that are saved in the ledger.
 */
export type OpenList = 'retrying' | 'dead'

export const OPEN_SHARDS = 8
export const OPEN_KEYS = ['openShard', 'openKey'] as const

/** The fields that determine an event's order within its group. */
export type OrderFields = {
  readonly event?: EventNames | undefined
  /**
   * The SQS message's group id, send time and sequence number. They determine the order of events that have no group or
   * sequence number from an outbox, such as those from other producers.
   */
  readonly groupId?: string | undefined
  readonly sentAt?: number | undefined
  readonly sequenceNumber?: string | undefined
}

/** The maximum number of digits in an SQS `SequenceNumber`, which has 128 bits. */
const SQS_DIGITS = 39

/**
 * Returns a ledger row's sort key in `open`, the GSI of unfinished events. It sorts by handler, then by group, then by
 * the event's order in its group.
 */
export function indexSortKey({
  id,
  name,
  event,
  groupId = id,
  sentAt = 0,
  sequenceNumber = '',
}: LedgerKey & OrderFields): string {
  const group =
    event?.group === undefined ? shortHash(groupId) : groupHash({ source: event.source, group: event.group })
  const order =
    event?.sequence === undefined
      ? `${sequenceNumber.padStart(SQS_DIGITS, '0').slice(-SQS_DIGITS)}.${formatSequence(sentAt)}`
      : formatSequence(event.sequence)
  return `${name} ${group} ${order} ${shortHash(id)}`
}

/**
 * Returns the GSI sort key for the SQS message that the ledger has saved for an event. It sorts directly after `place`,
 * the key of the event's ledger row.
 */
export const letterSortKey = (place: string): string => `${place} letter`

/**
 * Returns a ledger row's partition key and sort key for the GSI `open`, given the sort key `place`. The shard is
 * derived from the group, so all events of a group are in the same shard.
 */
export function openKeys(list: OpenList, place: string): Record<(typeof OPEN_KEYS)[number], string> {
  return { openShard: shardName(list, shardOf(groupInSortKey(place))), openKey: place }
}

export const groupInSortKey = (place: string): string => place.split(' ')[1] ?? ''
/** Extracts the part of a GSI sort key that orders events within one handler and group. */
export const orderInSortKey = (place: string): string => place.split(' ')[2] ?? ''
/**
 * Extracts the message's send time from a GSI sort key, in epoch milliseconds. Returns undefined for a grouped event,
 * whose key has its sequence number instead.
 */
export const sentAtOf = (place: string): number | undefined => Number(orderInSortKey(place).split('.')[1]) || undefined
export const shardOf = (group: string): number => Number.parseInt(group.slice(0, 2), 16) % OPEN_SHARDS
export const shardName = (list: OpenList, shard: number): string => `${list[0]}#${shard}`

export function groupHash({ source, group }: { readonly source: string; readonly group: string }): string {
  return shortHash(JSON.stringify([source, group]))
}

function shortHash(text: string): string {
  return sha256(text).slice(0, 16)
}
