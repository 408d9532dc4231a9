import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../base/queue-urls.ts'
import { countMessages, type DeadLetterQueue, receiveFromDlq, releaseInDlq } from '../store/sqs-queues.ts'
import { type InFlightMessages, trackInFlightMessages } from './in-flight-messages.ts'
import { groupOf } from './read-copy.ts'

/*
 * How do you read all of a dead-letter queue (DLQ) without deleting its messages? A FIFO queue returns no more messages
 * of a group while some are in flight. If a batch has only the first three of a group's five messages, the other two
 * are missed. To *search* the group, we make those three visible and receive again, and SQS returns all five.
 *
 *   1. Receive until SQS returns nothing new, or only *late* messages, which have arrived since the read began.
 *   2. Search the groups in which the caller expects more messages.
 *   3. Unless SQS's count shows that all messages were received or are expected, search the other groups too.
 *   4. Estimate how many messages stayed `hidden`.
 *
 * A search cannot get past a group's tenth message. A group with ten messages in flight is *full*, and is not searched.
 * The requests of a search that finds nothing are *wasted*. They have a budget, so that in a large queue they cost
 * less than step 1.
 */

/** SQS returns at most ten messages of a group at a time. */
export const VISIBLE_PER_GROUP = 10
/** The budget of wasted requests, per batch of step 1. That batch itself cost 2 requests: a receive and a release. */
const EMPTY_REQUESTS_PER_PAGE = 1.6
/** The smallest budget of wasted requests, so that a small queue is searched completely. */
const MIN_EMPTY_REQUESTS = 16
/** Searching ends if released messages fail to come back this often in a row. Another process probably takes them. */
const MAX_EMPTY_GROUPS = 3
/** Step 1 ends after this many batches in a row that have only late messages. One may lack older ones by chance. */
const MAX_LATE_BATCHES = 2

/** Called with each batch of newly received messages. Returns those that it has deleted from the queue. */
type Visit = (messages: readonly Message[]) => Promise<readonly Message[]>

type WalkOptions = {
  readonly signal?: AbortSignal | undefined
  /** Times the read, to tell late messages. Without it, step 1 goes on for as long as messages keep arriving. */
  readonly now?: () => number
  /** Returns how many messages of a group the caller expects in the DLQ, but has not received yet. */
  readonly expected?: (group: string) => number
  /** Called once before a long step 3, so that the caller can add the latest dead letters to `expected`. */
  readonly refresh?: () => Promise<void>
  /** Omits step 3. */
  readonly onlyExpected?: boolean | undefined
}

/** The state of one call of `walkDeadLetters`. */
type Walk = {
  readonly queue: DeadLetterQueue
  readonly visit: Visit
  readonly signal: AbortSignal | undefined
  readonly inFlight: InFlightMessages
  /** How many different messages were received, including those that `visit` has deleted. */
  received: number
  /** How many of those were sent after step 1 began. */
  late: number
  /** The ms since step 1 began. */
  readonly elapsed: () => number
  /** How many receives and releases were sent. */
  requests: number
  wastedRequests: number
  /** How often in a row released messages did not come back. */
  emptyInARow: number
}

/** What is known after step 1. */
type SearchPlan = {
  /** The groups that have messages in flight. Empty for a standard queue, which needs no search. */
  readonly groups: readonly string[]
  /** The groups whose message was the last of a batch of ten. They probably have more. */
  readonly cutOff: ReadonlySet<string>
  readonly expected: (group: string) => number
  /** How many messages there are to receive in all, according to SQS. Undefined if its count is unusable. */
  readonly total: number | undefined
  readonly maxWastedRequests: number
}

/**
 * Reads an entire DLQ, in order within each group. Messages that `visit` does not delete are made visible again at the
 * end. `hidden` estimates the messages behind a group's first ten, and any that another process is reading.
 *
 * An abort takes effect after the current batch. Errors from `visit` and the AWS SDK are thrown unchanged.
 */
export async function walkDeadLetters(
  queue: DeadLetterQueue,
  visit: Visit,
  { signal, now = () => 0, expected = () => 0, refresh, onlyExpected }: WalkOptions = {},
): Promise<{ readonly hidden: number }> {
  const inFlight = trackInFlightMessages()
  const countAtStart = await countMessages(queue)
  const counters = { received: 0, late: 0, requests: 0, wastedRequests: 0, emptyInARow: 0 }
  const begun = now()
  const walk: Walk = { queue, visit, signal, inFlight, elapsed: () => now() - begun, ...counters }

  try {
    const { cutOff } = await receiveUntilNothingNew(walk, countAtStart)
    if (signal?.aborted) return { hidden: 0 }

    const plan: SearchPlan = {
      groups: isFifo(queue.queueUrl) ? inFlight.groups() : [],
      cutOff,
      expected,
      total: await readTotal(walk),
      maxWastedRequests: Math.max(MIN_EMPTY_REQUESTS, walk.requests * EMPTY_REQUESTS_PER_PAGE),
    }
    await searchExpected(walk, plan, plan.groups)
    if (!onlyExpected) await searchUnexpected(walk, plan, refresh)

    return { hidden: estimateHidden(walk, plan, countAtStart) }
  } finally {
    await releaseInDlq(queue, inFlight.groups().flatMap(inFlight.handlesOf))
  }
}

/**
 * Step 1. During a long read, visibility timeouts expire and SQS returns the same messages again. So this also ends
 * once there are more repeats in a row than messages in flight.
 *
 * A full batch of late messages says nothing about older ones, unless SQS's count shows that those were all received.
 */
async function receiveUntilNothingNew(
  walk: Walk,
  countAtStart = Number.POSITIVE_INFINITY,
): Promise<Pick<SearchPlan, 'cutOff'>> {
  const cutOff = new Set<string>()
  let repeatsInARow = 0
  let lateInARow = 0

  while (repeatsInARow <= walk.inFlight.size() && lateInARow < MAX_LATE_BATCHES && !walk.signal?.aborted) {
    const { batch, repeats, late } = await receiveBatch(walk)
    if (batch.length === 0) break

    const tenth = batch[VISIBLE_PER_GROUP - 1]
    if (tenth !== undefined) cutOff.add(groupOf(tenth) ?? '')
    repeatsInARow = repeats === batch.length ? repeatsInARow + repeats : 0

    const mayHaveOlder = tenth !== undefined && walk.received - walk.late < countAtStart
    lateInARow = !mayHaveOlder && late === batch.length ? lateInARow + 1 : 0
  }
  return { cutOff }
}

/** SQS's count can be a minute old. It is unusable if it cannot be read, or is below the number in flight. */
async function readTotal({ queue, received, inFlight }: Walk): Promise<number | undefined> {
  const count = await countMessages(queue)
  if (count === undefined || count < inFlight.size()) return undefined
  const deleted = received - inFlight.size()
  return deleted + count
}

/** Step 2. The budget applies only once SQS's count says that all messages were received. */
async function searchExpected(walk: Walk, plan: SearchPlan, groups: readonly string[]): Promise<void> {
  for (const group of groups) {
    const isWorthSearching = mayHaveMoreThan(plan, walk.received) || hasBudget(walk, plan)
    if (plan.expected(group) > 0 && isWorthSearching) await search(walk, [group])
  }
}

/** Step 3. It searches several small groups with one request, and begins with the groups that were cut off. */
async function searchUnexpected(walk: Walk, plan: SearchPlan, refresh: WalkOptions['refresh']): Promise<void> {
  const { groups, cutOff, expected } = plan
  const mayHaveUnexpected = (): boolean => mayHaveMoreThan(plan, walk.received + countExpected(plan, groups))

  // With this many groups, it is cheaper to ask the caller where the new messages are.
  if (groups.length > MIN_EMPTY_REQUESTS && mayHaveUnexpected()) {
    const notExpectedSoFar = groups.filter((group) => expected(group) === 0)
    await refresh?.()
    await searchExpected(walk, plan, notExpectedSoFar)
  }

  const notFull = groups.filter((group) => !isFull(walk, group))
  const cutOffFirst = notFull.toSorted((a, b) => Number(cutOff.has(b)) - Number(cutOff.has(a)))
  for (const chunk of inChunks(walk, cutOffFirst)) {
    // Groups that were cut off need no budget, because there is at most one per batch.
    const isWorthSearching = chunk.some((group) => cutOff.has(group)) || hasBudget(walk, plan)
    if (!isWorthSearching || !mayHaveUnexpected()) break
    await search(walk, chunk)
  }
}

/** Step 4. `countAtStart` is SQS's count from before step 1, if it could be read. */
function estimateHidden(walk: Walk, plan: SearchPlan, countAtStart: number | undefined): number {
  const { groups, total } = plan
  const full = groups.filter((group) => isFull(walk, group))

  if (full.length === 0) {
    if (total === undefined) return 0
    // `total` is too high if SQS still counted messages that `visit` had just deleted.
    return Math.max(0, Math.min(total, (countAtStart ?? total) + walk.late) - walk.received)
  }

  // Without a count, assume that each full group hides one message more than the caller expects.
  if (total === undefined) return countExpected(plan, groups) + full.length
  return Math.max(countExpected(plan, full), total - walk.received)
}

/** Searches these groups together. If that finds a new message, searches each of them until it has no more. */
async function search(walk: Walk, groups: readonly string[]): Promise<void> {
  if (!canSearch(walk, groups)) return

  const requestsBefore = walk.requests
  if ((await releaseAndReceive(walk, groups)) === 'nothing-new') {
    walk.wastedRequests += walk.requests - requestsBefore
    return
  }

  for (const group of groups) {
    while (canSearch(walk, [group])) {
      if ((await releaseAndReceive(walk, [group])) === 'nothing-new') break
    }
  }
}

/** One group comes back in one batch. Several may not, so for those it receives until their messages are back. */
async function releaseAndReceive(walk: Walk, groups: readonly string[]): Promise<'found-new' | 'nothing-new'> {
  const receivedBefore = walk.received
  const released = groups.flatMap(walk.inFlight.handlesOf)
  await releaseInDlq(walk.queue, released)
  walk.requests += 1

  let cameBack = 0
  do {
    const { batch, repeats } = await receiveBatch(walk)
    walk.emptyInARow = batch.length === 0 && released.length > 0 ? walk.emptyInARow + 1 : 0
    if (batch.length === 0) break
    cameBack += repeats
  } while (groups.length > 1 && cameBack < released.length && !walk.signal?.aborted)

  return walk.received > receivedBefore ? 'found-new' : 'nothing-new'
}

type Received = { readonly batch: readonly Message[]; readonly repeats: number; readonly late: number }

/** Receives one batch, and visits its new messages. `repeats` counts the others, which were already in flight. */
async function receiveBatch(walk: Walk): Promise<Received> {
  const { queue, inFlight, visit } = walk
  const elapsed = walk.elapsed()
  const batch = await receiveFromDlq(queue)
  const fresh = inFlight.add(batch)
  const late = fresh.filter((message) => isLate(message, elapsed)).length
  walk.requests += 1
  walk.received += fresh.length
  walk.late += late

  if (fresh.length > 0) inFlight.remove(await visit(fresh))
  return { batch, repeats: batch.length - fresh.length, late }
}

/** Splits groups into chunks with at most nine messages in flight, which leaves room in a batch for a missed one. */
function inChunks({ inFlight }: Walk, groups: readonly string[]): readonly (readonly string[])[] {
  const chunks: { readonly groups: string[]; size: number }[] = []
  for (const group of groups) {
    const size = inFlight.handlesOf(group).length
    const last = chunks.at(-1)
    if (last !== undefined && last.size + size < VISIBLE_PER_GROUP) {
      last.groups.push(group)
      last.size += size
    } else chunks.push({ groups: [group], size })
  }
  return chunks.map((chunk) => chunk.groups)
}

function canSearch(walk: Walk, groups: readonly string[]): boolean {
  if (walk.signal?.aborted || walk.emptyInARow >= MAX_EMPTY_GROUPS) return false
  return !groups.some((group) => isFull(walk, group))
}

/**
 * Whether a message is younger than the read. It compares two durations, because the local clock can differ from that
 * of SQS. Only a first receive shows a message's age, and a message that SQS has moved has had that in another queue.
 */
function isLate({ Attributes = {} }: Message, elapsed: number): boolean {
  const { ApproximateReceiveCount, ApproximateFirstReceiveTimestamp, SentTimestamp } = Attributes
  if (ApproximateReceiveCount !== '1' || Attributes.DeadLetterQueueSourceArn !== undefined) return false
  return Math.max(0, Number(ApproximateFirstReceiveTimestamp) - Number(SentTimestamp)) < elapsed
}

const isFull = ({ inFlight }: Walk, group: string): boolean => inFlight.handlesOf(group).length >= VISIBLE_PER_GROUP

const hasBudget = (walk: Walk, plan: SearchPlan): boolean => walk.wastedRequests < plan.maxWastedRequests

const mayHaveMoreThan = ({ total }: SearchPlan, count: number): boolean => total === undefined || total > count

const countExpected = ({ expected }: SearchPlan, groups: readonly string[]): number =>
  groups.reduce((sum, group) => sum + expected(group), 0)
