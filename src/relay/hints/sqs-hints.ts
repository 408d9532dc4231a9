import { SendMessageCommand, type SQSClient } from '@aws-sdk/client-sqs'
import { checkClient, checkOptions, invalidSetting } from '../../base/options.ts'
import { checkQueueUrl, isFifo } from '../../base/queue-urls.ts'
import type { HintQueues } from './hint.ts'

export type SqsHintsOptions = {
  /** An SQS client. */
  readonly client: SQSClient
  /**
   * The URL of a FIFO queue through which the relay passes busy groups to its other invocations. Connect it to the
   * relay with a batch size of 1. If that event source mapping has a maximum concurrency, use a batch size of 10.
   * Default: none, so a busy group delays other events.
   */
  readonly handOverQueueUrl?: string | undefined
  /**
   * The URL of a standard queue that invokes the relay when a timer or a retry is due. Default: none, so a timer with a
   * short delay can be up to a minute late, and an event can wait for the sweeper after a brief fault.
   */
  readonly wakeUpQueueUrl?: string | undefined
}

const OPTIONS = { client: true, handOverQueueUrl: true, wakeUpQueueUrl: true } satisfies Record<
  keyof SqsHintsOptions,
  true
>

/**
 * Creates the `hints` option for the relay and the sweeper: the SQS queues through which they pass busy groups and due
 * timers to a relay invocation. Throws `INVALID_SETTING` if `handOverQueueUrl` is not a FIFO queue, or `wakeUpQueueUrl`
 * is not a standard queue.
 */
export function createSqsHints(options: SqsHintsOptions): HintQueues {
  checkOptions('createSqsHints', options, OPTIONS)
  const { client, handOverQueueUrl, wakeUpQueueUrl } = options
  checkClient('client', client, 'SQS')

  return {
    ...(handOverQueueUrl === undefined ? {} : handOversTo(client, handOverQueueUrl)),
    ...(wakeUpQueueUrl === undefined ? {} : wakeUpsTo(client, wakeUpQueueUrl)),
  }
}

function handOversTo(client: SQSClient, QueueUrl: string): HintQueues {
  checkQueueUrl('handOverQueueUrl', QueueUrl)
  if (!isFifo(QueueUrl))
    throw invalidSetting('handOverQueueUrl', 'must be a FIFO queue, or several invocations would send the same group')

  return {
    handOver: ({ body, groupId, deduplicationId }, abortSignal) => {
      const input = { QueueUrl, MessageBody: body, MessageGroupId: groupId, MessageDeduplicationId: deduplicationId }
      return client.send(new SendMessageCommand(input), { abortSignal })
    },
  }
}

function wakeUpsTo(client: SQSClient, QueueUrl: string): HintQueues {
  checkQueueUrl('wakeUpQueueUrl', QueueUrl)
  if (isFifo(QueueUrl))
    throw invalidSetting('wakeUpQueueUrl', 'must be a standard queue, because a FIFO queue cannot delay one message')

  return {
    wakeUp: ({ body, delaySeconds }, abortSignal) =>
      client.send(new SendMessageCommand({ QueueUrl, MessageBody: body, DelaySeconds: delaySeconds }), { abortSignal }),
  }
}
