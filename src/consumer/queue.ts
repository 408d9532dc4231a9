import type { SqsAttribute, SqsRecord } from '../message/envelope.ts'

/**
 * The parts of Lambda's SQS event that a consumer reads. `SQSEvent` from `@types/aws-lambda` is assignable to this
 * type, but you do not need that package.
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
  /** Changes the visibility timeout of up to 10 messages. Returns one outcome for each entry, in the same order. */
  readonly setVisibility: (
    queueArn: string,
    entries: readonly VisibilityEntry[],
  ) => Promise<readonly VisibilityOutcome[]>
  /**
   * Deletes up to 10 messages, and returns one outcome for each receipt handle, in the same order. In a slow batch, the
   * consumer uses this to delete finished messages early, so that SQS delivers the next messages of their FIFO groups.
   * Without this method, those groups wait for the whole batch.
   */
  readonly deleteMessages?: (
    queueArn: string,
    receiptHandles: readonly string[],
  ) => Promise<readonly VisibilityOutcome[]>
  /**
   * Returns the queue URL for a record's queue ARN. The `verify` command needs it to match the queue to this consumer.
   */
  readonly urlOf?: (queueArn: string) => string
  /** Sends a copy of a failed message to the dead-letter queue. */
  readonly deadLetter: (copy: DeadLetterCopy) => Promise<DeadLetterOutcome>
  /** Whether the dead-letter queue has a message, so that its alarm is on. False if SQS does not tell. */
  readonly hasDeadLetters?: () => Promise<boolean>
  /**
   * Sends a parked event to the consumer's own FIFO queue, with `traceHeader` as its system attribute `AWSTraceHeader`.
   * Without this method, a long release needs another redrive.
   */
  readonly send?: (
    queueArn: string,
    message: DeadLetterCopy & { readonly traceHeader: string },
  ) => Promise<DeadLetterOutcome>
}

export type VisibilityEntry = {
  readonly receiptHandle: string
  /** The new visibility timeout, in seconds from now: 0–43,200. */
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
   * The SQS `MessageDeduplicationId`. It stays the same if the consumer resends the same dead letter, so SQS drops the
   * duplicate within 5 minutes. It changes if the event fails again after a redrive or replay.
   */
  readonly deduplicationId: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
}

export type DeadLetterOutcome =
  | { readonly status: 'sent' }
  /** `reason` is the name of the AWS error. */
  | { readonly status: 'failed'; readonly reason: string }
