import { CreateQueueCommand } from '@aws-sdk/client-sqs'
import { invalidSetting } from '../../base/options.ts'
import { isFifo } from '../../base/queue-urls.ts'
import type { LocalAws } from '../../testing/kit/local-aws.ts'
import { DEAD_LETTER_QUEUE } from '../../testing/lambda/connection.ts'

/** Matches an SQS queue URL, and captures the queue name. */
const QUEUE_URL = /^https?:\/\/[^/]+\/\d{12}\/([^/]+)\/?$/

/**
 * Creates the app's own SQS queues in the emulator, and returns environment variables with their URLs, such as
 * `JOBS_QUEUE_URL` for `jobs`. Throws `INVALID_SETTING` if a consumer's queue has the same name, because the app's
 * messages would reach the handlers.
 *
 * An existing variable may hold the real AWS URL of a queue with that name. It is overridden too. Otherwise the SDK
 * would send to AWS, because it uses the host of the queue URL and ignores `AWS_ENDPOINT_URL_SQS`.
 */
export async function createAppQueues(
  { sqs }: LocalAws,
  names: readonly string[],
  consumers: readonly string[],
): Promise<Record<string, string>> {
  const taken = [DEAD_LETTER_QUEUE, ...consumers.flatMap((name) => [`${name}.fifo`, `${name}-dead.fifo`])]
  const variables: Record<string, string> = {}
  for (const QueueName of names) {
    if (taken.includes(QueueName))
      throw invalidSetting('--queue', `must not be ${QueueName}, which dev uses for a consumer. Choose another name`)
    const Attributes = isFifo(QueueName) ? { FifoQueue: 'true', ContentBasedDeduplication: 'true' } : {}
    const { QueueUrl = '' } = await sqs.send(new CreateQueueCommand({ QueueName, Attributes }))

    const base = QueueName.replace(/\.fifo$/, '')
    variables[`${base.toUpperCase().replaceAll('-', '_')}_QUEUE_URL`] = QueueUrl
    for (const [name, value = ''] of Object.entries(process.env))
      if (QUEUE_URL.exec(value)?.[1] === QueueName) variables[name] = QueueUrl
  }

  return variables
}
