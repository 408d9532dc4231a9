import { DeleteMessageCommand, ReceiveMessageCommand, SendMessageCommand, type SQSClient } from '@aws-sdk/client-sqs'
import { encodeRerun, RERUN_ATTRIBUTE, type Rerun } from '../../src/event/codec.ts'
import { type RedriveSummary, redrive } from '../../src/ops/dead-letters/redrive.ts'
import type { Selection } from '../../src/ops/selection.ts'
import type { LocalAws } from '../../src/testing/kit/local-aws.ts'
import type { LocalQueueInfo } from '../../src/testing/sqs/local-queue.ts'

/** Redrives the dead letters of one queue. */
export function redriveQueue(
  { dynamo, sqs, clock, ledgerTable }: Pick<LocalAws, 'dynamo' | 'sqs' | 'clock' | 'ledgerTable'>,
  { url: queueUrl, deadLetterUrl: deadLetterQueueUrl = '' }: Pick<LocalQueueInfo, 'url' | 'deadLetterUrl'>,
  select: Selection = { all: true },
): Promise<RedriveSummary> {
  const consumers = [{ name: 'shop', ledgerTable, queueUrl, deadLetterQueueUrl }]
  return redrive({ dynamo, sqs, clock, consumers }, { select, by: 'me', outOfOrder: true })
}

export type Letter = {
  readonly body: string
  readonly group?: string
  readonly deduplicationId?: string
  readonly rerun?: Rerun
}

/** Sends a message in the same way as a consumer sends its copy to a dead-letter queue. */
export async function sendLetter(client: SQSClient, QueueUrl: string, letter: Letter): Promise<void> {
  const { body, group, deduplicationId, rerun } = letter
  await client.send(
    new SendMessageCommand({
      QueueUrl,
      MessageBody: body,
      ...(group === undefined ? {} : { MessageGroupId: group }),
      ...(deduplicationId === undefined ? {} : { MessageDeduplicationId: deduplicationId }),
      MessageAttributes: {
        tenant: { DataType: 'String', StringValue: 'blue' },
        ...(rerun && { [RERUN_ATTRIBUTE]: { DataType: 'String', StringValue: encodeRerun(rerun) } }),
      },
    }),
  )
}

/**
 * Does the same as `StartMessageMoveTask`, the redrive of the AWS console. A message gets a new id, and keeps its body,
 * attributes and group. AWS does not say which deduplication id it gets: here it is a new one.
 *
 * Moves only the first message. A task that keeps running would also move messages that come back in the meantime.
 */
export async function consoleRedrive(client: SQSClient, { from, to }: { from: string; to: string }): Promise<void> {
  const { Messages: [message] = [] } = await client.send(
    new ReceiveMessageCommand({
      QueueUrl: from,
      MessageSystemAttributeNames: ['All'],
      MessageAttributeNames: ['All'],
      WaitTimeSeconds: 1,
    }),
  )
  if (message === undefined) throw new Error('nothing to move')
  const { Body, Attributes, MessageAttributes, MessageId, ReceiptHandle } = message
  await client.send(
    new SendMessageCommand({
      QueueUrl: to,
      MessageBody: Body,
      MessageAttributes,
      MessageGroupId: Attributes?.MessageGroupId,
      MessageDeduplicationId: `moved-${MessageId}`,
    }),
  )
  await client.send(new DeleteMessageCommand({ QueueUrl: from, ReceiptHandle }))
}
