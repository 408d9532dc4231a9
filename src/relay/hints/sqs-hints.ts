import { SendMessageCommand, type SQSClient } from '@aws-sdk/client-sqs'
import { checkClient, checkOptions, checkQueueUrl, invalidSetting, isFifo } from '../../base/options.ts'
import type { HintQueues } from './hint.ts'

export type SqsHintsOptions = {
  /** An SQS client. */
  readonly client: SQSClient
  /**
   * A FIFO queue that invokes the relay, with a batch size of 1, or of 10 if the mapping has a maximum concurrency.
   * Default: a busy group delays other events.
   */
  readonly handOverQueueUrl?: string | undefined
  /** A standard queue that invokes the relay. Default: the sweeper waits for timers, and near ones are up to a minute late. */
  readonly wakeUpQueueUrl?: string | undefined
}

const OPTIONS = { client: true, handOverQueueUrl: true, wakeUpQueueUrl: true } satisfies Record<
  keyof SqsHintsOptions,
  true
>

/** Creates the option `hints` of relay and sweeper. Throws `INVALID_SETTING` if a queue is of the wrong kind. */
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
