import { withTimeLimit } from '../../aws/time-limit.ts'
import { errorName } from '../../base/errors.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { pluralize } from '../../base/words.ts'
import type { RowImage } from '../../table/read-row.ts'
import { readSent } from '../../table/sent.ts'
import { countAllMessages } from '../store/sqs-queues.ts'
import { classifyDelivery } from '../wiring/classify-delivery.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { isProvenFinished } from './check-rows.ts'
import { handlerRecordsOf, type VerifyContext } from './context.ts'
import { deliveriesOf, type RelayedEvent } from './deliveries.ts'
import { batchReadRecords, CONCURRENT_READS, createReader, isAccepted, type Reader } from './look-up.ts'

/*
 * Notices a purge among the events that are too recent to be reported as lost. Each unfinished event needs a message in
 * its queue, so far fewer messages than events suggest a loss. docs/internals/verify.md explains the margins.
 */

/** SQS's counts lag, so only events that were sent this long before the count are compared with it. */
const COUNT_MARGIN_MS = 5 * 60_000
/** Each unfinished event costs a query, so longer queues are left out. */
const MAX_MESSAGES = 1000

type QueueCount =
  | { readonly status: 'counted'; readonly messages: number; readonly unfinished: number }
  | { readonly status: 'unchecked'; readonly why: string }

export type RecentWatch = {
  /** Looks up the recent events among these outbox items. Never rejects: a failed read becomes a note. */
  readonly noteRows: (images: readonly RowImage[]) => Promise<void>
  readonly warnings: () => readonly string[]
  readonly notes: () => readonly string[]
}

/** Counts the messages of each queue. Call it before the scan, or a backlog that drains meanwhile would look lost. */
export async function watchRecentEvents(check: VerifyContext): Promise<RecentWatch> {
  const { now, afterMs } = check.times()
  const until = now - COUNT_MARGIN_MS
  const followed = check.recipients.all.filter(({ unknown }) => unknown === undefined)
  const counted = new Map(await Promise.all(followed.map(async (one) => [one, await countQueue(check, one)] as const)))
  /** Only the consumers that have recent events. */
  const compared = new Map<Recipient, QueueCount>()

  const isRecent = (image: RowImage): boolean => {
    const sentAt = readSent(image)?.at ?? 0
    return now - afterMs < sentAt && sentAt <= until
  }

  return {
    noteRows: async (images) => {
      const due = images
        .filter(isRecent)
        .flatMap((image) => deliveriesOf(image, check, { now, afterMs: 0 }))
        .filter((one) => one.status === 'due')
        .filter(({ recipient, event }) => !check.wasLost?.(recipient, event))

      for (const [recipient, own] of Map.groupBy(due, (one) => one.recipient)) {
        const queue = compared.get(recipient) ?? counted.get(recipient)
        if (queue?.status === 'unchecked') compared.set(recipient, queue)
        if (queue?.status !== 'counted') continue

        try {
          const events = own.map(({ event }) => event)
          const unfinished = queue.unfinished + (await countUnfinished(check, recipient, events, until))
          compared.set(recipient, { ...queue, unfinished })
        } catch (error) {
          compared.set(recipient, { status: 'unchecked', why: `its ledger could not be read (${errorName(error)})` })
        }
      }
    },
    warnings: () =>
      [...compared].flatMap(([{ name }, queue]) =>
        queue.status === 'counted' && queue.unfinished > 2 * queue.messages
          ? `${name} has not finished ${pluralize(queue.unfinished, 'recent event')}, but its queue has ${pluralize(queue.messages, 'message')}. Events may be lost, for example after a purge.`
          : [],
      ),
    notes: () =>
      [...compared].flatMap(([{ name }, queue]) =>
        queue.status === 'unchecked'
          ? `The recent events of ${name} were not compared with its queue: ${queue.why}.`
          : [],
      ),
  }
}

async function countQueue({ system }: VerifyContext, { queueUrl }: Recipient): Promise<QueueCount> {
  try {
    // Nothing else in a plain check needs SQS, so it may run in a network that reaches only DynamoDB.
    const messages = await countAllMessages(withTimeLimit(system.sqs), queueUrl)
    if (messages > MAX_MESSAGES)
      return { status: 'unchecked', why: `it has over ${pluralize(MAX_MESSAGES, 'message')}` }
    return { status: 'counted', messages, unfinished: 0 }
  } catch (error) {
    return { status: 'unchecked', why: `it could not be read (${errorName(error)})` }
  }
}

async function countUnfinished(
  check: VerifyContext,
  recipient: Recipient,
  events: readonly RelayedEvent[],
  until: number,
): Promise<number> {
  const prefetched = await batchReadRecords(recipient, events)
  const open = events.filter((event) => !isProvenFinished(recipient, event, prefetched.get(event), check.times()))

  const reader = createReader(recipient)
  let unfinished = 0
  await forEachConcurrently(open, CONCURRENT_READS, async (event) => {
    if (await shouldBeQueued(check, recipient, reader, event, until)) unfinished += 1
  })
  return unfinished
}

/** Whether the event's message should have been in this consumer's queue ever since `until`. */
async function shouldBeQueued(
  check: VerifyContext,
  recipient: Recipient,
  reader: Reader,
  event: RelayedEvent,
  until: number,
): Promise<boolean> {
  const account = await reader.account(event)
  if (account === undefined) return false

  const { status, handlers, lacksManifest } = classifyDelivery(event, account.handlerRecords, recipient, check.times())
  if (status === 'finished' || status === 'ignored') return false
  // A consumer whose handlers are unknown may have ignored the event.
  if (lacksManifest && handlers.length === 0) return false
  // A redrive or repair sends the event of a moved handler to another queue.
  if (handlers.length > 0 && handlers.every((name) => recipient.share?.isElsewhere(name, event.type))) return false

  const open = handlerRecordsOf(handlers, account.handlerRecords)
  const sentAgain = open.flatMap(({ sentAgainAt = 0, headSince = 0 }) => [sentAgainAt, headSince])
  return !isAccepted(account, event, open) && Math.max(account.repaired ?? 0, ...sentAgain) <= until
}
