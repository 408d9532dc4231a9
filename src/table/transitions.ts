import type { AttributeValue, BatchExecuteStatementCommandInput } from '@aws-sdk/client-dynamodb'
import type { Change } from '../aws/update.ts'
import { type ExpectedRow, guardedStatement } from './guard.ts'
import { GRACE_MS, KEEP_RELAYED_SECONDS, pendingShard, type RowKey, rowState } from './row.ts'
import { encodeSent, type Sent } from './sent.ts'

/* What relay, sweeper, workers and operators change in a row, as plain data. `guard.ts` has the condition of all. */

/** `expires`: in seconds since 1970. */
export type Mark = ExpectedRow & { readonly expires: number; readonly sent?: Sent }

export type DeadLetterChange = {
  readonly shard: string
  /** 1–512 bytes without control characters. */
  readonly reason: string
  /** ms. `due` and `created` get this time if the row does not have them, because the index needs `due`. */
  readonly at: number
  /** Destinations that have accepted the event in this round. They are added to those of earlier rounds. */
  readonly accepted: readonly string[]
}

/** What destinations have done with a row that stays pending. `OutboxRow` explains the attributes. */
export type DestinationProgress = {
  readonly accepted?: readonly string[]
  readonly ahead?: readonly string[]
  readonly refused?: { readonly name: string; readonly reason: string }
}

/** They are true only in the round in which they were written. */
const OF_ONE_ROUND = ['refused', 'ahead']

/**
 * Marks rows as relayed. The relay and the sweeper may both have sent a row, and somebody may have redriven it
 * meanwhile:
 *
 *     relay:    read (redrives 0) ── send ─────────────────────────────── mark: refused, redrives is 1
 *     sweeper:             read ── send ── refused ── dead-letter
 *     operator:                                            redrive
 */
export function markStatements(tableName: string, marks: readonly Mark[]): BatchExecuteStatementCommandInput {
  return {
    Statements: marks.map(({ expires, sent, ...row }) => {
      const set = { expires: number(expires), ...(sent && { sent: { S: encodeSent(sent) } }) }
      return guardedStatement(tableName, row, { set, remove: ['shard'] })
    }),
  }
}

export function toProgress({ accepted = [], ahead = [], refused }: DestinationProgress): Change {
  const sets = Object.entries({ accepted, ahead, refused: refused === undefined ? [] : [refused.name] })
  return {
    add: Object.fromEntries(
      sets.flatMap(([name, members]) => (members.length === 0 ? [] : [[name, { SS: [...members] }]])),
    ),
    set: refused === undefined ? {} : { failure: { S: refused.reason } },
  }
}

/**
 * Makes a row dead, but only in the round in which its content was refused. A redrive begins a new round:
 *
 *     sweeper A: read ── send: refused ──────────────── dead-letter: refused, another round
 *     sweeper B: read ── send: refused ── dead-letter
 *     operator:                                redrive
 *
 * A dead row never expires.
 */
export function toDeadLetter(
  { shard: from = '' }: ExpectedRow,
  { shard, reason, at, accepted }: DeadLetterChange,
): Change {
  const origin = rowState(from) === 'worker' ? { origin: { S: from } } : {}
  return {
    ...toProgress({ accepted }),
    set: { shard: { S: shard }, failure: { S: reason }, ...origin },
    defaults: { due: number(at), created: number(at) },
    remove: ['expires', ...OF_ONE_ROUND],
  }
}

/** Makes waiting rows pending. If an event is canceled at the same time, only the first of the two writes succeeds. */
export function fireStatements(
  tableName: string,
  rows: readonly ExpectedRow[],
  at: number,
): BatchExecuteStatementCommandInput {
  return { Statements: rows.map((row) => guardedStatement(tableName, row, { set: pendingFrom(row, at) })) }
}

/** The keys in the index of a row that becomes pending at this time (ms). */
export function pendingFrom(key: RowKey, at: number): { readonly shard: AttributeValue; readonly due: AttributeValue } {
  return { shard: { S: pendingShard(key) }, due: number(at + GRACE_MS) }
}

/**
 * If the row is marked as relayed at the same time, the mark wins. The row then has no `shard`, and this write is
 * refused.
 */
export function toSchedule(due: number): Change {
  return { set: { due: number(due) }, defaults: { created: number(due) } }
}

/** What an operator does: when (ms), and the row's history with this act in it. */
export type Act = { readonly at: number; readonly history: AttributeValue }

/**
 * Makes a dead row pending again and starts its next round. It gets a new deduplication id, and is sent only to
 * destinations that have not accepted it. A row of workers goes back to the workers.
 */
export function toRedrive(
  row: RowKey & { readonly redrives: number; readonly origin?: string; readonly claims?: number },
  { at, history }: Act,
): Change {
  const shard = { S: row.origin ?? pendingShard(row) }
  const claims = row.claims === undefined ? {} : { claims: number(0) }
  return {
    set: { shard, due: number(at), redrives: number(row.redrives + 1), history, ...claims },
    remove: ['expires', ...OF_ONE_ROUND],
  }
}

/** Marks a dead row as relayed without sending it. It keeps its failure, and expires like any relayed row. */
export function toDiscard({ at, history }: Act): Change {
  return { set: { expires: expiry(at), history }, remove: ['shard', 'due'] }
}

/**
 * Deletes the data in a row, and every text about it. A row that was not relayed yet is never sent. The key stays taken
 * until the row expires: writing the same key again is a conflict, and no `auto` sequence is used twice.
 */
export function toForget(
  { shard, accepted }: ExpectedRow & { readonly accepted: readonly string[] },
  { at, history }: Act,
): Change {
  const set = { forgotten: number(at), history }
  const remove = ['body', 'hash', 'failure', 'accepted']
  const state = rowState(shard)
  // The relay skips the row in its turn. If it left the index now, later events of its group could overtake earlier ones.
  if (state === 'pending' || state === 'worker') return { set, remove }
  // `due` tells a later `forget` whether the message is too young for SQS to count it.
  const wasSent = state === 'relayed' || accepted.length > 0
  return { set, defaults: { expires: expiry(at) }, remove: [...remove, 'shard', ...(wasSent ? [] : ['due'])] }
}

/** Deletes the hash of an ordered event's data from the row that keeps its key. The key stays taken. */
export const TO_FORGET_KEY: Change = { remove: ['hash'] }

function expiry(now: number): AttributeValue {
  return number(Math.floor(now / 1000) + KEEP_RELAYED_SECONDS)
}

function number(value: number): AttributeValue {
  return { N: String(value) }
}
