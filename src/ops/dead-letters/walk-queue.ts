import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../options.ts'
import { countMessages, type DeadLetterQueue, receive, release } from '../sqs-queues.ts'
import { groupOf } from './read-copy.ts'

/** Gets messages that were not seen before. Returns those that it has deleted from the queue. */
type Visit = (messages: readonly Message[]) => Promise<readonly Message[]>

/** SQS returns at most ten messages of a group at a time. */
const SHOWN_OF_GROUP = 10
/** After this many groups in a row without a message, the search ends: somebody else is reading the queue. */
const SILENT_GROUPS = 3

type WalkOptions = {
  readonly signal?: AbortSignal | undefined
  /** How many messages of a group are expected, and were not seen yet. That spares asking all other groups. */
  readonly expected?: (group: string) => number
  /** Does not search for other messages that the first pass has missed. */
  readonly onlyExpected?: boolean | undefined
}

/**
 * Reads a whole dead-letter queue, the messages of each group in order. At the end, the remaining messages are visible
 * to others again.
 *
 * In a FIFO queue, SQS returns no more messages of a group while some of them are in flight. So the first pass may see
 * only a part of each group. If the queue has more messages than were seen, each group is released and read again, by
 * itself. That shows the first ten messages of a group. `hidden` counts the messages behind them, and those that somebody
 * else is reading, by SQS's approximate count.
 *
 * An abort ends it after the current page. Throws errors of `visit` and of the AWS SDK unchanged.
 */
export async function walkDeadLetters(
  queue: DeadLetterQueue,
  visit: Visit,
  { signal, expected = () => 0, onlyExpected }: WalkOptions = {},
): Promise<{ readonly hidden: number }> {
  const inHand = createHand()
  let seen = 0
  const readPage = async (): Promise<{ readonly received: number; readonly fresh: number }> => {
    const page = await receive(queue)
    const fresh = inHand.take(page)
    seen += fresh.length
    if (fresh.length > 0) inHand.drop(await visit(fresh))
    return { received: page.length, fresh: fresh.length }
  }
  const isFull = (group: string): boolean => inHand.handles(group).length >= SHOWN_OF_GROUP
  let silent = 0
  const readGroup = async (group: string): Promise<void> => {
    while (!isFull(group) && silent < SILENT_GROUPS && !signal?.aborted) {
      const handles = inHand.handles(group)
      await release(queue, handles)
      const { received, fresh } = await readPage()
      silent = received === 0 && handles.length > 0 ? silent + 1 : 0
      if (fresh === 0) return
    }
  }

  try {
    const before = await countMessages(queue)
    // In a long pass, messages become visible and come again. After a whole round of known ones, there are no new ones.
    for (let known = 0; known <= inHand.size() && !signal?.aborted; ) {
      const { received, fresh } = await readPage()
      if (received === 0) break
      known = fresh > 0 ? 0 : known + received
    }
    if (signal?.aborted) return { hidden: 0 }
    const groups = isFifo(queue.queueUrl) ? inHand.groups() : []
    const total = seen - inHand.size() + ((await countMessages(queue)) ?? Number.POSITIVE_INFINITY)
    for (const group of groups) if (seen < total && expected(group) > 0) await readGroup(group)
    const explained = groups.reduce((sum, group) => sum + expected(group), 0)
    for (const group of groups) if (!onlyExpected && seen + explained < total) await readGroup(group)
    const full = groups.filter(isFull).length
    if (!Number.isFinite(total)) return { hidden: full === 0 ? 0 : explained + full }
    // SQS may still count what was just deleted. If no group hides anything, the count from before limits that error.
    return { hidden: Math.max(0, (full > 0 ? total : Math.min(total, before ?? total)) - seen) }
  } finally {
    await release(queue, inHand.groups().flatMap(inHand.handles))
  }
}

type Hand = {
  /** Adds a page of messages, and returns the new ones. */
  readonly take: (page: readonly Message[]) => readonly Message[]
  readonly drop: (messages: readonly Message[]) => void
  readonly handles: (group: string) => readonly string[]
  /** The groups that have messages in hand, the largest first. */
  readonly groups: () => readonly string[]
  readonly size: () => number
}

/** The messages that this pass has received and not deleted. It keeps only their handles, because one can have 1 MiB. */
function createHand(): Hand {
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
