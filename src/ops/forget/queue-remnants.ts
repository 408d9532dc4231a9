import { pluralize } from '../../base/words.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { messageDue, stateOf } from '../../ledger/format/state.ts'
import { REFRESH_MS, readPauseEnds } from '../../ledger/pauses/dynamo-pauses.ts'
import { keepSecondsOf } from '../../table/heartbeat.ts'
import { GRACE_MS, KEEP_RELAYED_SECONDS, type RowState } from '../../table/row.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { readHeartbeats } from '../store/dynamo-outbox-rows.ts'
import {
  COUNT_LAG_MS,
  LONGEST_RETENTION_MS,
  type QueueTimes,
  queueName,
  readDepthWithDelayed,
  readQueueTimes,
} from '../store/sqs-queues.ts'
import { type CheckedSystem, type ConsumerResources, selectsHandler } from '../system.ts'
import { type HandlerClue, matchConsumer } from '../wiring/consumer-of.ts'
import { withHeirs } from '../wiring/heirs.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { createBlockCheck } from './blocked.ts'
import {
  type Deliveries,
  maySubscribe,
  readDeliveries,
  wasDropped,
  wasNotMeantFor,
  wentElsewhere,
} from './deliveries.ts'
import { LONGEST_DELAY_MS, type Remnant } from './remnants.ts'

/*
 * Can an erased event's message still be in a consumer's queue? SQS cannot search for a message or delete it by id, so
 * the answer is inferred from the tables. The first rule that applies decides.
 *
 *   1. The queue seems empty, and the event was not sent just now.                 gone
 *   2. Its ledger row was closed during a retry, and SQS has yet to redeliver it.  awaits-redelivery
 *   3. That redelivery is due, but another event of its group is in the way.       blocked, maybe-blocked
 *   4. It has reached all handlers, was never sent, or has expired in SQS.         gone
 *   5. It went to other queues, or the consumer has dropped it without a row.      gone
 *   6. The queue seems empty, but SQS may not have counted the message yet.        uncounted
 *   7. Otherwise.                                                                  unhandled
 */

type Verdict = { readonly status: 'gone' } | MayRemain

type MayRemain = {
  readonly status: 'awaits-redelivery' | 'blocked' | 'maybe-blocked' | 'uncounted' | 'unhandled'
  /** When the message expires in SQS, in epoch milliseconds. */
  readonly until: number
}

const GONE: Verdict = { status: 'gone' }

/** What the outbox table says about sending. It is read once, for all queues. */
type Sending = {
  readonly deliveries: Deliveries
  /** How long the relay may keep an outbox row after sending it, in seconds. Each Region can have its own setting. */
  readonly outboxRetentions: readonly number[]
}

/** One consumer's queue at the time `now`. */
type Queue = Sending & {
  readonly consumer: WiredConsumer
  readonly now: number
  /** SQS counts no message at all. That count can lag by `COUNT_LAG_MS`. */
  readonly seemsEmpty: boolean
  /** The consumer receives each message on time: the queue has no backlog, and `pauses` is empty. */
  readonly keepsUp: boolean
  /** If the consumer keeps up, it has received a message this long after the message was sent or due. */
  readonly receivedWithinMs: number
  readonly retentionMs: number
  /**
   * The consumer's pauses that are in force, or have ended so recently that messages may still be waiting. Each heir of a
   * pause has an entry of its own.
   */
  readonly pauses: readonly { readonly name: string; readonly end: number }[]
  readonly checkBlock: ReturnType<typeof createBlockCheck>
}

/** The limits of SQS. If a queue's times cannot be read, any shorter guess could take a queued message for deleted. */
const LONGEST_TIMES: QueueTimes = { retentionMs: LONGEST_RETENTION_MS, visibilityMs: 12 * 3_600_000 }

/** After a pause ends, SQS redelivers the waiting messages within this time, even if the pause lasted days. */
const AFTER_PAUSE_MS = 3_600_000

/** Returns a remnant for each erased event and each consumer's queue that may still have its message. */
export async function remnantsInQueues(
  system: CheckedSystem,
  events: readonly FoundEvent[],
): Promise<readonly Remnant[]> {
  if (events.length === 0 || system.consumers.length === 0) return []

  const [outboxRetentions, deliveries] = await Promise.all([
    readOutboxRetentions(system),
    readDeliveries(system, events),
  ])
  const sending = { deliveries, outboxRetentions }
  const remains = await Promise.all(deliveries.consumers.map((one) => remnantsInQueue(system, one, events, sending)))
  return remains.flat()
}

async function remnantsInQueue(
  system: CheckedSystem,
  consumer: WiredConsumer,
  events: readonly FoundEvent[],
  sending: Sending,
): Promise<readonly Remnant[]> {
  const { queueUrl, ledger } = consumer
  const { visible, inFlight, delayed, unread } = await readDepthWithDelayed(system.sqs, queueUrl)
  const now = system.clock.now()
  const hasCounts = unread === undefined
  const seemsEmpty = hasCounts && visible + inFlight + delayed === 0

  // Rule 1. It usually leaves no event, which saves the other reads.
  const wasJustSent = (event: FoundEvent): boolean => estimateLastSent(sending, event, now) > now - COUNT_LAG_MS
  const candidates = seemsEmpty ? events.filter(wasJustSent) : events
  if (candidates.length === 0) return []

  const { retentionMs, visibilityMs } = (await readQueueTimes(system.sqs, queueUrl)) ?? LONGEST_TIMES
  const hasHandler = (name: string): boolean => findOwner(sending, { name, ledger }) === consumer
  const recent = (await readPauseEnds(ledger)).filter(({ end }) => end + AFTER_PAUSE_MS > now)
  const pauses = (await withHeirs(ledger, recent))
    .flatMap(({ name, heirs = [], end }) => [name, ...heirs].map((one) => ({ name: one, end })))
    .filter(({ name }) => hasHandler(name))
  const queue: Queue = {
    ...sending,
    consumer,
    now,
    seemsEmpty,
    keepsUp: hasCounts && visible === 0 && pauses.length === 0,
    receivedWithinMs: visibilityMs + (delayed > 0 ? LONGEST_DELAY_MS : 0),
    retentionMs,
    pauses,
    checkBlock: createBlockCheck(system, { consumer, visibilityMs, hasHandler }),
  }

  const remains: Remnant[] = []
  for (const event of candidates) {
    const verdict = await decide(queue, event)
    if (verdict.status === 'gone') continue
    const text = reasonText(queue, event, verdict)
    remains.push({ where: 'queue', name: queueName(queueUrl), id: event.id, text, until: verdict.until })
  }
  return remains
}

/** Applies rules 2 to 7. Here and below, `rows` are the event's ledger rows for this consumer's handlers. */
async function decide(queue: Queue, event: FoundEvent): Promise<Verdict> {
  const { now, retentionMs } = queue
  const rows = ownRows(queue, event)

  // Rule 2.
  const awaiting = rows.find((row) => awaitsRedelivery(queue, row))
  if (awaiting !== undefined) return { status: 'awaits-redelivery', until: awaiting.changed + retentionMs }

  // Rule 3.
  const overdue = rows.find((row) => messageDue(row) !== undefined && now < row.changed + retentionMs)
  if (overdue !== undefined) {
    const block = await queue.checkBlock(event, overdue)
    if (block === 'blocked') return { status: 'blocked', until: overdue.changed + retentionMs }
    if (block === 'unknown') return { status: 'maybe-blocked', until: overdue.changed + retentionMs }
  }

  // Rule 4.
  const until = retentionStart(event, rows) + retentionMs
  if (hasReachedAllHandlers(queue, event, rows) || !mayHaveBeenSent(event) || until < now) return GONE

  // Rule 5.
  if (rows.length === 0 && wentToOtherQueues(queue, event)) return GONE
  if (await wasDroppedByConsumer(queue, event)) return GONE

  // Rules 6 and 7.
  return { status: queue.seemsEmpty ? 'uncounted' : 'unhandled', until }
}

function ownRows(queue: Queue, { ledgerEntries }: FoundEvent): readonly LedgerRow[] {
  return ledgerEntries.flatMap((one) => (findOwner(queue, one) === queue.consumer ? (one.row ?? []) : []))
}

/** Whether the row was closed while its message was in the queue, and the consumer may not have received it since. */
function awaitsRedelivery({ now, keepsUp, receivedWithinMs, retentionMs }: Queue, row: LedgerRow): boolean {
  const due = messageDue(row)
  if (due === undefined) return false
  return now < (keepsUp ? due + receivedWithinMs : row.changed + retentionMs)
}

/**
 * Normally, any ledger row shows that the consumer has received the message. But the message can still be queued for a
 * handler that has no row yet: a paused handler, or the new handler after `redrive --as`.
 */
function hasReachedAllHandlers({ consumer, pauses }: Queue, event: FoundEvent, rows: readonly LedgerRow[]): boolean {
  if (rows.length === 0) return false

  // A consumer notices the end of a pause up to `REFRESH_MS` late.
  const arrivedBefore = (end: number): boolean => rows.some(({ changed }) => changed <= end + REFRESH_MS)
  const paused = pauses.filter(({ name, end }) => maySubscribe(consumer, name, event) && arrivedBefore(end))
  const newNames = rows.flatMap(({ movedTo }) => movedTo ?? [])

  const awaited = [...paused.map(({ name }) => name), ...newNames]
  return awaited.every((name) => rows.some((row) => selectsHandler(name, row.name)))
}

/** An event without an outbox row counts as relayed, because its row has presumably expired since the send. */
function outboxState({ row }: FoundEvent): RowState {
  return row?.summary.state ?? 'relayed'
}

function mayHaveBeenSent(event: FoundEvent): boolean {
  const state = outboxState(event)
  const accepted = event.row?.summary.accepted ?? []
  // A pending row may already have been sent, because the relay marks a row as relayed only after sending it.
  return state === 'relayed' || state === 'pending' || accepted.length > 0
}

/** Returns the time from which the queue's retention counts: when the event was written, due, or sent to a new name. */
function retentionStart({ row, ledgerEntries }: FoundEvent, rows: readonly LedgerRow[]): number {
  const created = row?.summary.created ?? ledgerEntries[0]?.row?.changed ?? 0
  const due = row?.summary.due ?? created
  const moves = rows.map(({ movedTo, changed }) => (movedTo ? changed : 0))
  return Math.max(created, due, ...moves)
}

/** The relay's record can prove this, or only make it likely. The latter is enough if the queue seems empty too. */
function wentToOtherQueues({ deliveries, consumer, seemsEmpty }: Queue, event: FoundEvent): boolean {
  const isProven = wentElsewhere(deliveries, consumer, event)
  return isProven || (seemsEmpty && wasNotMeantFor(deliveries, consumer, event))
}

/** Whether the consumer has received and deleted the message, because it has no handler for the event's type. */
async function wasDroppedByConsumer(queue: Queue, event: FoundEvent): Promise<boolean> {
  if (!queue.keepsUp || outboxState(event) !== 'relayed') return false

  const sentAt = queue.deliveries.sent.get(event.id)?.at ?? estimateLastSent(queue, event, queue.now)
  return wasDropped(queue.consumer, event, sentAt + queue.receivedWithinMs)
}

function reasonText(queue: Queue, event: FoundEvent, { status }: MayRemain): string {
  if (canStillRun(queue, event))
    return `its message may still be in the queue, where the handlers of ${queue.consumer.name} can run it. To prevent that, run \`forget\` again with --undelivered`

  switch (status) {
    case 'awaits-redelivery':
      return 'its message is deleted, without a run, when the consumer next receives it'
    case 'blocked':
      return 'its message waits behind another event of its group. It is deleted, without a run, after that event'
    case 'maybe-blocked':
      return 'its message may wait behind another event of its group. The group is too long to check, or access was denied'
    case 'uncounted':
      return `it was just sent, and ${queue.consumer.name} has not handled it. The queue seems empty, but SQS counts late. Run \`forget\` again in ${pluralize(COUNT_LAG_MS / 60_000, 'minute')}`
    case 'unhandled':
      return unhandledText(queue, event)
  }
}

/**
 * Whether the row `<consumer>/-` was closed while its message was in the queue. Handlers do not read that row, so only
 * the tombstone of `--undelivered` stops them.
 */
function canStillRun(queue: Queue, event: FoundEvent): boolean {
  if (event.isEnded) return false
  const rows = ownRows(queue, event).filter((row) => isConsumerWide(row.name) && stateOf(row) !== 'moved')
  return rows.some((row) => messageDue(row) !== undefined)
}

/**
 * If consumers share a ledger, only the `consumer/` prefix of a ledger row shows which of them handled the event. A row
 * that matches no known consumer may be this consumer's, so the text then asks the operator to correct the names.
 */
function unhandledText(queue: Queue, { ledgerEntries }: FoundEvent): string {
  const { consumer } = queue
  const inLedger = ledgerEntries.filter(({ ledger }) => ledger.tableName === consumer.ledgerTable)
  const ownerless = inLedger.find((one) => findOwner(queue, one) === undefined)
  const hasOwnRow = inLedger.some((one) => findOwner(queue, one) === consumer)

  if (ownerless === undefined || hasOwnRow)
    return `${consumer.name} has not handled it, and its queue is not empty. If it gets such events, run \`forget\` again when it has handled this one`
  return `the queue is not empty, and the shared ledger does not say whether ${ownerless.name} is a handler of ${consumer.name}. Give each consumer the name that it has in \`createConsumer\`, with \`consumerName\` or --consumer. Then run \`forget\` again`
}

/**
 * Finds the consumer that runs a handler. If consumers share a ledger, the handler's `consumer/` prefix may not match
 * the name that the CLI has for the consumer. The handler lists that consumers record in the ledger resolve that case.
 */
function findOwner({ deliveries }: Sending, clue: HandlerClue): ConsumerResources | undefined {
  const match = matchConsumer(deliveries.consumers, clue)
  return match.status === 'found' ? match.consumers[0] : undefined
}

/** Returns the default retention of outbox rows, and each current or former one that a Region's sweeper has recorded. */
async function readOutboxRetentions(system: CheckedSystem): Promise<readonly number[]> {
  const beats = await readHeartbeats(system)
  return [KEEP_RELAYED_SECONDS, ...beats.flatMap((beat) => [keepSecondsOf(beat), beat.formerKeepSeconds ?? []].flat())]
}

/**
 * Estimates when the event was last sent to a queue, in epoch milliseconds, or returns 0 if nothing suggests a send. It
 * takes the latest of three clues:
 * - The last change of a ledger row that was closed while its message was queued. That message was sent no later.
 * - The outbox row's `due`, at which the sweeper would have sent it, minus the sweeper's delay (`GRACE_MS`).
 * - The outbox row's TTL minus its retention, because the relay sets the TTL right after sending.
 */
function estimateLastSent({ outboxRetentions }: Sending, { row, ledgerEntries }: FoundEvent, now: number): number {
  const byLedger = ledgerEntries.flatMap((one) => (one.row && messageDue(one.row) !== undefined ? one.row.changed : []))
  if (row === undefined) return Math.max(0, ...byLedger)

  const { state, due = 0, expires = 0, forgotten = 0 } = row.summary
  const byDue = due - GRACE_MS
  // A dead outbox row may still have reached a queue: one destination can reject an event that others accept.
  if (state === 'dead') return Math.max(byDue, ...byLedger)
  if (state !== 'relayed') return Math.max(0, ...byLedger)

  // Which retention applied is unknown, so try each. A time in the future is wrong, and so is the second of the
  // erasure, because then `forget` has set the TTL.
  const erasedAt = Math.floor(forgotten / 1000) * 1000
  const byTtl = outboxRetentions
    .map((seconds) => (expires - seconds) * 1000)
    .filter((at) => at < now + 1000 && at !== erasedAt)
  return Math.max(byDue, ...byTtl, ...byLedger)
}
