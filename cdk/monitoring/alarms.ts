import { Duration, Stack } from 'aws-cdk-lib'
import { Alarm, ComparisonOperator, type IMetric, TreatMissingData } from 'aws-cdk-lib/aws-cloudwatch'
import { SnsAction } from 'aws-cdk-lib/aws-cloudwatch-actions'
import type { ITopic } from 'aws-cdk-lib/aws-sns'
import { Construct } from 'constructs'
import { systemName } from '../system-parameter.ts'
import { allowAlarms, warnIfSilent } from './alarm-topic.ts'

/** An alarm as data. It goes off if the metric reaches `threshold`, or with `below`, if it falls below it. */
export type AlarmSpec = {
  readonly id: string
  readonly metric: IMetric
  readonly threshold: number
  readonly below?: boolean
  /** In how many of the last periods the threshold must be breached. Default: in the last one. */
  readonly datapoints?: readonly [breaching: number, of: number]
  readonly missing: TreatMissingData
  /** What the alarm means, in whole sentences. */
  readonly meaning: string
  /** The commands to run next, with `; ` between them. Each gets the flags that name the system. */
  readonly next: string
}

export type AlarmOptions = {
  /**
   * Gets a message when an alarm goes off, and when it is over. CloudWatch is added to the policies of the topic
   * and of its key, unless they are imported.
   * @default - you are not notified
   */
  readonly topic?: ITopic
  /**
   * Also creates alarms for likely causes: a function fails, a mapping has stopped, or a table is throttled. The
   * dashboard always shows these.
   * @default - false: an alarm goes off only if events are late or dead
   */
  readonly causes?: boolean
}

type Alarms = { readonly effects: readonly AlarmSpec[]; readonly causes: readonly AlarmSpec[] }

/** The description of each alarm says what it means, and which command to run next. */
export function createAlarms(scope: Construct, { effects, causes }: Alarms, options: AlarmOptions): void {
  const parent = new Construct(scope, 'Alarms')
  const { topic } = options
  const alarms = (options.causes ? [...effects, ...causes] : effects).map((spec) =>
    createAlarm(parent, { ...spec, next: inSystem(scope, spec.next) }, topic),
  )
  if (topic === undefined) warnIfSilent(scope, alarms)
  else allowAlarms(scope, topic)
}

/** Whoever gets an alarm may be in a shell for another outbox or Region. */
function inSystem(scope: Construct, commands: string): string {
  const system = (command: string): string => (command.startsWith('aws ') ? '' : ` --system ${systemName(scope)}`)
  return commands
    .split('; ')
    .map((command) => `${command}${system(command)} --region ${Stack.of(scope).region}`)
    .join('; ')
}

function createAlarm(scope: Construct, spec: AlarmSpec, topic: ITopic | undefined): Alarm {
  const { id, metric, threshold, below, datapoints = [1, 1], missing, meaning, next } = spec
  const alarm = new Alarm(scope, id, {
    metric,
    threshold,
    comparisonOperator: below
      ? ComparisonOperator.LESS_THAN_THRESHOLD
      : ComparisonOperator.GREATER_THAN_OR_EQUAL_TO_THRESHOLD,
    datapointsToAlarm: datapoints[0],
    evaluationPeriods: datapoints[1],
    treatMissingData: missing,
    alarmDescription: `${meaning} Next: ${next}`,
  })
  if (topic === undefined) return alarm
  alarm.addAlarmAction(new SnsAction(topic))
  alarm.addOkAction(new SnsAction(topic))
  return alarm
}

/**
 * Creates two alarms for dead letters. An alarm notifies you only when it goes off. So an alarm on their number would
 * say nothing about new ones while an old one is there. And an alarm on new ones would be over while they are still
 * there.
 */
export function deadLetterAlarms(
  id: 'DeadLetters' | 'DeadRows',
  { added, there, meaning, next }: { added: IMetric; there: IMetric; meaning: string; next: string },
): readonly AlarmSpec[] {
  return [
    {
      id: `New${id}`,
      metric: added,
      threshold: 1,
      // The alarm is over after an hour without a new dead letter.
      datapoints: [1, 12],
      missing: TreatMissingData.NOT_BREACHING,
      meaning,
      next,
    },
    {
      id,
      metric: there,
      threshold: 1,
      datapoints: [4, 4],
      // These metrics have gaps. The alarm must not change in between.
      missing: TreatMissingData.IGNORE,
      meaning: `There have been dead letters for an hour. ${meaning}`,
      next,
    },
  ]
}

/** Four of these periods make the hour of the second alarm. */
export const QUARTER = Duration.minutes(15)
