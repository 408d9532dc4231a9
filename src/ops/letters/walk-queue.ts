import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../base/options.ts'
import { countMessages, type DeadLetterQueue, receive, release } from '../store/sqs-queues.ts'
import { groupOf } from './read-copy.ts'

/** Gets messages that were not seen before. Returns those that it has deleted from the queue. */
type Visit = (messages: readonly Message[]) => Promise<readonly Message[]>

/** SQS returns at most ten messages of a group at a time. */
export const VISIBLE_PER_GROUP = 10
/** After this many groups in a row without a message, the search ends: somebody else is reading the queue. */
const MAX_EMPTY_GROUPS = 3
/** A search may spend this many requests in vain for each page of the first pass. That took two: receive and release. */
const EMPTY_REQUESTS_PER_PAGE = 1.6
/** So a small queue is always searched completely. */
const MIN_EMPTY_REQUESTS = 16

type WalkOptions = {
  readonly signal?: AbortSignal | undefined
  /** How many messages of a group are expected, and were not seen yet. That spares asking all other groups. */
  readonly expected?: (group: string) => number
  /** Called once before a long search: `expected` may learn of messages that have come during the first pass. */
  readonly refresh?: () => Promise<void>
  /** Does not search for other messages that the first pass has missed. */
  readonly onlyExpected?: boolean | undefined
}

/**
 * Reads a whole dead-letter queue, the messages of each group in order. At the end, the remaining messages are visible
 * to others again.
 *
 * In a FIFO queue, SQS returns no more messages of a group while some of them are in flight. So the first pass may see
 * only a part of each group. If messages are missing, groups are released and read again. That shows the first ten
 * messages of a group. `hidden` counts the messages behind them, and those that somebody else is reading.
 *
 * SQS's count can be a minute old. So messages that the ledger expects are missing whatever it says, and a count below the
 * number of messages in hand is not used. A search that finds nothing costs no more than the first pass.
 *
 * An abort ends it after the current page. Throws errors of `visit` and of the AWS SDK unchanged.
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

  /** Releases groups that fit into one page, and receives them again. Returns whether that showed new messages. */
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
    /** The last group of a full page is the most likely to have more. */
    const cut = new Set<string>()
    // In a long pass, messages become visible and come again. After a whole round of known ones, there are no new ones.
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
      // A page has at most one such group, so asking all of them costs no more than the first pass.
      const isLikely = some.some((group) => cut.has(group))
      if ((inVain >= allowed && !isLikely) || !isMissing()) break
      await search(some)
    }
    const full = groups.filter(isFull)
    if (!Number.isFinite(total)) return { hidden: full.length === 0 ? 0 : explained() + full.length }
    // SQS may still count what was just deleted. If no group hides anything, the count from before limits that error.
    const counted = full.length > 0 ? total : Math.min(total, before ?? total)
    return { hidden: Math.max(explained(full), counted - seen) }
  } finally {
    await release(queue, inHand.groups().flatMap(inHand.handles))
  }
}

/** Packs groups so that a chunk has room for all their messages, and for one more. */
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
  /** Adds a page of messages, and returns the new ones. */
  readonly take: (page: readonly Message[]) => readonly Message[]
  readonly drop: (messages: readonly Message[]) => void
  readonly handles: (group: string) => readonly string[]
  /** The groups that have messages in hand, the largest first. */
  readonly groups: () => readonly string[]
  readonly size: () => number
}

/** The messages that this pass has received and not deleted. It keeps only their handles, because one can have 1 MiB. */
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
