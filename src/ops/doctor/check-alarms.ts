import { METRICS } from '../../base/telemetry.ts'
import { shellQuote } from '../../base/words.ts'
import { NO_METRICS_VARIABLE } from '../../deployment/settings.ts'
import {
  type AlarmFacts,
  type ConsumerFacts,
  type Deployment,
  type Finding,
  shellFix,
  type TopicFacts,
  uncheckedFinding,
} from './deployment.ts'

/** Checks that every failure that stops events has a CloudWatch alarm, and that each alarm notifies someone. */
export function checkAlarms(deployment: Deployment): readonly Finding[] {
  const { names, sweeper } = deployment
  const isUnwatched = sweeper?.environment[NO_METRICS_VARIABLE] === 'true'
  return [
    ...(isUnwatched ? [unwatched(names.name)] : findMissing(deployment)),
    ...findSilent(deployment.alarms),
    ...(deployment.topics ?? []).flatMap(checkTopic),
  ]
}

/**
 * The single warning for an outbox whose metrics were deliberately turned off. `doctor` prints it instead of one
 * warning per missing alarm.
 */
function unwatched(name: string): Finding {
  return {
    severity: 'warning',
    advice: true,
    resource: `outbox ${name}`,
    wrong: 'has its metrics turned off',
    effect: NOT_NOTIFIED,
    property: 'metrics and alarms: leave them out',
    command: 'nothing, if no one watches this stage. Otherwise deploy the stack with metrics and alarms',
  }
}

type ExpectedAlarm = { readonly metric: string; readonly of: string; readonly unseen: string; readonly advice?: true }

function findMissing({ names, consumers, alarms, outboxTable: table }: Deployment): readonly Finding[] {
  const { outboxTable } = names
  const has = (metric: string, of: string): boolean =>
    alarms.some((alarm) => alarm.metric === metric && alarm.of.includes(of))

  const wanted: readonly ExpectedAlarm[] = [
    ...(outboxTable === undefined
      ? []
      : [
          { metric: METRICS.oldestPendingMs.name, of: outboxTable, unseen: 'events that are not delivered' },
          { metric: METRICS.deadRowsTotal.name, of: outboxTable, unseen: 'dead rows' },
          { metric: METRICS.pendingRows.name, of: outboxTable, unseen: 'a sweeper that has stopped' },
          ...(table?.hasReplicas
            ? [{ metric: METRICS.replacedRows.name, of: outboxTable, unseen: 'events that lost their order' }]
            : []),
          ...(has(METRICS.unverified.name, outboxTable) ? [uncheckedAlarm(outboxTable)] : []),
        ]),
    ...consumers.flatMap(consumerAlarms),
  ]

  return wanted
    .filter(({ metric, of }) => !has(metric, of))
    .map(({ metric, of, unseen, advice }) => ({
      severity: 'warning',
      ...(advice && { advice }),
      resource: `alarm on ${metric} of ${of}`,
      wrong: 'does not exist',
      effect: `You are not told about ${unseen}.`,
      property: 'alarms: leave it out, or set it to a topic',
      command: `deploy the stack with alarms, or create an alarm on ${metric} yourself`,
    }))
}

/** An alarm on lost events is silent about those that the verifier could not check. */
function uncheckedAlarm(of: string): ExpectedAlarm {
  return { metric: METRICS.unchecked.name, of, unseen: 'events that the verifier could not check', advice: true }
}

function consumerAlarms({ queueUrl, deadLetterQueueUrl, queue }: ConsumerFacts): readonly ExpectedAlarm[] {
  const [of = '', dead = ''] = [queueUrl, deadLetterQueueUrl].map((url) => url.split('/').at(-1))
  const onQueue = (metric: string, unseen: string): ExpectedAlarm => ({ metric, of, unseen, advice: true })
  return [
    { metric: 'ApproximateNumberOfMessagesVisible', of: dead, unseen: 'dead letters' },
    onQueue('ApproximateAgeOfOldestMessage', 'a consumer that is down or too slow (OldestMessage)'),
    onQueue('ApproximateNumberOfMessagesNotVisible', 'a queue that fills with waiting events (QueueFilling)'),
    // A standard queue needs an extra alarm, because `ApproximateAgeOfOldestMessage` ignores messages that were
    // received three times.
    ...(queue?.fifo === false ? [onQueue('NumberOfMessagesDeleted', 'messages that are stuck (MessagesStuck)')] : []),
  ]
}

const NOT_NOTIFIED = 'You are not told when events are late or dead.'

/**
 * Reports the alarms that notify no one because they have no action. Leaves out an alarm if another alarm on the same
 * metric does have an action.
 */
function findSilent(alarms: readonly AlarmFacts[]): readonly Finding[] {
  const byMetric = Map.groupBy(alarms, ({ metric, of }) => `${metric} ${of.toSorted()}`)
  const unheard = [...byMetric.values()].filter((same) => same.every(({ actions }) => actions?.length === 0)).flat()
  const silent = [...new Set(unheard.map(({ name }) => name))]
  if (silent.length === 0) return []

  return [
    {
      severity: 'warning',
      advice: true,
      resource: `${silent.length === 1 ? 'alarm' : 'alarms'} ${silent.join(', ')}`,
      ...(silent.length > 1 && { label: `${silent.length} alarms` }),
      wrong: `${silent.length === 1 ? 'notifies' : 'notify'} no one: there is no action, or actions are disabled`,
      effect: NOT_NOTIFIED,
      property: 'alarms: { topic } of TransactionalOutbox and OutboxConsumer',
      ...shellFix(
        `aws cloudwatch enable-alarm-actions --alarm-names ${silent.map(shellQuote).join(' ')}`,
        'deploy the stack with a topic. If actions are disabled',
      ),
    },
  ]
}

function checkTopic(topic: TopicFacts): readonly Finding[] {
  const resource = `alarm topic ${topic.arn}`
  const found = (wrong: string, property: string, command: string): Finding => {
    return { severity: 'warning', resource, wrong, effect: NOT_NOTIFIED, property, command }
  }

  if ('error' in topic)
    return topic.error.startsWith('NotFound')
      ? [found('does not exist', 'alarms: { topic }', 'deploy the stack with a topic that exists')]
      : [
          uncheckedFinding({
            resource,
            reason: topic.error,
            advice: 'allow sns:GetTopicAttributes on it, then try again',
          }),
        ]

  const findings: Finding[] = []
  if (topic.subscriptions === 0) {
    const command = 'subscribe your address to it in the SNS console, then confirm the mail'
    // Report this only as advice, because a subscription is optional. A missing topic, or one that CloudWatch cannot
    // publish to, is a real problem.
    findings.push({ ...found('has no confirmed subscription', 'topic.addSubscription', command), advice: true })
  }

  if (!topic.allowsAlarms) {
    const command = 'allow sns:Publish for cloudwatch.amazonaws.com in its policy'
    findings.push(found('has a policy that does not let CloudWatch publish', 'topic.addToResourcePolicy', command))
  }

  if (topic.key?.endsWith('alias/aws/sns')) {
    const command = 'use your own key, and allow kms:Decrypt and kms:GenerateDataKey* for cloudwatch.amazonaws.com'
    findings.push(found('has the key alias/aws/sns, which CloudWatch cannot use', 'masterKey of the topic', command))
  }

  return findings
}
