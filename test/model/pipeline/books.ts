import type { Event } from '../../../src/event/event.ts'
import type { LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import { rowNames } from '../../../src/table/row.ts'
import { eventKey, type Identity } from '../../support/identity.ts'
import type { Item } from '../stage/dynamo.ts'

/** A row that was committed: what everything else is measured by. */
export type Committed = {
  readonly id: string
  readonly identity: Identity
  readonly type: string
  readonly body: string
  readonly created: number
  readonly at: number
  readonly pk: string
  readonly sk: string
  readonly region: string
}

export type WriteResult = {
  /** What tells whether it was applied: an item with a count. */
  readonly mark: string
  readonly said: 'nothing' | 'committed' | 'duplicate' | 'failed' | 'unknown'
}

/** What the world has seen, and what was wrong with it. */
export type Books = {
  readonly committed: Committed[]
  /** Effects outside of the tables: event, handler and the key that names them. */
  readonly effects: { readonly id: string; readonly name: string; readonly key: string }[]
  readonly results: Map<string, WriteResult>
  /** By event, handler and round: runs that failed by themselves, and processes that ended while it ran alone. */
  readonly spent: Map<string, number>
  /** The same, by event and handler: all claims. */
  readonly claims: Map<string, number>
  /** Events that were dead once or came late, entries that were dead: they are no longer bound to an order. */
  readonly displaced: Set<string>
  /** Messages sent again on purpose, by event. */
  readonly again: Map<string, number>
  /** Handlers that ended an event without their effect, by event and handler. */
  readonly waived: Set<string>
  readonly breaches: readonly string[]
  readonly breach: (text: string) => void
}

export function createBooks({ breaches, breach }: Pick<Books, 'breaches' | 'breach'>): Books {
  return {
    committed: [],
    effects: [],
    results: new Map(),
    spent: new Map(),
    claims: new Map(),
    displaced: new Set(),
    again: new Map(),
    waived: new Set(),
    breaches,
    breach,
  }
}

export function count(map: Map<string, number>, key: string): void {
  map.set(key, (map.get(key) ?? 0) + 1)
}

export function committedOf(item: Item, at: number): Committed | undefined {
  const pk = item.pk?.S ?? ''
  const sk = item.sk?.S ?? ''
  const identity = rowNames({ pk, sk })
  // The row of an ordered event's key is no event.
  if (identity === undefined || item.region === undefined) return undefined
  const text = (name: string): string => item[name]?.S ?? ''
  return {
    id: text('id'),
    identity,
    type: text('type'),
    body: text('body'),
    created: Number(item.created?.N),
    at,
    pk,
    sk,
    region: text('region'),
  }
}

/** `a…7`, `k3`: an event as the story names it. Automatic numbers are cut to their last digits. */
export function shortName(identity: Identity): string {
  return eventKey(identity).replace(/ \d{10,}$/, (number) => `…${number.slice(-3)}`)
}

/** What decides an event's luck: the end of what its writer calls it, which is the same in a smaller plan. */
export function luckName({ id, key, sequence }: Pick<Event, 'id' | 'key' | 'sequence'>): string {
  return (key ?? String(sequence ?? id)).slice(-3)
}

export function roundKey({ id, name, round }: Pick<LedgerRow, 'id' | 'name' | 'round'>): string {
  return `${id} ${name} ${round}`
}
