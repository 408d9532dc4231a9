import { Stack } from 'aws-cdk-lib'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { ITopic } from 'aws-cdk-lib/aws-sns'
import { omitUndefined } from '../../src/base/members.ts'
import { invalidSetting } from '../../src/base/options.ts'
import {
  type AttributeMapping,
  checkEventOrData,
  checkField,
  encodeAttributeMapping,
} from '../../src/event/attribute-mapping.ts'
import { ACTIONS, grantActions, grantPublish } from '../grants.ts'
import { useAllDestinations } from '../outbox/bundled-function.ts'
import { grantKey, nameToAvoidCycle } from './other-stack.ts'
import { type DestinationProps, ResourceDestination } from './routes.ts'

type SnsDestinationProps = DestinationProps & {
  /**
   * What to send as the message. `event` sends the whole event as CloudEvents JSON. `data` sends only the payload, as
   * JSON, or unchanged if it is a string. Use `data` if no subscriber uses this package.
   * @default - event
   */
  readonly body?: 'event' | 'data'
  /**
   * The field of the event that becomes the `Subject`, such as `headers.title`. An event without that field gets none.
   * @default - no subject
   */
  readonly subject?: string
  /**
   * Up to 10 message attributes, each with the field of the event that has its value.
   * @default - none
   */
  readonly attributes?: AttributeMapping
}

const OPTIONS = {
  name: true,
  body: true,
  subject: true,
  attributes: true,
} satisfies Record<keyof SnsDestinationProps, true>

/**
 * Sends events to an SNS topic. A FIFO topic keeps each group in order, and a standard topic does not. A topic in
 * another account must allow `sns:Publish`.
 *
 * @example
 * import type { ITopic } from 'aws-cdk-lib/aws-sns'
 * import { SnsDestination, type TransactionalOutbox } from 'dynamodb-outbox/cdk'
 *
 * declare const outbox: TransactionalOutbox
 * declare const topic: ITopic
 * outbox.addRoute({ source: 'shop', to: new SnsDestination(topic, { attributes: { event: 'type' } }) })
 */
export class SnsDestination extends ResourceDestination<ITopic> {
  private readonly format: Readonly<Record<string, string>>

  constructor(topic: ITopic, props: SnsDestinationProps = {}) {
    super(topic, props, OPTIONS)
    const { body = 'event', subject } = props
    if (typeof topic.topicArn !== 'string')
      throw invalidSetting('SnsDestination: the topic', 'must be a Topic, or be imported with Topic.fromTopicArn')
    checkEventOrData('SnsDestination: body', body)
    if (subject !== undefined) checkField('SnsDestination: subject', subject)

    const attributes = encodeAttributeMapping('SnsDestination: attributes', 'SNS', props.attributes)
    this.format = { ...(body === 'data' && { body }), ...omitUndefined({ subject, attributes }) }
  }

  protected connect(topic: ITopic, sender: IFunction): { kind: string; topicArn: string } {
    useAllDestinations(sender)
    return { kind: 'sns-topic', topicArn: connectTopic(topic, sender), ...this.format }
  }
}

/** Grants `sender` permission to publish to the topic, and returns the topic's ARN. */
function connectTopic(topic: ITopic, sender: IFunction): string {
  const name = nameToAvoidCycle('topic', topic, sender)
  if (name === undefined) {
    grantPublish(topic, sender)
    return topic.topicArn
  }

  const topicArn = Stack.of(topic).formatArn({ service: 'sns', resource: name })
  grantActions(sender, ACTIONS.publish, topicArn)
  grantKey(topic, topic.masterKey, sender)
  return topicArn
}
