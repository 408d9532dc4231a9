import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { Clock } from '../base/clock.ts'
import { sha256 } from '../event/event.ts'
import type { LedgerKey, Rate } from './ledger-row.ts'

/*
 * The keys of all items in the ledger table. The name of a handler has no space, so a sort key that starts with "! "
 * never belongs to a row.
 */

export type LedgerTable = {
  /** A document client works too: the requests contain AttributeValues. */
  readonly client: Pick<DynamoDBClient, 'send'>
  readonly tableName: string
  readonly clock: Clock
}

export type ItemKey = { readonly pk: string; readonly sk: string }

/** An item with native values. */
export type Item = Readonly<Record<string, unknown>>

export const rowKey = ({ id, name }: LedgerKey): ItemKey => ({ pk: id, sk: name })
export const partKey = ({ id, name }: LedgerKey, part: number): ItemKey => ({ pk: id, sk: `! letter ${name} ${part}` })
export const tombstoneKey = (id: string): ItemKey => ({ pk: id, sk: '! forgotten' })
export const pauseKey = (name: string): ItemKey => ({ pk: 'pause', sk: `! ${name}` })
export const manifestKey = (hash: string): ItemKey => ({ pk: 'manifests', sk: `! ${hash}` })
export const slotCounterKey = (hash: string): ItemKey => ({ pk: `gate ${hash}`, sk: '! gate' })
/** A changed limit has a new line, and the same gate. */
export const turnCounterKey = (hash: string, { runs, perSeconds }: Rate): ItemKey => ({
  pk: `line ${hash}`,
  sk: `! ${runs} in ${perSeconds}`,
})
/** Not in the partition of its event, which the commands read as a whole. */
export const pageKey = ({ id, name }: LedgerKey, run: string): ItemKey => ({
  pk: `pages ${id}`,
  sk: `! ${name} ${run}`,
})
export const holdKey = (hold: string): ItemKey => ({ pk: `hold ${hold}`, sk: '! hold' })
export const positionKey = (hold: string, position: number): ItemKey => ({ pk: `hold ${hold}`, sk: `! at ${position}` })

/** Reverses {@link partKey}. Undefined for other items. */
export function parsePartKey({ pk, sk }: Item): (LedgerKey & { readonly part: number }) | undefined {
  const [, name, part] = /^! letter (\S+) (\d+)$/.exec(String(sk)) ?? []
  return name === undefined ? undefined : { id: String(pk), name, part: Number(part) }
}

/** Identifies the hold of one handler on one message group. */
export function holdId(name: string, groupId: string): string {
  return sha256(`${name} ${groupId}`).slice(0, 32)
}

/** The events of a group that wait for one handler: the positions from `head` to before `tail`. */
export type Hold = {
  readonly id: string
  readonly head: number
  readonly tail: number
  /** New for each change. Undefined if the hold is not stored. */
  readonly token: string | undefined
  /** When its dead letter was last copied to the dead-letter queue, in ms since 1970. */
  readonly copied: number
}

export function parseHold(id: string, item: Item = {}): Hold {
  const { head = 0, tail = 0, token, copied = 0 } = item as Partial<Hold>
  return { id, head, tail, token, copied }
}
