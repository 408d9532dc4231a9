import { invalidSetting } from '../base/options.ts'

const TOPIC_ARN = /^arn:aws[a-z0-9-]*:sns:([a-z0-9-]+):\d+:([\w-]+(?:\.fifo)?)$/

/** Parses the ARN of an SNS topic. Throws `INVALID_SETTING` for any other value. */
export function readTopicArn(path: string, arn: unknown): { readonly region: string; readonly topicName: string } {
  const [, region, topicName] = (typeof arn === 'string' && TOPIC_ARN.exec(arn)) || []
  if (region !== undefined && topicName !== undefined) return { region, topicName }
  throw invalidSetting(path, 'must be the ARN of a topic, such as arn:aws:sns:eu-west-1:123456789012:orders')
}
