import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../base/options.ts'
import { countMessages, type DeadLetterQueue, receive, release } from '../store/sqs-queues.ts'
import { groupOf } from './read-copy.ts'

/** Called with each batch of newly received messages. Returns those that it has deleted from the queue. */
type Visit = (messages: readonly Message[]) => Promise<readonly Message[]>

/** SQS returns at most ten messages of a group at a time. */
export const VISIBLE_PER_GROUP = 10
/**
 * The search makes a group's messages visible, and expects to receive them again. After this many empty receives in a
 * row it stops, because another process is probably reading the queue.
 */
const MAX_EMPTY_GROUPS = 3
/**
 * After a first pass over the DLQ, a second pass looks for missed messages. It may waste this many requests per batch
 * of the first pass. The value is below 2, which is what a batch cost in the first pass (receive and release).
 */
const EMPTY_REQUESTS_PER_PAGE = 1.6
/**
 * The search for missed messages may always make this many requests that find nothing, so that a small queue is
 * searched completely.
 */
const MIN_EMPTY_REQUESTS = 16

type WalkOptions = {
  readonly signal?: AbortSignal | undefined
  /**
   * Returns how many expected messages of a group have not been received yet, so that the search can focus on those
   * groups.
   */
  readonly expected?: (group: string) => number
  /**
   * Called once before a long search, so that the caller can update `expected` with messages that arrived during the
   * first pass.
   */
  readonly refresh?: () => Promise<void>
  /** After the first pass, searches only for the messages that `expected` reports. */
  readonly onlyExpected?: boolean | undefined
}

/**
 * Reads an entire DLQ, in order within each group. Undeleted messages are made visible again at the end.
 *
 * A FIFO queue returns no more messages of a group while some are in flight, so the first pass may see only part of
 * each group. If messages are missing, groups are released and received again, which reveals up to ten messages per
 * group. `hidden` counts the messages beyond those, and any that another process is reading.
 *
 * SQS's message count can be a minute old. It is therefore ignored if it is lower than the number of messages currently
 * held, and expected messages are searched for regardless of it. An unsuccessful search costs no more than the first
 * pass.
 *
 * An abort takes effect after the current batch. Errors from `visit` and the AWS SDK are thrown unchanged.
 */
export async function walkDeadLetters(
  queue: DeadLetterQueue,
  visit: Visit,
  { signal, expected = () => 0, refresh, onlyExpected }: WalkOptions = {},
): Promise<{ readonly hidden: number }> {
  const inHand = trackInFlightMessages()
  let seen = 0
  let requests = 0
  const readPage = async (): Promise<{ readonly page: readonly Message[]; readonly fresh: number }> => {
    const page = await receive(queue)
    const fresh = inHand.take(page)
    requests += 1
    seen += fresh.length
    if (fresh.length > 0) inHand.drop(await visit(fresh))
    return { page, fresh: fresh.length }
  }
  const isFull = (group: string): boolean => inHand.handles(group).length >= VISIBLE_PER_GROUP
  let silent = 0
  const canGoOn = (): boolean => silent < MAX_EMPTY_GROUPS && !signal?.aborted

  /**
   * Makes these groups' messages visible and receives them again. They must fit into one batch. Returns whether any new
   * messages appeared.
   */
  const readAgain = async (groups: readonly string[]): Promise<boolean> => {
    const [handles, before] = [groups.flatMap(inHand.handles), seen]
    await release(queue, handles)
    requests += 1
    let known = 0
    do {
      const { page, fresh } = await readPage()
      silent = page.length === 0 && handles.length > 0 ? silent + 1 : 0
      if (page.length === 0) break
      known += page.length - fresh
    } while (known < handles.length && groups.length > 1 && !signal?.aborted)
    return seen > before
  }
  let inVain = 0
  const search = async (groups: readonly string[]): Promise<void> => {
    const before = requests
    if (groups.some(isFull) || !canGoOn()) return
    if (!(await readAgain(groups))) inVain += requests - before
    else for (const group of groups) while (!isFull(group) && canGoOn() && (await readAgain([group])));
  }

  try {
    const before = await countMessages(queue)
    /**
     * The group of the last message in each full batch. The limit of ten per receive probably cut these groups off, so
     * they are searched first.
     */
    const cut = new Set<string>()
    // During a long read, visibility timeouts expire and SQS returns the same messages again. `known` counts such
    // repeats in a row. Once it exceeds the number of messages held, nothing new is left.
    for (let known = 0; known <= inHand.size() && !signal?.aborted; ) {
      const { page, fresh } = await readPage()
      if (page.length === 0) break
      for (const last of page.slice(VISIBLE_PER_GROUP - 1)) cut.add(groupOf(last) ?? '')
      known = fresh > 0 ? 0 : known + page.length
    }
    if (signal?.aborted) return { hidden: 0 }
    const allowed = Math.max(MIN_EMPTY_REQUESTS, requests * EMPTY_REQUESTS_PER_PAGE)
    const groups = isFifo(queue.queueUrl) ? inHand.groups() : []
    const count = (await countMessages(queue)) ?? -1
    const total = count < inHand.size() ? Number.POSITIVE_INFINITY : seen - inHand.size() + count
    const explained = (some = groups): number => some.reduce((sum, group) => sum + expected(group), 0)
    const searchExpected = async (some: readonly string[]): Promise<void> => {
      for (const group of some) if (expected(group) > 0 && (seen < total || inVain < allowed)) await search([group])
    }
    const isMissing = (): boolean => !onlyExpected && seen + explained() < total

    await searchExpected(groups)
    if (groups.length > MIN_EMPTY_REQUESTS && isMissing()) {
      const calm = groups.filter((group) => expected(group) === 0)
      await refresh?.()
      await searchExpected(calm)
    }
    const likelyFirst = groups.filter((group) => !isFull(group)).sort((a, b) => Number(cut.has(b)) - Number(cut.has(a)))
    for (const some of inChunks(likelyFirst, (group) => inHand.handles(group).length)) {
      // Groups that were cut off by a full batch probably have more messages, so search them even if the request budget
      // is spent. There is at most one per batch, which limits the cost.
      const isLikely = some.some((group) => cut.has(group))
      if ((inVain >= allowed && !isLikely) || !isMissing()) break
      await search(some)
    }
    const full = groups.filter(isFull)
    if (!Number.isFinite(total)) return { hidden: full.length === 0 ? 0 : explained() + full.length }
    // SQS's count may still include messages that were just deleted, so cap it at the count from before the read. Skip
    // the cap if a group returned ten messages, because more may really be hidden behind those.
    const counted = full.length > 0 ? total : Math.min(total, before ?? total)
    return { hidden: Math.max(explained(full), counted - seen) }
  } finally {
    await release(queue, inHand.groups().flatMap(inHand.handles))
  }
}

/**
 * Splits message groups into chunks with at most nine already received messages. A receive returns up to ten, so
 * rereading a chunk leaves room for a missed message.
 */
function inChunks(groups: readonly string[], sizeOf: (group: string) => number): readonly (readonly string[])[] {
  const chunks: string[][] = []
  let size = VISIBLE_PER_GROUP
  for (const group of groups) {
    size += sizeOf(group)
    if (size >= VISIBLE_PER_GROUP) {
      chunks.push([])
      size = sizeOf(group)
    }
    chunks.at(-1)?.push(group)
  }
  return chunks
}

type InFlightMessages = {
  /** Records a batch of received messages, and returns those not seen before. */
  readonly take: (page: readonly Message[]) => readonly Message[]
  readonly drop: (messages: readonly Message[]) => void
  readonly handles: (group: string) => readonly string[]
  /** Returns the groups that have in-flight messages, largest first. */
  readonly groups: () => readonly string[]
  readonly size: () => number
}

/**
 * Tracks the messages that were received and not deleted. Stores only receipt handles, because a message can be up to 1
 * MiB.
 */
function trackInFlightMessages(): InFlightMessages {
  const groups = new Map<string, Map<string | undefined, string>>()
  let size = 0
  const groupFor = (message: Message): Map<string | undefined, string> => {
    const name = groupOf(message) ?? ''
    const group = groups.get(name) ?? new Map()
    groups.set(name, group)
    return group
  }
  return {
    take: (page) => {
      const fresh = page.filter((message) => !groupFor(message).has(message.MessageId))
      for (const message of page) groupFor(message).set(message.MessageId, message.ReceiptHandle ?? '')
      size += fresh.length
      return fresh
    },
    drop: (messages) => {
      for (const message of messages) if (groupFor(message).delete(message.MessageId)) size -= 1
    },
    handles: (group) => [...(groups.get(group)?.values() ?? [])],
    groups: () =>
      [...groups]
        .filter(([, group]) => group.size > 0)
        .sort(([, a], [, b]) => b.size - a.size)
        .map(([name]) => name),
    size: () => size,
  }
}
