import type { Message } from '@aws-sdk/client-sqs'
import { sha256 } from '../../event/event.ts'
import { isFifo } from '../../options.ts'
import { countMessages, type DeadLetterQueue, receive, release, remove, send } from '../sqs-queues.ts'
import { groupOf, planRedrive, type Renamed, readDeadLetter } from './read-copy.ts'

/** Gets messages that were not seen before. Returns those that it has deleted from the queue. */
type Visit = (messages: readonly Message[]) => Promise<readonly Message[]>

/** SQS returns at most ten messages of a group at a time. */
const SHOWN_OF_GROUP = 10
/** After this many groups in a row without a message, the search ends: somebody else is reading the queue. */
const SILENT_GROUPS = 3

/**
 * Reads a whole dead-letter queue, the messages of each group in order. At the end, the remaining messages are visible
 * to others again.
 *
 * In a FIFO queue, SQS returns no more messages of a group while some of them are in flight. So the first pass may see
 * only a part of each group. If the queue has more messages than were seen, each group is released and read again, by
 * itself. That shows the first ten messages of a group. `hidden` counts the messages behind them, by SQS's approximate
 * count.
 *
 * An abort ends it after the current page. Throws errors of `visit` and of the AWS SDK unchanged.
 */
export async function walkDeadLetters(
  queue: DeadLetterQueue,
  visit: Visit,
  signal?: AbortSignal,
): Promise<{ readonly hidden: number }> {
  const hold = createHold()
  try {
    while (!signal?.aborted) {
      const page = hold.take(await receive(queue))
      if (!page.goOn) break
      hold.drop(await visit(page.fresh))
    }
    return { hidden: isFifo(queue.queueUrl) ? await askByGroup(queue, { hold, visit, signal }) : 0 }
  } finally {
    await release(queue, hold.handles())
  }
}

type Asked = { readonly hold: Hold; readonly visit: Visit; readonly signal: AbortSignal | undefined }

/** Returns the number of messages that are in the queue and were not seen. */
async function askByGroup(queue: DeadLetterQueue, { hold, visit, signal }: Asked): Promise<number> {
  let missing = (await countMessages(queue)) - hold.handles().length
  let silent = 0
  for (const group of hold.groups()) {
    if (missing <= 0 || silent === SILENT_GROUPS || signal?.aborted) break
    await release(queue, hold.handles(group))
    const messages = await receive(queue)
    silent = messages.length === 0 ? silent + 1 : 0
    const { fresh } = hold.take(messages)
    if (fresh.length > 0) hold.drop(await visit(fresh))
    missing -= fresh.length
  }
  return Math.max(0, missing)
}

type Hold = {
  /** Adds a page of messages. `goOn`: the queue may have more. */
  readonly take: (page: readonly Message[]) => { readonly fresh: readonly Message[]; readonly goOn: boolean }
  readonly drop: (messages: readonly Message[]) => void
  /** The receipt handles of one group, or of all. */
  readonly handles: (group?: string) => readonly string[]
  /** The groups that may have more messages, the largest first. */
  readonly groups: () => readonly string[]
}

/**
 * The messages that this pass has received and not deleted. It keeps only their handles, because a message can have 1
 * MiB. In a long pass, they become visible and are received again. After a whole round of known messages, the queue has
 * no new ones.
 */
function createHold(): Hold {
  const held = new Map<string, { readonly handle: string; readonly group: string }>()
  let known = 0
  return {
    take: (page) => {
      const fresh = page.filter(({ MessageId = '' }) => !held.has(MessageId))
      for (const message of page) {
        const { MessageId = '', ReceiptHandle: handle = '' } = message
        held.set(MessageId, { handle, group: groupOf(message) ?? '' })
      }
      known = fresh.length > 0 ? 0 : known + page.length
      return { fresh, goOn: page.length > 0 && known <= held.size }
    },
    drop: (messages) => {
      for (const { MessageId = '' } of messages) held.delete(MessageId)
    },
    handles: (group) =>
      [...held.values()].flatMap((one) => (group === undefined || one.group === group ? [one.handle] : [])),
    groups: () => {
      const sizes = new Map<string, number>()
      for (const { group } of held.values()) sizes.set(group, (sizes.get(group) ?? 0) + 1)
      const open = [...sizes].filter(([, size]) => size < SHOWN_OF_GROUP)
      return open.sort(([, a], [, b]) => b - a).map(([group]) => group)
    },
  }
}

/** The messages that this pass has sent back to their queue, and that became dead letters again. */
type Returns = { readonly has: (message: Message) => boolean; readonly add: (message: Message) => void }

/**
 * If a handler still fails, its message comes back at once. Without this check, a pass would redrive it again and
 * again. A message has come back if it has the same body and handlers as one that was sent, and is newer by SQS's
 * clock.
 */
export function createReturns(): Returns {
  const received = new Map<string, number>()
  const nameOf = (handlers: readonly string[], { Body }: Message): string => sha256(`${handlers.join()} ${Body}`)
  // A message that SQS moved names no handler. It comes back as one message for each handler that fails.
  const namesOf = (message: Message): string[] =>
    [readDeadLetter(message).handlers, []].map((handlers) => nameOf(handlers, message))
  return {
    has: (message) => {
      const sent = Number(message.Attributes?.SentTimestamp)
      return namesOf(message).some((name) => sent >= (received.get(name) ?? Number.POSITIVE_INFINITY))
    },
    add: (message) =>
      received.set(
        nameOf(readDeadLetter(message).handlers, message),
        Number(message.Attributes?.ApproximateFirstReceiveTimestamp),
      ),
  }
}

/** Sends messages back to their queue. Returns those that it has deleted from the dead-letter queue. */
type Mover = (queue: DeadLetterQueue, messages: readonly Message[]) => Promise<readonly Message[]>

/**
 * Creates the mover for one pass. After its queue refuses a message, the rest of that group stays, also on later pages.
 * A message is deleted only after its queue has accepted it. If the process crashes in between, it is in both queues.
 * If it is then sent again, SQS drops it within five minutes, and the ledger recognizes it later. `as`: see {@link
 * redriveEntry}.
 */
export function createMover(as?: Renamed): Mover {
  const stuck = new Set<string>()
  return async (queue, messages) => {
    const groupIn = (message: Message): string => `${queue.queueUrl} ${groupOf(message) ?? message.MessageId}`
    const moved: Message[] = []
    for (const request of planRedrive(messages)) {
      const free = request.filter((message) => !stuck.has(groupIn(message)))
      const accepted = await send(queue, free, as)
      for (const message of free) if (!accepted.includes(message)) stuck.add(groupIn(message))
      moved.push(...(await remove(queue, accepted)))
    }
    return moved
  }
}
