import {
  CloudWatchClient,
  type CompositeAlarm,
  type Metric,
  type MetricAlarm,
  paginateDescribeAlarms,
} from '@aws-sdk/client-cloudwatch'
import { GetTopicAttributesCommand, SNSClient } from '@aws-sdk/client-sns'
import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { METRICS } from '../../base/telemetry.ts'
import type { AlarmFacts, TopicFacts } from '../../ops/doctor/deployment.ts'
import { cliClientConfig } from '../client-settings.ts'

/**
 * Reads the CloudWatch alarms on the `watched` tables and queues, and returns one entry per alarm and matching metric.
 * Throws AWS errors.
 */
export async function readAlarms(region: string, watched: readonly string[]): Promise<readonly AlarmFacts[]> {
  const client = new CloudWatchClient({ ...cliClientConfig(), region })
  const isWatched = (metric: Metric): boolean => dimensionsOf(metric).some((of) => watched.includes(of))

  const alarms: MetricAlarm[] = []
  const composites: CompositeAlarm[] = []
  for await (const page of paginateDescribeAlarms({ client }, { AlarmTypes: ['MetricAlarm', 'CompositeAlarm'] })) {
    alarms.push(...(page.MetricAlarms ?? []).filter((alarm) => metricsOf(alarm).some(isWatched)))
    composites.push(...(page.CompositeAlarms ?? []))
  }

  return alarms.flatMap((alarm) =>
    metricsOf(alarm)
      .filter(isWatched)
      .map((metric) => ({
        name: alarm.AlarmName ?? '',
        metric: metric.MetricName ?? '',
        of: dimensionsOf(metric),
        actions: actionsOf(alarm, composites),
        ...omitUndefined({ verifier: verifierOf(alarm) }),
      })),
  )
}

/** Reads the verifier's function name from the command for its logs, which the alarm `VerifierLate` suggests. */
function verifierOf({ MetricName, AlarmDescription = '' }: MetricAlarm): string | undefined {
  if (MetricName !== METRICS.unverified.name) return undefined
  return /get-function-configuration --function-name ([\w-]+) /.exec(AlarmDescription)?.[1]
}

function dimensionsOf({ Dimensions = [] }: Metric): string[] {
  return Dimensions.flatMap(({ Value }) => Value ?? [])
}

/** Returns an alarm's metrics: its own, or for a metric math alarm, the inputs of its expression. */
function metricsOf(alarm: MetricAlarm): readonly Metric[] {
  return [alarm, ...(alarm.Metrics ?? []).flatMap(({ MetricStat }) => MetricStat?.Metric ?? [])]
}

/** Returns the enabled actions of an alarm, plus those of every composite alarm that includes it. */
function actionsOf(alarm: MetricAlarm, composites: readonly CompositeAlarm[]): string[] {
  const chain = new Set<MetricAlarm | CompositeAlarm>([alarm])
  for (const { AlarmName, AlarmArn } of chain) {
    const isParent = ({ AlarmRule = '' }: CompositeAlarm): boolean =>
      AlarmRule.split(/["(),]/).some((part) => [AlarmName, AlarmArn].includes(part.trim()))
    for (const parent of composites.filter(isParent)) chain.add(parent)
  }
  return [...chain].flatMap(({ ActionsEnabled = true, AlarmActions = [] }) => (ActionsEnabled ? AlarmActions : []))
}

/**
 * Reads the attributes of the SNS topics that the alarms notify. Never throws. A topic that cannot be read, for example
 * in another account, is returned with its `error` set.
 */
export function readTopics(region: string, alarms: readonly AlarmFacts[]): Promise<readonly TopicFacts[]> {
  const client = new SNSClient({ ...cliClientConfig(), region })
  const arns = new Set(alarms.flatMap(({ actions = [] }) => actions).filter((arn) => arn.split(':')[2] === 'sns'))
  return Promise.all(Array.from(arns, (arn) => readTopic(client, arn)))
}

async function readTopic(client: SNSClient, arn: string): Promise<TopicFacts> {
  try {
    const { Attributes = {} } = await client.send(new GetTopicAttributesCommand({ TopicArn: arn }))
    const { SubscriptionsConfirmed, Policy, KmsMasterKeyId: key } = Attributes
    return { arn, subscriptions: Number(SubscriptionsConfirmed ?? 0), allowsAlarms: allowsAlarms(Policy), key }
  } catch (error) {
    return { arn, error: errorName(error) }
  }
}

type Statement = {
  readonly Effect?: string
  readonly Action?: string | string[]
  readonly Principal?: string | Record<string, string | string[]>
}

/**
 * Returns true if an SNS topic policy allows `sns:Publish` for CloudWatch or for `*`. Conditions and Deny statements
 * are ignored.
 */
function allowsAlarms(policy = '{}'): boolean {
  const { Statement: statements = [] } = JSON.parse(policy) as { readonly Statement?: Statement | Statement[] }
  return [statements].flat().some(({ Effect, Action = [], Principal = {} }) => {
    const principals = typeof Principal === 'string' ? [Principal] : Object.values(Principal).flat()
    return (
      Effect === 'Allow' &&
      [Action].flat().some((action) => /^(\*|sns:(\*|publish\*?))$/i.test(action)) &&
      principals.some((principal) => principal === '*' || principal.startsWith('cloudwatch.amazonaws.com'))
    )
  })
}
