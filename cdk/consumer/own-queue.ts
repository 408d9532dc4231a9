import { Annotations, CfnResource } from 'aws-cdk-lib'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { propertyOf } from '../../src/base/errors.ts'
import { VARIABLES } from '../../src/deployment/settings.ts'
import { settingOf } from '../rendered-resource.ts'
import { LONGEST_RETENTION, MAX_RECEIVE_COUNT } from './consumer-queue.ts'

const NEEDS = [
  'Check the settings of your own `queue`. It needs a maxReceiveCount of 1,000. With a low one, a pause or a short outage moves whole batches to the dead-letter queue, and later events overtake them.',
  'Give the queue a retention of 14 days, and its dead-letter queue the same, because SQS deletes messages after 4 days by default.',
  `If the queue must keep them for less, set ${VARIABLES.queueRetentionSeconds} on the function to that time.`,
  "The visibility timeout should be six times the function's timeout, and at least 30 minutes.",
  '`npx dynamodb-outbox doctor` checks the deployed queues.',
].join(' ')

/**
 * Says what the user's own queue needs, unless the template shows the right `maxReceiveCount` and retentions. Call it
 * during validation, when aspects and overrides have been applied.
 *
 * It adds an info, because an imported queue may be right, and a warning would fail `cdk synth --strict`. It does not
 * set the function's retention variable, because that would overwrite the user's value.
 */
export function reportOwnQueue(consumer: Construct, queue: IQueue, deadLetterQueue: IQueue): void {
  const receives = Number(propertyOf(shownSetting(queue, 'RedrivePolicy'), 'maxReceiveCount'))
  const keepsLongest = (one: IQueue): boolean =>
    Number(shownSetting(one, 'MessageRetentionPeriod')) === LONGEST_RETENTION.toSeconds()
  if (receives === MAX_RECEIVE_COUNT && keepsLongest(queue) && keepsLongest(deadLetterQueue)) return

  Annotations.of(consumer).addInfo(NEEDS)
}

/** Returns a property of the queue in its template. An imported queue has none. */
function shownSetting({ node }: IQueue, name: string): unknown {
  return CfnResource.isCfnResource(node.defaultChild) ? settingOf(node.defaultChild, name) : undefined
}
