import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../base/queue-urls.ts'
import { countMessages, type DeadLetterQueue, receiveFromDlq, releaseInDlq } from '../store/sqs-queues.ts'
import { groupOf } from './read-copy.ts'

/** Called with each batch of newly received messages. Returns those that it has deleted from the queue. */
type Visit = (messages: readonly Message[]) => Promise<readonly Message[]>

/** SQS returns at most ten messages of a group at a time. */
export const VISIBLE_PER_GROUP = 10
/**
 * To find more messages of a FIFO group, the search makes the group's messages visible and receives them again. It
 * gives up after this many empty receives in a row, because another process is probably taking the messages.
 */
const MAX_EMPTY_GROUPS = 3
/**
 * Limits the cost of the second pass over a DLQ, which searches for messages that the first pass missed. It may make
 * this many unsuccessful requests per batch of the first pass. That is fewer than the 2 requests (receive and release)
 * that each batch cost in the first pass.
 */
const EMPTY_REQUESTS_PER_PAGE = 1.6
/**
 * The second pass over a DLQ searches for messages that the first pass missed. It may always make at least this many
 * unsuccessful requests, so that a small queue is searched completely.
 */
const MIN_EMPTY_REQUESTS = 16

type WalkOptions = {
  readonly signal?: AbortSignal | undefined
  /**
   * Returns how many messages of a group the caller expects in the DLQ, but has not received yet. The search for missed
   * messages starts with the groups that have any.
   */
  readonly expected?: (group: string) => number
  /**
   * Called once before a long search for missed messages. It lets the caller update `expected` with dead letters that
   * were added while the DLQ was being read.
   */
  readonly refresh?: () => Promise<void>
  /**
   * Limits the search for missed messages to those that `expected` reports, even if SQS counts more messages in the
   * DLQ.
   */
  readonly onlyExpected?: boolean | undefined
}

/**
 * Reads an entire DLQ, in order within each group. Messages that `visit` does not delete are made visible again at the
 * end.
 *
 * A FIFO queue returns no more messages of a group while some are in flight, so the first pass may see only part of
 * each group. If messages are missing, a second pass makes groups visible and receives them again, which reveals up to
 * ten messages per group. `hidden` counts the messages beyond those ten, and any that another process is reading.
 *
 * SQS's message count shows whether messages were missed, but it can be a minute old. So it is ignored if it is lower
 * than the number of messages that this call has in flight. Messages that the caller expects are searched for
 * regardless of the count. For a large queue, an unsuccessful second pass costs no more than the first.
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
    const page = await receiveFromDlq(queue)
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
   * Makes the received messages of these groups visible and receives them again, so that SQS can return further
   * messages with them. Together they must fit into one batch of ten. Returns whether any new messages appeared.
   */
  const readAgain = async (groups: readonly string[]): Promise<boolean> => {
    const handles = groups.flatMap(inHand.handles)
    const before = seen
    await releaseInDlq(queue, handles)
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
     * The groups that probably have more messages than SQS returned, because their message was the last in a full batch
     * of ten. The search for missed messages starts with these groups.
     */
    const cut = new Set<string>()
    // During a long read, visibility timeouts expire and SQS returns the same messages again. `known` counts
    // consecutive repeats. Once there are more repeats than undeleted messages, the queue has been read all the way
    // around.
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
      // A group whose message was the last in a full batch of ten probably has more messages. Search such groups even
      // if the budget for unsuccessful requests is spent. That costs little, because there is at most one per batch.
      const isLikely = some.some((group) => cut.has(group))
      if ((inVain >= allowed && !isLikely) || !isMissing()) break
      await search(some)
    }

    const full = groups.filter(isFull)
    if (!Number.isFinite(total)) return { hidden: full.length === 0 ? 0 : explained() + full.length }
    // Estimate how many messages SQS did not return. Its current count may still include messages that were just
    // deleted, so cap the total at the count from before the read. Do not cap it if a group returned the maximum of ten
    // messages, because more may really be hidden behind those.
    const counted = full.length > 0 ? total : Math.min(total, before ?? total)
    return { hidden: Math.max(explained(full), counted - seen) }
  } finally {
    await releaseInDlq(queue, inHand.groups().flatMap(inHand.handles))
  }
}

/**
 * Splits message groups into chunks that can be received again with one request. Each chunk has at most nine known
 * messages. A receive returns up to ten, which leaves room for one that was missed.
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
