import type {
  AttributeValue,
  BatchExecuteStatementCommandInput,
  UpdateItemCommandInput,
} from '@aws-sdk/client-dynamodb'
import { type Change, type ExpectedRow, guardedStatement, guardedUpdate } from './guard.ts'
import { GRACE_MS, KEEP_RELAYED_SECONDS, pendingShard, type RowKey, rowState } from './row.ts'

/* What relay, sweeper, workers and operators change in a row, as plain data. `guard.ts` has the condition of all. */

/** `expires`: in seconds since 1970. */
export type Mark = ExpectedRow & { readonly expires: number }

export type DeadLetterChange = {
  readonly shard: string
  /** 1–512 bytes without control characters. */
  readonly reason: string
  /** ms. `due` and `created` get this time if the row does not have them, because the index needs `due`. */
  readonly at: number
  /** Destinations that have accepted the event in this round. They are added to those of earlier rounds. */
  readonly accepted: readonly string[]
}

/** `at`: ms. */
export type Firing = { readonly regions: ReadonlySet<string>; readonly at: number }

/**
 * Marks rows as relayed. The relay and the sweeper may both have sent a row, and somebody may have redriven it
 * meanwhile:
 *
 *     relay:    read (redrives 0) ── send ─────────────────────────────── mark: refused, redrives is 1
 *     sweeper:             read ── send ── refused ── dead-letter
 *     operator:                                            redrive
 *
 * The statement has one assignment and one removed path, because every local engine supports this form.
 */
export function markStatements(tableName: string, marks: readonly Mark[]): BatchExecuteStatementCommandInput {
  return {
    Statements: marks.map((mark) =>
      guardedStatement(tableName, mark, { set: { expires: number(mark.expires) }, remove: ['shard'] }),
    ),
  }
}

/** Stores which destinations have accepted a row that stays pending. */
export function toAccept(destinations: readonly string[]): Change {
  return destinations.length === 0 ? {} : { add: { accepted: { SS: [...destinations] } } }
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
    ...toAccept(accepted),
    set: { shard: { S: shard }, failure: { S: reason }, ...origin },
    defaults: { due: number(at), created: number(at) },
    remove: ['expires'],
  }
}

/** If the event is canceled at the same time, only the first of the two writes succeeds. */
export function fireUpdate(tableName: string, guard: ExpectedRow, { regions, at }: Firing): UpdateItemCommandInput {
  const own = Object.fromEntries([...regions].map((region, n) => [`:region${n}`, { S: region }]))
  const input = guardedUpdate(tableName, guard, {
    set: { shard: { S: pendingShard(guard) }, due: number(at + GRACE_MS) },
  })
  return {
    ...input,
    ConditionExpression: `${input.ConditionExpression} AND #region IN (${Object.keys(own).join(', ')})`,
    ExpressionAttributeNames: { ...input.ExpressionAttributeNames, '#region': 'region' },
    ExpressionAttributeValues: { ...input.ExpressionAttributeValues, ...own },
    ReturnValues: 'ALL_NEW',
  }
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
  row: RowKey & { readonly redrives: number; readonly origin?: string },
  { at, history }: Act,
): Change {
  const shard = { S: row.origin ?? pendingShard(row) }
  return { set: { shard, due: number(at), redrives: number(row.redrives + 1), history }, remove: ['expires'] }
}

/** Marks a dead row as relayed without sending it. It keeps its failure, and expires like any relayed row. */
export function toDiscard({ at, history }: Act): Change {
  return { set: { expires: expiry(at), history }, remove: ['shard', 'due'] }
}

/**
 * Deletes the data in a row, and every text about it. A row that was not relayed yet is never sent. The key stays taken
 * until the row expires: writing the same key again is a conflict, and no `auto` sequence is used twice.
 */
export function toForget({ shard }: ExpectedRow, { at, history }: Act): Change {
  const set = { forgotten: number(at), history }
  const remove = ['body', 'hash', 'failure', 'accepted']
  const state = rowState(shard)
  // The relay skips the row in its turn. If it left the index now, later events of its group could overtake earlier ones.
  if (state === 'pending' || state === 'worker') return { set, remove }
  return { set, defaults: { expires: expiry(at) }, remove: [...remove, 'shard', 'due'] }
}

/** Deletes the hash of an ordered event's data from the row that keeps its key. The key stays taken. */
export const TO_FORGET_KEY: Change = { remove: ['hash'] }

function expiry(now: number): AttributeValue {
  return number(Math.floor(now / 1000) + KEEP_RELAYED_SECONDS)
}

function number(value: number): AttributeValue {
  return { N: String(value) }
}
