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
import { omitUndefined } from '../../src/base/options.ts'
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
 * The highest value that SQS allows. The consumer gives up an event after its handler has failed. The queue must not
 * give it up only because the function was throttled, or because the ledger did not answer.
 */
const MAX_RECEIVE_COUNT = 1000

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

/** What every queue of this package has. */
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
