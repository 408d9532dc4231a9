import { Annotations, Aspects, CfnResource, Stack } from 'aws-cdk-lib'
import type { Alarm, CfnAlarm } from 'aws-cdk-lib/aws-cloudwatch'
import { PolicyStatement, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import type { CfnTopicPolicy, ITopic } from 'aws-cdk-lib/aws-sns'
import type { Construct, IConstruct } from 'constructs'

const CLOUDWATCH = 'cloudwatch.amazonaws.com'

/** The apps in which some alarms of this package have a topic. */
const notifyingApps = new WeakSet<IConstruct>()

/** Lets the alarms of `scope` publish to a topic. Adds a warning where the CDK cannot allow that. */
export function allowAlarms(scope: Construct, topic: ITopic): void {
  notifyingApps.add(scope.node.root)
  allowKey(scope, topic)
  // The default policy of a topic allows alarms, and any policy replaces it. So this creates none. It only adds to a
  // policy that the topic has at synthesis, such as that of `enforceSSL`.
  Aspects.of(Stack.of(topic)).add({
    visit: (node: IConstruct): void => {
      if (!isPolicyOf(topic, node)) return
      if (typeof node.policyDocument?.addStatements !== 'function') {
        warn(scope, `The policy ${node.node.path} must allow sns:Publish for ${CLOUDWATCH}.`)
        return
      }
      node.policyDocument.addStatements(
        new PolicyStatement({
          principals: [new ServicePrincipal(CLOUDWATCH)],
          actions: ['sns:Publish'],
          resources: [topic.topicArn],
          conditions: { StringEquals: { 'aws:SourceAccount': Stack.of(scope).account } },
        }),
      )
    },
  })
}

function isPolicyOf(topic: ITopic, node: IConstruct): node is CfnTopicPolicy {
  if (!CfnResource.isCfnResource(node) || node.cfnResourceType !== 'AWS::SNS::TopicPolicy') return false
  const text = (value: unknown): string => JSON.stringify(Stack.of(topic).resolve(value))
  return text((node as CfnTopicPolicy).topics).includes(text(topic.topicArn))
}

function allowKey(scope: Construct, { masterKey: key }: ITopic): void {
  if (key === undefined) return
  const { statementAdded } = key.addToResourcePolicy(
    new PolicyStatement({
      principals: [new ServicePrincipal(CLOUDWATCH)],
      actions: ['kms:Decrypt', 'kms:GenerateDataKey*'],
      resources: ['*'],
      conditions: { StringEqualsIfExists: { 'aws:SourceAccount': Stack.of(scope).account } },
    }),
  )
  if (statementAdded) return
  warn(
    scope,
    `The key of the topic is imported. Its policy must allow kms:Decrypt and kms:GenerateDataKey* for ${CLOUDWATCH}, which alias/aws/sns never does.`,
  )
}

function warn(scope: Construct, advice: string): void {
  Annotations.of(scope).addWarningV2('dynamodb-outbox:alarm-topic', `Alarms may not reach their topic. ${advice}`)
}

/** Adds a warning at synthesis if these alarms have no action, although others in the app have a topic. */
export function warnIfSilent(scope: Construct, alarms: readonly Alarm[]): void {
  const isSilent = ({ node, stack }: Alarm): boolean =>
    !stack.resolve((node.defaultChild as CfnAlarm).alarmActions)?.length
  scope.node.addValidation({
    validate: (): string[] => {
      if (notifyingApps.has(scope.node.root) && alarms.every(isSilent))
        Annotations.of(scope).addWarningV2(
          'dynamodb-outbox:silent-alarms',
          'These alarms notify no one, although others in this app have a topic. Set `alarms: { topic }`. If the outbox is in another stack, use a topic outside of that stack.',
        )
      return []
    },
  })
}
