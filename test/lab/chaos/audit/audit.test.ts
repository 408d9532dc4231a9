import { describe, expect, it } from 'vitest'
import { COMMITTING, type EventData, TYPES } from '../plan.ts'
import { audit } from './audit.ts'
import type { JournalLine, Observations, StoredEffect, StoredEntry, StoredRow } from './observations.ts'

type Place = { readonly key: string } | { readonly group: string; readonly sequence: number }

/**
 * Builds the outbox row of a relayed event. The id consists of the event type and either the key, or the group and
 * sequence number.
 */
function rowOf(type: string, source: string, place: Place, data: EventData): StoredRow {
  const id = `${type} ${Object.values(place).join(' ')}`
  const ends = { created: 1000, state: 'relayed', redrives: 0, expires: 1_800_000_000 } as const
  return { id, place: id, type, source, ...place, data, ...ends }
}

const step = rowOf('step', 'depot', { group: 'v1', sequence: 1 }, { tx: 'w#1.1', follow: true, trail: 't1' })
const pair = rowOf('pair', 'depot', { group: 'v1', sequence: 2 }, { tx: 'w#1.1' })
const ping = rowOf('ping', 'depot', { group: 'v1', sequence: 3 }, { tx: 'w#1.2' })
const note = rowOf('note', 'depot', { key: 'shared-1' }, { variant: 0 })
const follow = rowOf('follow', 'shop', { key: 'follow-1' }, { of: step.id })
const trail = rowOf('trail', 'shop', { group: 't1', sequence: 7 }, { of: step.id })
const long = { data: { ...ping.data, pad: 'x' }, failure: 'too long' }
/** An event that no producer has committed. */
const stranger = rowOf('step', 'shop', { group: 'g', sequence: 1 }, {})

const entryOf = ({ id }: StoredRow, handler: string): StoredEntry => ({
  id,
  handler,
  status: 'done',
  attempts: 0,
  round: 0,
})
const effectOf = ({ id }: StoredRow, handler: string): StoredEffect => ({ id, handler, times: 1, late: false })
const outside = ({ id, group, sequence }: StoredRow, handler: string): JournalLine => ({
  kind: 'effect',
  id,
  handler,
  group,
  sequence,
})
const outcome = (tx: string, text: string): JournalLine => ({ kind: 'outcome', tx, outcome: text })
const letter = ({ id }: StoredRow, handler: string | undefined, attempts: number): JournalLine => {
  return { kind: 'letter', id, handlers: handler === undefined ? [] : [handler], attempts, queue: 'main' }
}
const failure = ({ id }: StoredRow, handler: string, isPermanent = false): JournalLine => {
  return { kind: 'failure', id, handler, isPermanent }
}
const wornOut = ({ id }: StoredRow, handler: string): JournalLine => ({ kind: 'worn out', id, handler })

const rows = [step, pair, ping, note, follow, trail]
const handled = rows.flatMap((row) => (TYPES[row.type]?.handlers ?? []).map((handler) => [row, handler] as const))
const shared = { key: 'shared-1', variant: 0, mode: 'cancel' } as const
/** The records of a chaos run without any violation. */
const whole = {
  rows,
  entries: handled.map(([row, handler]) => entryOf(row, handler)),
  effects: handled.filter(([, handler]) => COMMITTING.has(handler)).map(([row, handler]) => effectOf(row, handler)),
  pages: [],
  transactions: [
    { tx: 'w#1.1', events: 2 },
    { tx: 'w#1.2', events: 1 },
    { tx: 'w#1.3', events: 0, shared },
  ],
  aggregates: [{ name: 'v1', version: 3 }],
  journal: [
    ...['w#1.1', 'w#1.2', 'w#1.3'].map((tx) => outcome(tx, 'committed')),
    outcome('w#1.4', 'CONDITION_FAILED'),
    ...handled.filter(([, handler]) => !COMMITTING.has(handler)).map(([row, handler]) => outside(row, handler)),
  ],
  data: [{ id: step.id, place: 'row' }],
  left: { main: 0, 'main-dead': 0 },
} satisfies Observations
const { entries, effects, transactions, journal } = whole

type About = { readonly id?: string; readonly handler?: string }
const isOf = (row: StoredRow, handler?: string) => (item: object) => {
  const about: About = item
  return about.id === row.id && (handler === undefined || about.handler === handler)
}
const without = <Item extends object>(items: readonly Item[], row: StoredRow, handler?: string): Item[] =>
  items.filter((item) => !isOf(row, handler)(item))
const changed = <Item extends object>(
  items: readonly Item[],
  row: StoredRow,
  change: Partial<Item>,
  handler?: string,
) => items.map((item) => (isOf(row, handler)(item) ? { ...item, ...change } : item))
const withoutRow = (row: StoredRow): Partial<Observations> => ({
  rows: without(rows, row),
  entries: without(entries, row),
  effects: without(effects, row),
  journal: without(journal, row),
})
const withTransaction = (tx: string, change: object): Partial<Observations> => ({
  transactions: transactions.map((one) => (one.tx === tx ? { ...one, ...change } : one)),
})
const withLines = (...lines: JournalLine[]): Partial<Observations> => ({ journal: [...journal, ...lines] })
const four = Array.from({ length: 4 }, () => failure(step, 'main/apply'))
const death: JournalLine = { kind: 'death', ids: [ping.id], invocation: 'i1' }
const deathBehind: JournalLine = { ...death, ids: [pair.id] }
const head = (invocation: string): JournalLine => ({ kind: 'head', id: ping.id, invocation })
const givingUp = (act: 'discard' | 'forget'): JournalLine => ({ kind: 'giving up', act, id: ping.id, body: '' })
const unstored = (handler: string, token = 't1'): JournalLine => ({ kind: 'unstored', id: ping.id, handler, token })
const late = { effects: changed(effects, step, { late: true }) }
const passed = { journal: [...without(journal, pair), outside(pair, 'main/notify')] }
const forgotten = withLines({ kind: 'forgotten', id: step.id })
const spent = { entries: changed(entries, ping, { attempts: 1 }) }
const second = rowOf('trail', 'shop', { group: 't1', sequence: 8 }, { of: step.id })
const load = rowOf('load', 'shop', { key: 'load-1' }, {})
/** Both names of a renamed handler have committed an event. */
const underBothNames = {
  rows: [...rows, load],
  entries: [...entries, ...['plain/book-old', 'plain/book-new', 'plain/weigh'].map((name) => entryOf(load, name))],
  effects: [...effects, { ...effectOf(load, 'plain/book'), times: 2 }, effectOf(load, 'plain/weigh')],
}

/** Audits the records of the correct run with `changes` applied, and returns the findings as one string. */
const findings = (changes: Partial<Observations>): string =>
  audit({ ...whole, ...changes })
    .map(({ kind, what }) => `${kind}: ${what}`)
    .join('; ')

describe('The audit of a correct chaos run', () => {
  const spare = { tx: 'w#1.8', events: 0, shared: { ...shared, mode: 'commit' } } as const
  it.each<[title: string, changes: Partial<Observations>]>([
    ['if all went well', {}],
    ['if a producer got OUTCOME_UNKNOWN for its transaction', withLines(outcome('w#1.2', 'OUTCOME_UNKNOWN'))],
    ['if a transaction skipped an event whose key was already stored', { transactions: [...transactions, spare] }],
    ['if a handler repeats an external side effect', withLines(outside(pair, 'main/notify'))],
    [
      'if an event that the relay dead-lettered is handled out of order',
      { ...passed, rows: changed(rows, pair, { redrives: 1 }) },
    ],
    [
      'if a redriven dead letter of a handler that continues is handled out of order',
      { effects: changed(effects, follow, { late: true }), entries: changed(entries, follow, { round: 1 }) },
    ],
    [
      'if a discarded event was never handled',
      { effects: without(effects, note), ...withLines({ kind: 'giving up', act: 'discard', id: note.id, body: '' }) },
    ],
    ['if no data remains of an event that `forget` erased', { ...forgotten, data: [] }],
    ['if an event that is too long becomes a dead letter', { rows: changed(rows, ping, long) }],
    [
      'if the ledger counts an attempt for a handler that threw',
      { ...spent, ...withLines(failure(ping, 'main/notify')) },
    ],
    ['if the ledger counts an attempt for a handler that crashed', { ...spent, ...withLines(death) }],
    [
      'if an event loses an attempt because the result of a retry after a crash was not stored',
      { ...spent, ...withLines(unstored('main/notify')) },
    ],
    [
      'if an event loses two attempts because the results of two retries after a crash were not stored',
      {
        entries: changed(entries, ping, { attempts: 2 }),
        ...withLines(unstored('main/notify'), unstored('main/notify', 't2')),
      },
    ],
    [
      'if a crash uses up an attempt of a blocked event that was running but not in the SQS batch',
      { ...spent, ...withLines(head('i1'), deathBehind) },
    ],
    [
      'if `forget` stopped an event that had attempts left',
      { ...spent, ...withLines(givingUp('forget'), letter(ping, 'main/notify', 1)) },
    ],
    ['if an event became a dead letter after failing every attempt', withLines(...four, letter(step, 'main/apply', 4))],
    [
      'if a dead letter was caused by a permanent error',
      withLines(failure(step, 'main/apply', true), letter(step, 'main/apply', 1)),
    ],
  ])('reports no violation %s', (_, changes) => {
    expect(findings(changes)).toBe('')
  })
})

describe('The audit of a faulty chaos run', () => {
  const twice = {
    rows: [...rows, second],
    entries: [...entries, entryOf(second, 'side/echo')],
    ...withLines(outside(second, 'side/echo')),
  }
  const withoutTransaction = {
    transactions: transactions.filter(({ tx }) => tx !== 'w#1.2'),
    journal: journal.filter((line) => !('tx' in line)),
  }
  /**
   * `main/apply` handled an event out of order. The redrive does not excuse this, because it was for a different
   * handler.
   */
  const overtaken = {
    effects: changed(effects, pair, { late: true }),
    entries: changed(entries, pair, { round: 1 }, 'main/notify'),
  }
  const { expires: _, ...lasting } = ping

  it.each<[title: string, finding: string, changes: Partial<Observations>]>([
    ['an event that both names of a handler committed', 'doubled: plain/book has handled it 2 times', underBothNames],
    [
      'an ungrouped event that a handler never committed',
      'lost: plain/record has not handled it',
      { effects: without(effects, note) },
    ],
    [
      'an event whose external side effect never happened',
      'lost: side/echo has not handled it',
      { journal: without(journal, trail) },
    ],
    [
      'an event that only one of its two handlers handled',
      'lost: main/apply has not handled it',
      { effects: without(effects, pair, 'main/apply') },
    ],
    [
      'a transaction that stored only some of its events',
      'lost: 1 of its 2 events are missing',
      withTransaction('w#1.2', { events: 2 }),
    ],
    [
      'a missing transaction that the producer saw as committed',
      'lost: its writer was told committed',
      withLines(outcome('w#1.9', 'committed')),
    ],
    [
      'a transaction that was rejected with INVALID_EVENT',
      'lost: its writer was told INVALID_EVENT',
      withLines(outcome('w#1.9', 'INVALID_EVENT')),
    ],
    [
      "a gap in a group's sequence numbers",
      'lost: 1 numbers of v1 have no event',
      { aggregates: [{ name: 'v1', version: 4 }] },
    ],
    ['a committed event key that has no outbox row', 'lost: its keyed event is missing', withoutRow(note)],
    [
      'an event key that is stored with the wrong payload',
      'lost: its keyed event has other content',
      { rows: changed(rows, note, { data: { variant: 1 } }) },
    ],
    ['a missing ungrouped follow-up event', 'lost: 0 events of type follow came of it', withoutRow(follow)],
    ['a missing grouped follow-up event', 'lost: 0 events of type trail came of it', withoutRow(trail)],

    [
      "a handler's commit that was applied twice",
      'doubled: main/apply has handled it 2 times',
      { effects: changed(effects, step, { times: 2 }) },
    ],
    [
      "a handler's commit for an event that was never written",
      'doubled: main/apply has handled it, and it is not stored',
      { effects: [...effects, effectOf(stranger, 'main/apply')] },
    ],
    [
      'an external side effect for an event that was never written',
      'doubled: main/notify has handled it, and it is not stored',
      withLines(outside(stranger, 'main/notify')),
    ],
    [
      'a handler that handled an event type it does not subscribe to',
      'doubled: side/mirror has handled a ping',
      { effects: [...effects, effectOf(ping, 'side/mirror')] },
    ],
    [
      'an event whose transaction was never committed',
      'doubled: its transaction was not committed',
      withoutTransaction,
    ],
    [
      'a transaction that stored too many events',
      'doubled: it has 2 events instead of 1',
      withTransaction('w#1.1', { events: 1 }),
    ],
    ...['duplicate', 'EVENT_CONFLICT', 'CONDITION_FAILED', 'TRANSACTION_BUSY', 'UNAVAILABLE'].map(
      (text): [string, string, Partial<Observations>] => [
        `a committed transaction whose producer got the outcome "${text}"`,
        `doubled: its writer was told ${text}`,
        withLines(outcome('w#1.2', text)),
      ],
    ),
    [
      'two committed transactions with the same idempotency key',
      'doubled: its idempotency key was used before',
      { transactions: [...transactions, { tx: 'w#1.8', events: 0, shared }] },
    ],
    [
      "an event whose sequence number exceeds its aggregate's version",
      'doubled: 1 events of v1 are beyond its version',
      { aggregates: [{ name: 'v1', version: 2 }] },
    ],
    ['a follow-up event that was written twice', 'doubled: 2 events of type trail came of it', twice],
    [
      "a follow-up event that was written without its handler's commit",
      'lost: main/apply has not handled it; doubled: its handler did not commit',
      { effects: without(effects, step) },
    ],

    ['an event that was committed out of order', 'reordered: main/apply handled a later one before', late],
    [
      'an out-of-order commit, even if the event was redriven for another handler',
      'reordered: main/apply handled a later one before',
      overtaken,
    ],
    [
      'an out-of-order commit by a handler whose dead letters block the group',
      'reordered: main/apply handled a later one before',
      { ...late, entries: changed(entries, step, { round: 1 }) },
    ],
    [
      'an out-of-order side effect, even if the event was redriven for another handler',
      'reordered: main/notify acted on 3 before 2',
      { ...passed, entries: changed(entries, pair, { round: 1 }, 'main/apply') },
    ],
    [
      'an out-of-order side effect of a redriven dead letter whose handler holds by default',
      'reordered: main/notify acted on 3 before 2',
      { ...passed, entries: changed(entries, pair, { round: 1 }) },
    ],
    ['a payload left in the outbox after `forget`', 'reappeared: its row has data after it was forgotten', forgotten],
    [
      'a payload left in a dead letter after `forget`',
      'reappeared: its letter has data after it was forgotten',
      { ...forgotten, data: [{ id: step.id, place: 'letter' }] },
    ],
    [
      "a dead letter's payload that is left over at the end of the run",
      'stuck: its letter is still stored',
      { data: [{ id: step.id, place: 'letter' }] },
    ],
    [
      'a discarded event that was handled anyway',
      'doubled: main/apply has handled it, although it was discarded',
      withLines({ kind: 'discarded', id: step.id, handler: 'main/apply' }),
    ],
    [
      'an external side effect that happened out of order',
      'reordered: main/notify acted on 3 before 2',
      { journal: [...without(journal, pair), outside(pair, 'main/notify')] },
    ],

    [
      'a dead letter whose handler never failed',
      'deadUnrun: main/apply has spent 4 attempts on 0 failures',
      withLines(letter(step, 'main/apply', 4)),
    ],
    [
      'an event that was dead-lettered with attempts left',
      'deadUnrun: main/apply is dead after 1 attempts',
      withLines(failure(step, 'main/apply'), letter(step, 'main/apply', 1)),
    ],
    [
      'an event that was wrongly dead-lettered for too many SQS receives',
      'deadUnrun: side/mirror has given it up, although it had receives left',
      {
        rows: changed(rows, step, {
          data: { ...step.data, handlerFault: { handler: 'main/apply', kind: 'worn', times: 1 } },
        }),
        ...withLines(
          ...[wornOut(step, 'main/apply'), wornOut(pair, 'main/apply'), wornOut(ping, 'side/mirror')],
          ...[letter(step, 'main/apply', 1), letter(pair, 'main/apply', 1)],
        ),
      },
    ],
    [
      'a message that SQS itself moved to the DLQ',
      'deadUnrun: the queue main itself has moved it',
      withLines(letter(step, undefined, 0)),
    ],
    [
      'an event of valid size that its queue rejected',
      'deadUnrun: its queue refused it: AccessDenied',
      { rows: changed(rows, ping, { failure: 'AccessDenied' }) },
    ],
    [
      'an attempt that was counted without a failure',
      'deadUnrun: main/notify has spent 1 attempts on 0 failures',
      spent,
    ],
    [
      'an attempt that was counted for the crash of an unrelated invocation',
      'deadUnrun: main/notify has spent 1 attempts on 0 failures',
      { ...spent, ...withLines(head('i2'), deathBehind) },
    ],
    [
      'an attempt that was counted because of `discard`',
      'deadUnrun: main/notify has spent 1 attempts on 0 failures',
      { ...spent, ...withLines(givingUp('discard')) },
    ],
    [
      "an attempt that was counted for another handler's unsaved result",
      'deadUnrun: main/notify has spent 1 attempts on 0 failures',
      { ...spent, ...withLines(unstored('main/apply')) },
    ],
    [
      'two attempts that were counted for one unsaved result',
      'deadUnrun: main/notify has spent 2 attempts on 1 failures',
      {
        entries: changed(entries, ping, { attempts: 2 }),
        ...withLines(unstored('main/notify'), unstored('main/notify')),
      },
    ],
    [
      'two attempts that were counted for one `forget`',
      'deadUnrun: main/notify has spent 2 attempts on 1 failures',
      { entries: changed(entries, ping, { attempts: 2 }), ...withLines(givingUp('forget')) },
    ],
    [
      'two attempts that were counted for one crash',
      'deadUnrun: main/notify has spent 2 attempts on 1 failures',
      { entries: changed(entries, ping, { attempts: 2 }), ...withLines(head('i1'), head('i1'), death) },
    ],

    [
      'an outbox row that was never relayed',
      'stuck: its row is pending',
      { rows: changed(rows, ping, { state: 'pending' }) },
    ],
    [
      'an outbox row that remains a dead letter',
      'stuck: its row is dead',
      { rows: changed(rows, ping, { ...long, state: 'dead' }) },
    ],
    // A pending event that was never handled is reported only as stuck, not also as lost.
    [
      'a pending event as stuck, not as lost',
      'stuck: its row is pending',
      { rows: changed(rows, note, { state: 'pending' }), effects: without(effects, note) },
    ],
    ...(['running', 'alone', 'failed', 'dead'] as const).map((status): [string, string, Partial<Observations>] => [
      `a ledger row that is left with the status "${status}"`,
      `stuck: main/notify is ${status}`,
      { entries: changed(entries, ping, { status }) },
    ]),
    [
      'a relayed event that has no ledger row for one of its handlers',
      'stuck: main/notify has no entry in the ledger',
      { entries: without(entries, ping) },
    ],
    [
      'a relayed outbox row that has no TTL',
      'stuck: its row never expires',
      { rows: [...without(rows, ping), lasting] },
    ],
    [
      'an outbox row whose TTL is in milliseconds',
      'stuck: its row expires in the wrong unit',
      { rows: changed(rows, ping, { expires: 1_800_000_000_000 }) },
    ],
    ['messages that are left in the DLQ', 'stuck: 2 messages are left in main-dead', { left: { 'main-dead': 2 } }],
    [
      'a ledger row for an event that was never written',
      'stuck: main/apply has an entry in the ledger, and it is not stored',
      { entries: [...entries, entryOf(stranger, 'main/apply')] },
    ],
  ])('reports %s', (_, finding, changes) => {
    expect(findings(changes)).toBe(finding)
  })
})

it("the chaos test's audit reports a fan-out handler that repeats or skips a page", () => {
  const paged = { ...effectOf(follow, 'side/mirror'), id: '0' }
  const about = (observations: Partial<Observations>) =>
    audit({ ...whole, ...observations }).flatMap(({ kind, what }) => (what.includes('page') ? kind : []))
  expect([
    about({ pages: [{ ...paged, times: 2 }] }),
    about({ effects: [paged] }),
    about({ effects: [paged], pages: [paged] }),
  ]).toEqual([['doubled'], ['lost'], []])
})

it("the chaos test's audit reports a handler run that the `when` filter should have prevented", () => {
  const effects = [{ ...effectOf(note, 'desk/file'), id: '4' }]
  expect(audit({ ...whole, effects }).filter(({ what }) => what.includes('`when`'))).toMatchObject([{ id: '4' }])
})
