import { isDeepStrictEqual } from 'node:util'
import { Annotations, CfnResource, Stack } from 'aws-cdk-lib'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { propertyOf } from '../../src/base/errors.ts'
import { renderResource, settingOf } from '../rendered-resource.ts'

/**
 * Returns an error if the consumer's queue will reject the messages of an EventBridge rule or schedule. They send no
 * deduplication id, so a FIFO queue needs content-based deduplication. Imported queues and other stacks are not checked.
 */
export function checkRuleTargets(consumer: Construct, queue: IQueue): string[] {
  const resource = queue.node.defaultChild
  if (!CfnResource.isCfnResource(resource)) return []

  const { stack } = resource
  const isQueue = (target: unknown): boolean =>
    isDeepStrictEqual(propertyOf(target, 'Arn'), stack.resolve(resource.getAtt('Arn')))
  const rules = stack.node
    .findAll()
    .filter((one) => CfnResource.isCfnResource(one))
    .filter((one) => Stack.of(one) === stack && targetsOf(one).some(isQueue))
  if (rules.length === 0 || !needsDeduplicationId(resource)) return []

  const text = `This consumer's FIFO queue will reject the messages of ${rules.map(({ node }) => node.path).join(', ')}, because an EventBridge rule or schedule sends no deduplication id. Let it invoke a function that publishes an event, or turn on the queue's content-based deduplication. For a new consumer, you can set \`fifo: false\` instead.`
  if (rules.some(isAlwaysEnabled)) return [text]

  // An app whose rules never fire is sound, and a warning would fail its `cdk synth --strict`.
  Annotations.of(consumer).addInfo(text)
  return []
}

/** False also if a parameter or a condition decides. */
function isAlwaysEnabled(rule: CfnResource): boolean {
  const isConditional = propertyOf(renderResource(rule), 'Condition') !== undefined
  return !isConditional && String(settingOf(rule, 'State') ?? 'ENABLED').startsWith('ENABLED')
}

function targetsOf(resource: CfnResource): readonly unknown[] {
  if (resource.cfnResourceType === 'AWS::Events::Rule') return [settingOf(resource, 'Targets')].flat()
  return resource.cfnResourceType === 'AWS::Scheduler::Schedule' ? [settingOf(resource, 'Target')] : []
}

/** False also if a parameter or a condition decides, because its value is not known yet. */
function needsDeduplicationId(queue: CfnResource): boolean {
  const flag = (name: string): string => String(settingOf(queue, name) ?? false)
  return flag('FifoQueue') === 'true' && flag('ContentBasedDeduplication') === 'false'
}
