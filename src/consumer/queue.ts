import type { SqsRecord } from '../handler/envelope.ts'
import type { SqsAttribute } from '../ledger/letter.ts'

/**
 * The parts of Lambda's SQS event that a consumer reads. The types of `@types/aws-lambda` fit too, but you do not need
 * them.
 */
export type SqsEvent = { readonly Records: readonly SqsRecord[] }

export type { SqsAttribute, SqsRecord }

/** The part of Lambda's context that a consumer reads. */
export type LambdaContext = { readonly getRemainingTimeInMillis: () => number }

/**
 * The messages that stay in the queue. Lambda deletes all others. The event source mapping needs
 * `ReportBatchItemFailures`.
 */
export type BatchResponse = { batchItemFailures: { itemIdentifier: string }[] }

/** The queue and dead-letter queue of a consumer, from `createSqsQueue`. Its functions never throw. @opaque */
export type ConsumerQueue = {
  /**
   * Sets when messages become visible again. Gets at most 10 entries. Returns one outcome for each, in the same order.
   */
  readonly setVisibility: (
    queueArn: string,
    entries: readonly VisibilityEntry[],
  ) => Promise<readonly VisibilityOutcome[]>
  /**
   * Deletes the finished messages of a slow batch early, to unblock their FIFO groups. Takes at most 10 receipt
   * handles, and returns one outcome for each, in the same order. If it is omitted, these groups wait until the whole
   * batch has finished.
   */
  readonly deleteMessages?: (
    queueArn: string,
    receiptHandles: readonly string[],
  ) => Promise<readonly VisibilityOutcome[]>
  /**
   * Returns the queue URL for a record's queue ARN. The `verify` command needs it to match the queue to this consumer.
   */
  readonly urlOf?: (queueArn: string) => string
  /** Puts a copy into the dead-letter queue. */
  readonly deadLetter: (copy: DeadLetterCopy) => Promise<DeadLetterOutcome>
}

export type VisibilityEntry = {
  readonly receiptHandle: string
  /** Seconds from now, 0–43,200. */
  readonly seconds: number
}

/**
 * The result of changing a message's visibility timeout.
 *
 * - `changed`: SQS accepted the request.
 * - `lost`: the receipt handle is no longer valid, because another process has the message, or it was deleted.
 * - `failed`: an outage, throttling or a missing permission. The message keeps its previous visibility timeout.
 */
export type VisibilityOutcome = 'changed' | 'lost' | 'failed'

export type DeadLetterCopy = {
  readonly body: string
  /** The SQS `MessageGroupId`. This and `deduplicationId` are sent only to a FIFO dead-letter queue. */
  readonly groupId: string
  /**
   * Derived from the event, handler and redrive round, so that SQS drops a duplicate copy that is sent within 5
   * minutes.
   */
  readonly deduplicationId: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
}

export type DeadLetterOutcome =
  | { readonly status: 'sent' }
  /** `reason` is the name of the AWS error. */
  | { readonly status: 'failed'; readonly reason: string }
