import { Duration, type RemovalPolicy } from 'aws-cdk-lib'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import {
  DeduplicationScope,
  FifoThroughputLimit,
  type IQueue,
  Queue,
  QueueEncryption,
  type QueueProps,
} from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { omitUndefined } from '../../src/base/members.ts'
import { keepOnceCreated } from '../tables.ts'

type ConsumerQueueProps = {
  readonly fifo: boolean
  readonly queueName: string | undefined
  readonly deadLetterQueue: IQueue | undefined
  readonly visibilityTimeout: Duration
  readonly retentionPeriod: Duration
  readonly encryptionKey: IKey | undefined
  readonly removalPolicy: RemovalPolicy
}

/**
 * The longest time that SQS keeps a message. You have this long to repair a consumer, and to redrive its dead letters.
 */
export const LONGEST_RETENTION = Duration.days(14)

/**
 * The highest `maxReceiveCount` that SQS allows. The consumer dead-letters an event itself when the handler keeps
 * failing. A low value would let SQS move healthy messages to the DLQ just because the function was throttled or the
 * ledger table was unavailable.
 */
export const MAX_RECEIVE_COUNT = 1000

/** Creates a queue and its dead-letter queue. Both are encrypted, and need TLS. FIFO queues get high throughput. */
export function createQueues(scope: Construct, props: ConsumerQueueProps): { queue: Queue; deadLetterQueue: IQueue } {
  const { queueName, visibilityTimeout, retentionPeriod } = props
  const deadLetterQueue =
    props.deadLetterQueue ??
    new Queue(scope, 'DeadLetterQueue', { ...commonProps(props), retentionPeriod: LONGEST_RETENTION })

  const queue = new Queue(scope, 'Queue', {
    ...commonProps(props),
    visibilityTimeout,
    retentionPeriod,
    deadLetterQueue: { queue: deadLetterQueue, maxReceiveCount: MAX_RECEIVE_COUNT },
    ...omitUndefined({ queueName }),
  })
  return { queue, deadLetterQueue }
}

/**
 * Returns the props that all queues of this package share: TLS, encryption, the removal policy, and high throughput for
 * FIFO queues.
 */
export function commonProps({
  fifo,
  encryptionKey,
  removalPolicy,
}: Pick<ConsumerQueueProps, 'fifo' | 'encryptionKey' | 'removalPolicy'>): QueueProps {
  return {
    enforceSSL: true,
    removalPolicy: keepOnceCreated(removalPolicy),
    ...(encryptionKey === undefined
      ? { encryption: QueueEncryption.SQS_MANAGED }
      : { encryption: QueueEncryption.KMS, encryptionMasterKey: encryptionKey }),
    ...(fifo
      ? {
          fifo,
          deduplicationScope: DeduplicationScope.MESSAGE_GROUP,
          fifoThroughputLimit: FifoThroughputLimit.PER_MESSAGE_GROUP_ID,
        }
      : {}),
  }
}
