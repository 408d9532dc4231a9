import { Annotations, Aspects, CfnResource, Stack } from 'aws-cdk-lib'
import type { Alarm, CfnAlarm } from 'aws-cdk-lib/aws-cloudwatch'
import { PolicyStatement, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import type { CfnTopicPolicy, ITopic } from 'aws-cdk-lib/aws-sns'
import type { Construct, IConstruct } from 'constructs'
import { settingOf } from '../rendered-resource.ts'
import { sharedWeakMap } from '../shared-state.ts'

const CLOUDWATCH = 'cloudwatch.amazonaws.com'

/** The CDK apps in which at least one of this package's alarms notifies an SNS topic. */
const notifyingApps = sharedWeakMap<IConstruct, true>('notifying-apps')

/**
 * Lets CloudWatch publish alarms to the SNS topic. Adds a warning if the CDK cannot change the topic policy or key
 * policy.
 */
export function allowAlarms(scope: Construct, topic: ITopic): void {
  notifyingApps.set(scope.node.root, true)
  allowKey(scope, topic)

  // SNS's default topic policy lets alarms publish, but an explicit policy replaces that default. So never create a
  // policy here. Add a statement only if the topic already has a policy at synthesis, for example from `enforceSSL`.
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

/**
 * Adds a warning at synthesis if none of these alarms has an action, although other alarms in the app notify an SNS
 * topic.
 */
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

/**
 * Informs if there are alarms within the outbox, and none has an action. A stage that nobody watches is sound, so this
 * is not a warning, which would fail `cdk synth --strict`. Call it at synthesis, because an aspect may add the actions.
 */
export function reportMissingActions(outbox: Construct): void {
  const alarms = outbox.node
    .findAll()
    .filter((one) => CfnResource.isCfnResource(one))
    .filter(({ cfnResourceType }) => cfnResourceType === 'AWS::CloudWatch::Alarm')
  if (alarms.length === 0 || alarms.some(hasAction)) return

  Annotations.of(outbox).addInfo(
    'No alarm of this outbox has an action. To be notified when events are late or become dead letters, set `alarms: { topic }`, and subscribe to that SNS topic.',
  )
}

/** True also if a parameter or a condition decides. */
function hasAction(alarm: CfnResource): boolean {
  const actions = settingOf(alarm, 'AlarmActions') ?? []
  return !Array.isArray(actions) || actions.length > 0
}
