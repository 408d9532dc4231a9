import { omitUndefined } from '../../base/members.ts'
import { LONGEST_CALL_MS } from '../../base/time-budget.ts'
import { READ_AGE_MS } from '../../dispatch/relay-rows.ts'
import { messageDue, stateOf } from '../../ledger/format/state.ts'
import { readEffects } from '../../ledger/operations/dynamo-pages.ts'
import { REFRESH_MS, readPauseEnds } from '../../ledger/pauses/dynamo-pauses.ts'
import { GRACE_MS, KEEP_RELAYED_SECONDS, type RowNames } from '../../table/row.ts'
import { type FoundEvent, hasNames, hasUnreadableBody } from '../find/find-event.ts'
import type { Search } from '../find/search.ts'
import { pluralize } from '../format.ts'
import { readHeartbeats } from '../store/dynamo-outbox-rows.ts'
import {
  deadLetterQueues,
  LONGEST_RETENTION_MS,
  type QueueTimes,
  queueName,
  readDepthWithDelayed,
  readQueueTimes,
} from '../store/sqs-queues.ts'
import { eachCopy } from '../stored-messages/each-copy.ts'
import { readStoredLetters } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, type ConsumerResources, selectsHandler } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { type HandlerClue, matchConsumer } from '../wiring/consumer-of.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { createBlockCheck } from './blocked.ts'
import { findSuspectQueues } from './delayed-copies.ts'
import {
  type Deliveries,
  maySubscribe,
  readDeliveries,
  wasDropped,
  wasNotMeantFor,
  wentElsewhere,
} from './deliveries.ts'
import { type EraseResult, idsOf, isOpen } from './erase.ts'

/** A place that may still contain an event's data after `forget`. */
export type Remnant = {
  readonly where: 'outbox' | 'ledger' | 'queue' | 'dead-letter queue'
  /** The table or queue. */
  readonly name: string
  /** The event's id. */
  readonly id?: string
  /** Why the data may remain, and what to do about it. */
  readonly text: string
  /** The latest time at which the data will be deleted, in epoch milliseconds. */
  readonly until?: number
}

/**
 * Yields warnings about event data that `forget` cannot reach, because it is stored under another id or in an unknown
 * table.
 */
export function* unreachableData(
  { ledgerTables }: CheckedSystem,
  { row, ledgerEntries }: FoundEvent,
): Generator<string> {
  if (ledgerEntries.length > 0) {
    if (ledgerEntries.every((one) => stateOf(one.row) === 'moved' && one.row?.movedTo === undefined))
      yield 'the redriven message: it has a new id, so use the one in `dead-letters` or in the consumer’s log too'
    return
  }

  if (row?.summary.state === 'relayed' && hasUnreadableBody(row))
    yield 'its dead letters: only `decode` can read this row, so use the id in the consumer’s log too'
  if (row?.summary.state === 'dead' && row.summary.origin !== undefined && ledgerTables === undefined)
    yield 'error texts in the ledger of its workers: name that table with --ledger-table'
}

/** Names an event that an aborted call has not reached, or has erased only in part. */
export function notErased(
  { outboxTable = '' }: CheckedSystem,
  { id, row, ledgerEntries: [entry] }: FoundEvent,
): Remnant {
  const text = 'the erasure was stopped. Run `forget` again'
  return row === undefined && entry !== undefined
    ? { where: 'ledger', name: entry.ledger.tableName, id, text }
    : { where: 'outbox', name: outboxTable, id, text }
}

export function remnantsInTables(
  { outboxTable }: CheckedSystem,
  { id, needsScan, ledgerEntries }: FoundEvent,
): readonly Remnant[] {
  const unfound = 'its row was not found by its id, and may still exist. Add --scan, or use its source and key'
  const started = 'has just started it. Run `forget` again'
  return [
    ...(needsScan && outboxTable !== undefined
      ? [{ where: 'outbox' as const, name: outboxTable, id, text: unfound }]
      : []),
    ...ledgerEntries.filter(isOpen).map(({ ledger, name }) => ({
      where: 'ledger' as const,
      name: ledger.tableName,
      id,
      text: `${name} ${started}`,
    })),
  ]
}

/** The maximum time between the relay reading a row and its request to send the event finishing. */
const SENDING_MS = READ_AGE_MS + LONGEST_CALL_MS

/**
 * Warns if the relay may still send a pending event with its data. The relay may have read the row already, or may get
 * it from a stream record, which `forget` cannot erase.
 */
export function remnantsInRelay(
  { clock, outboxTable = '' }: CheckedSystem,
  { id, row }: FoundEvent,
): readonly Remnant[] {
  if (row?.summary.state !== 'pending') return []

  const now = clock.now()
  const { forgotten = now, created = forgotten } = row.summary
  const lastRead = Math.max(forgotten, Math.min(created, forgotten) + GRACE_MS)
  const minutes = Math.ceil((lastRead + SENDING_MS - now) / 60_000)
  const text = `the relay may have read it already. Then it is still sent and handled. Run \`forget\` again in ${pluralize(minutes, 'minute')}`
  return minutes > 0 ? [{ where: 'outbox', name: outboxTable, id, text }] : []
}

/**
 * Deletes the DLQ messages of the erased events. Also deletes any DLQ message it comes across whose dead letter is
 * already resolved. `found` contains the events as they were before the erasure.
 */
export async function eraseCopies(
  system: CheckedSystem,
  found: readonly FoundEvent[],
  erased: readonly EraseResult[],
  search: Search,
  reused?: RowNames,
): Promise<{ readonly messages: number; readonly remains: readonly Remnant[]; readonly warnings: readonly string[] }> {
  const ids = new Set(found.map(({ id }) => id))
  const letters = erased.flatMap((one) => one.letters)
  const tags = new Set(letters.map(({ tag }) => tag))
  const stored = await readStoredLetters(system, { ...search, unchecked: new Set() })
  const named = found.flatMap(({ ledgerEntries }) => ledgerEntries)

  const remains: Remnant[] = []
  const remain = async (queueUrl: string, since: number, text: string, id?: string): Promise<void> => {
    const until = since + (await retentionOf(system, queueUrl))
    remains.push({ where: 'dead-letter queue', name: queueName(queueUrl), text, until, ...omitUndefined({ id }) })
  }

  // Count these first. A copy whose delay ends between the search and a later count would be missed by both.
  const delayedSince = system.clock.now() - LONGEST_DELAY_MS - COUNT_LAG_MS
  const depths = await Promise.all(
    deadLetterQueues(system).map(({ deadLetterQueueUrl }) => readDepthWithDelayed(system.sqs, deadLetterQueueUrl)),
  )

  let messages = 0
  let seen = 0
  const { queues } = await eachCopy(
    system,
    [...stored.letters, ...letters],
    { ...search, named },
    async (copies, remove) => {
      const own = copies.filter(({ letter }) => ids.has(letter.id) || tags.has(letter.tag))
      const gone = await remove(copies.filter((copy) => own.includes(copy) || copy.kind === 'resolved'))
      for (const copy of own) {
        const { id, queueUrl = '', since } = copy.letter.item
        if (gone.includes(copy)) messages += 1
        else await remain(queueUrl, since, 'SQS did not delete its copy. Run `forget` again', id)
      }

      const missed = copies.filter((copy) => copy.kind !== 'resolved' && !own.includes(copy))
      for (const { id, item } of missed.map(({ letter }) => letter))
        if (reused !== undefined && hasNames({ id, event: item }, reused))
          await remain(
            item.queueUrl ?? '',
            item.since,
            `it has the same ${'key' in reused ? 'key' : 'sequence'}. Forget it by its id`,
            id,
          )

      seen += copies.length
      search.onProgress?.(seen)
    },
  )

  const entries = new Map(erased.map(({ event }) => [event.id, event.ledgerEntries]))
  const current = found.map((event) => ({ ...event, ledgerEntries: entries.get(event.id) ?? event.ledgerEntries }))
  const suspects = depths.some(({ delayed }) => delayed > 0)
    ? await findSuspectQueues(system, current, delayedSince)
    : []

  const warnings: string[] = []
  const allIds = new Set(found.flatMap(idsOf))
  for (const { queueUrl, hidden, unseen, leave } of queues) {
    await leave(letters)
    for (const { id, since } of unseen.filter((copy) => allIds.has(copy.id)))
      await remain(
        queueUrl,
        since,
        'its copy is behind ten others of its group, and SQS shows only ten. It is deleted when you redrive or discard those',
        id,
      )
    if (hidden > 0)
      await remain(
        queueUrl,
        system.clock.now(),
        `SQS did not show ${pluralize(hidden, 'message')}, so a copy may be there. Resolve the other dead letters, then run \`forget\` again`,
      )

    const delayed = depths.find((depth) => depth.queueUrl === queueUrl)?.delayed ?? 0
    if (delayed === 0) continue
    if (suspects.includes(queueUrl))
      await remain(
        queueUrl,
        system.clock.now(),
        `its DelaySeconds hides ${pluralize(delayed, 'message')}, so a copy may be there. Run \`forget\` again after that delay`,
      )
    else
      warnings.push(
        `The DelaySeconds of dead-letter queue ${queueName(queueUrl)} hides ${pluralize(delayed, 'message')}. Nothing suggests that the erased data is there. To be sure, run \`forget\` again after that delay.`,
      )
  }

  return { messages, remains, warnings }
}

async function retentionOf({ sqs }: CheckedSystem, queueUrl: string): Promise<number> {
  return (await readQueueTimes(sqs, queueUrl))?.retentionMs ?? LONGEST_RETENTION_MS
}

/** The limits of SQS. If a queue's times cannot be read, any shorter guess could take a queued message for deleted. */
const LONGEST_TIMES: QueueTimes = { retentionMs: LONGEST_RETENTION_MS, visibilityMs: 12 * 3_600_000 }

/** After a pause ends, SQS redelivers the waiting messages within this time, even if the pause lasted days. */
const AFTER_PAUSE_MS = 3_600_000

/**
 * SQS message counts can lag by a minute or more. A count of 0 therefore does not rule out messages sent within this
 * window.
 */
const COUNT_LAG_MS = 120_000
/** The maximum of a queue's `DelaySeconds`. */
const LONGEST_DELAY_MS = 900_000

/**
 * Returns how long the relay may keep an outbox row after sending it, in seconds. There can be several values: the
 * default, and the setting that each Region's sweeper has recorded.
 */
async function readOutboxRetentions(system: CheckedSystem): Promise<readonly number[]> {
  const beats = (await ifAllowed(readHeartbeats(system), 'heartbeats', new Set())) ?? []
  return [KEEP_RELAYED_SECONDS, ...beats.flatMap(({ keepSeconds }) => keepSeconds ?? [])]
}

/** Estimates from the tables when the event was last sent to a queue, in epoch milliseconds. */
function lastSent({ row, ledgerEntries }: FoundEvent, keeps: readonly number[], now: number): number {
  // `forget` may have marked a ledger row as erased while the event's message was still queued. That message was sent
  // no later than the row's last change.
  const closed = ledgerEntries.flatMap((one) => (one.row && messageDue(one.row) !== undefined ? one.row.changed : []))
  // An outbox row that is a dead letter may still have reached a queue: one destination can reject an event that others
  // accept.
  if (row?.summary.state === 'dead') return Math.max((row.summary.due ?? 0) - GRACE_MS, ...closed)
  if (row?.summary.state !== 'relayed') return Math.max(0, ...closed)

  const { due = 0, expires = 0, forgotten = 0 } = row.summary
  // Use the later of two estimates of the send time:
  // - `due`, the time at which the sweeper would have picked up the row, minus the sweeper's fixed delay (`GRACE_MS`).
  // - The row's TTL minus the retention period, because the relay sets the TTL right after sending. This does not apply
  //   if `forget` set the TTL.
  const marks = keeps.map((keep) => (expires - keep) * 1000).filter((at) => at < now + 1000)
  const marked = marks.filter((at) => at !== Math.floor(forgotten / 1000) * 1000)
  return Math.max(due - GRACE_MS, ...marked, ...closed)
}

const BLOCKED = {
  blocked: 'its message waits behind another event of its group. It is deleted, without a run, after that event',
  unknown:
    'its message may wait behind another event of its group. The group is too long to check, or access was denied',
}

function uncountedText({ name }: ConsumerResources): string {
  return `it was just sent, and ${name} has not handled it. The queue seems empty, but SQS counts late. Run \`forget\` again in ${pluralize(COUNT_LAG_MS / 60_000, 'minute')}`
}

/**
 * Infers from the ledgers which events may still be in a consumer's queue. SQS offers no way to search for a message or
 * delete it by id.
 */
export async function remnantsInQueues(
  system: CheckedSystem,
  events: readonly FoundEvent[],
): Promise<readonly Remnant[]> {
  if (events.length === 0 || system.consumers.length === 0) return []
  const [keeps, deliveries] = await Promise.all([readOutboxRetentions(system), readDeliveries(system, events)])
  const remains = deliveries.consumers.map((consumer) => inQueue(system, consumer, events, { keeps, deliveries }))
  return (await Promise.all(remains)).flat()
}

async function inQueue(
  system: CheckedSystem,
  consumer: WiredConsumer,
  all: readonly FoundEvent[],
  { keeps, deliveries }: { readonly keeps: readonly number[]; readonly deliveries: Deliveries },
): Promise<readonly Remnant[]> {
  const { queueUrl } = consumer
  const { visible, inFlight, delayed, unread } = await readDepthWithDelayed(system.sqs, queueUrl)
  const now = system.clock.now()
  const seemsEmpty = visible + inFlight + delayed === 0 && unread === undefined
  const suspects = seemsEmpty ? all.filter((event) => lastSent(event, keeps, now) > now - COUNT_LAG_MS) : all
  if (suspects.length === 0) return []

  const { retentionMs, visibilityMs } = (await readQueueTimes(system.sqs, queueUrl)) ?? LONGEST_TIMES
  const { ledger } = consumer
  const ownerOf = (one: HandlerClue): ConsumerResources | undefined => findOwner(deliveries, one)
  const pauses = (await readPauseEnds(ledger)).filter(
    ({ name, end }) => end + AFTER_PAUSE_MS > now && ownerOf({ name, ledger }) === consumer,
  )
  const isFlowing = visible === 0 && unread === undefined && pauses.length === 0
  const receivedWithinMs = visibilityMs + (delayed > 0 ? LONGEST_DELAY_MS : 0)
  const hasHandler = (name: string): boolean => ownerOf({ name, ledger }) === consumer
  const checkBlock = createBlockCheck(system, { consumer, visibilityMs, hasHandler })

  const judge = async (event: FoundEvent): Promise<Remnant[]> => {
    const { id, row, ledgerEntries } = event
    const place = { where: 'queue', name: queueName(queueUrl), id } as const
    const rows = ledgerEntries.flatMap((one) => (ownerOf(one) === consumer ? (one.row ?? []) : []))

    const ended = rows.find((one) => {
      const due = messageDue(one)
      if (due === undefined) return false
      const goneAt = isFlowing ? due + receivedWithinMs : one.changed + retentionMs
      return now < goneAt
    })
    if (ended !== undefined)
      return [
        {
          ...place,
          text: 'its message is deleted, without a run, when the consumer next receives it',
          until: ended.changed + retentionMs,
        },
      ]

    const closed = rows.find((one) => messageDue(one) !== undefined && now < one.changed + retentionMs)
    if (closed !== undefined) {
      const block = await checkBlock(event, closed)
      if (block !== 'free') return [{ ...place, text: BLOCKED[block], until: closed.changed + retentionMs }]
    }

    // Normally, any ledger row shows that the consumer has received the message. But the message can still be queued
    // for a handler that has no row yet: a paused handler, or the new handler after `redrive --as`. Collect those
    // handlers.
    const awaited = [
      ...pauses
        .filter(
          ({ name, end }) =>
            maySubscribe(consumer, name, event) && rows.some(({ changed }) => changed <= end + REFRESH_MS),
        )
        .map(({ name }) => name),
      ...rows.flatMap(({ movedTo }) => movedTo ?? []),
    ]
    const isReached = rows.length > 0 && awaited.every((name) => rows.some((one) => selectsHandler(name, one.name)))

    const {
      state = 'relayed',
      accepted = [],
      created = ledgerEntries[0]?.row?.changed ?? 0,
      due = created,
    } = row?.summary ?? {}
    const moveTimes = rows.map(({ movedTo, changed }) => (movedTo ? changed : 0))
    const until = Math.max(created, due, ...moveTimes) + retentionMs
    // A pending row may already have been sent, because the relay marks a row as relayed only after sending it.
    const mayBeSent = state === 'relayed' || state === 'pending' || accepted.length > 0
    if (isReached || until < now || !mayBeSent) return []
    if (rows.length === 0 && wentElsewhere(deliveries, consumer, event)) return []
    if (rows.length === 0 && seemsEmpty && wasNotMeantFor(deliveries, consumer, event)) return []

    const sentAt = deliveries.sent.get(id)?.at ?? lastSent(event, keeps, now)
    if (isFlowing && state === 'relayed' && (await wasDropped(consumer, event, sentAt + receivedWithinMs))) return []

    return [
      { ...place, text: seemsEmpty ? uncountedText(consumer) : unhandledText(consumer, ledgerEntries, ownerOf), until },
    ]
  }

  const remains: Remnant[] = []
  for (const event of suspects) remains.push(...(await judge(event)))
  return remains
}

/**
 * Finds the consumer that runs a handler. If consumers share a ledger, the handler's `consumer/` prefix may not match
 * the name that the CLI has for the consumer. The handler lists that consumers record in the ledger resolve that case.
 */
function findOwner({ consumers }: Deliveries, clue: HandlerClue): ConsumerResources | undefined {
  const match = matchConsumer(consumers, clue)
  return match.status === 'found' ? match.consumers[0] : undefined
}

/**
 * Builds the warning that the event may still be in the consumer's queue. If consumers share a ledger, only the
 * `consumer/` prefix of a ledger row shows which consumer handled the event. If a prefix matches no known consumer, the
 * warning asks the operator to correct the consumer names.
 */
function unhandledText(
  consumer: ConsumerResources,
  ledgerEntries: FoundEvent['ledgerEntries'],
  ownerOf: (one: HandlerClue) => ConsumerResources | undefined,
): string {
  const shared = ledgerEntries.filter(({ ledger }) => ledger.tableName === consumer.ledgerTable)
  const unknown = shared.find((one) => ownerOf(one) === undefined)
  if (unknown === undefined || shared.some((one) => ownerOf(one) === consumer))
    return `${consumer.name} has not handled it, and its queue is not empty. If it gets such events, run \`forget\` again when it has handled this one`
  return `the queue is not empty, and the shared ledger does not say whether ${unknown.name} is a handler of ${consumer.name}. Give each consumer the name that it has in \`createConsumer\`, with \`consumerName\` or --consumer. Then run \`forget\` again`
}

/**
 * Finds follow-up events that `forget` could not erase: those written during the call, and those in another service's
 * outbox.
 */
export async function remnantsInEffects(
  { clock, outboxTable = '' }: CheckedSystem,
  events: readonly FoundEvent[],
): Promise<readonly Remnant[]> {
  const byId = new Map(events.map((event) => [event.id, event]))
  const remains: Remnant[] = []
  for await (const { names, writtenBy, at } of readEffects(events.flatMap(({ ledgerEntries }) => ledgerEntries))) {
    const { id } = names
    const mayHaveExpired = at + KEEP_RELAYED_SECONDS * 1000 < clock.now()
    if (!byId.has(id))
      remains.push({
        where: 'outbox',
        name: outboxTable,
        id,
        text: `${writtenBy} has just written it. Run \`forget\` again`,
      })
    else if (byId.get(id)?.row === undefined && !mayHaveExpired)
      remains.push({
        where: 'outbox',
        name: `of ${writtenBy}`,
        id,
        text: 'its row is not in this outbox. Forget it there, with --system',
      })
  }

  return remains
}
