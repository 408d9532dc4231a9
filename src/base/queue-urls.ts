import { invalidSetting } from './options.ts'

/** Throws `INVALID_SETTING` if this is not the http(s) URL of a queue, for example if it is a name or an ARN. */
export function checkQueueUrl(path: string, url: unknown): void {
  if (typeof url === 'string' && /^https?:\/\/\S+\/\S+$/.test(url)) return
  throw invalidSetting(
    path,
    'must be the URL of a queue, such as https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo',
  )
}

/**
 * Validates the URLs of a queue and its dead-letter queue. Throws `INVALID_SETTING` unless they are two different
 * queues that are both FIFO or both standard, as SQS requires.
 */
export function checkQueuePair({
  queueUrl,
  deadLetterQueueUrl,
}: Record<'queueUrl' | 'deadLetterQueueUrl', string>): void {
  checkQueueUrl('queueUrl', queueUrl)
  checkQueueUrl('deadLetterQueueUrl', deadLetterQueueUrl)
  if (queueUrl === deadLetterQueueUrl) throw invalidSetting('deadLetterQueueUrl', 'must not be the queue itself')
  if (isFifo(queueUrl) !== isFifo(deadLetterQueueUrl))
    throw invalidSetting('deadLetterQueueUrl', 'must be of the same kind as the queue: both FIFO, or both standard')
}

export function queueNameInArn(queueArn: string): string {
  return queueArn.slice(queueArn.lastIndexOf(':') + 1)
}

/** The name of a FIFO queue ends in `.fifo`. */
export function isFifo(queueUrl: string): boolean {
  return queueUrl.endsWith('.fifo')
}
