import type { Event } from '../../../src/event/event.ts'
import type { LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import { rowNames } from '../../../src/table/row.ts'
import { eventKey, type Identity } from '../../support/identity.ts'
import type { Item } from '../simulator/dynamo.ts'

/** An outbox row that a producer committed. The invariants compare all messages and handler effects with these. */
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
  /** The key of a counter that the transaction increments. It shows how often the transaction was really applied. */
  readonly mark: string
  readonly said: 'nothing' | 'committed' | 'duplicate' | 'failed' | 'unknown'
}

/** What a run has committed and handled so far, recorded for the invariants and the final checks. */
export type Observations = {
  readonly committed: Committed[]
  /** The calls that handlers made to the external service, each with its event id, handler name and idempotency key. */
  readonly effects: { readonly id: string; readonly name: string; readonly key: string }[]
  readonly results: Map<string, WriteResult>
  /**
   * How many attempts the ledger may count, per event, handler and round. That is the number of the handler's own
   * failures, plus the crashes and freezes while it ran in isolation.
   */
  readonly spent: Map<string, number>
  /** The number of claims, per event, handler and round. */
  readonly claims: Map<string, number>
  /**
   * Events that are exempt from the order checks, because they became dead letters or were written after a higher
   * sequence number. An entry is an event id, or `<id> <handler>` if only one handler is exempt.
   */
  readonly displaced: Set<string>
  /**
   * Per event id, how often the test resent the message after its ledger rows expired. Each resend is handled again.
   */
  readonly again: Map<string, number>
  /** The `<id> <handler>` pairs that may have no effect, because the handler returned before it called `commit`. */
  readonly waived: Set<string>
  readonly violations: readonly string[]
  readonly violation: (text: string) => void
}

export function createObservations({
  violations,
  violation,
}: Pick<Observations, 'violations' | 'violation'>): Observations {
  return {
    committed: [],
    effects: [],
    results: new Map(),
    spent: new Map(),
    claims: new Map(),
    displaced: new Set(),
    again: new Map(),
    waived: new Set(),
    violations,
    violation,
  }
}

export function count(map: Map<string, number>, key: string): void {
  map.set(key, (map.get(key) ?? 0) + 1)
}

export function committedOf(item: Item, at: number): Committed | undefined {
  const pk = item.pk?.S ?? ''
  const sk = item.sk?.S ?? ''
  const identity = rowNames({ pk, sk })
  // Skip items that are not events, such as the extra row that reserves the key of a grouped event.
  // A timer counts as committed only once it has joined its group.
  if (identity === undefined || item.region === undefined || item.group !== undefined) return undefined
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

/** Returns an event's name for the transcript, such as `k3` or `g…007`. Long sequence numbers keep three digits. */
export function shortName(identity: Identity): string {
  return eventKey(identity).replace(/ \d{10,}$/, (number) => `…${number.slice(-3)}`)
}

/**
 * Returns the label for an event's random choices: the end of its key or sequence number. Unlike the event id, that
 * usually stays the same when a plan shrinks.
 */
export function randomLabel({ id, key, sequence }: Pick<Event, 'id' | 'key' | 'sequence'>): string {
  return (key ?? String(sequence ?? id)).slice(-3)
}

export function roundKey({ id, name, round }: Pick<LedgerRow, 'id' | 'name' | 'round'>): string {
  return `${id} ${name} ${round}`
}
