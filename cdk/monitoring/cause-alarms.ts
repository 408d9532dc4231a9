import { Duration, Stack } from 'aws-cdk-lib'
import { Stats, TreatMissingData } from 'aws-cdk-lib/aws-cloudwatch'
import type { IEventSourceMapping, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { AlarmSpec } from './alarms.ts'
import { mappingMetric, sumOf, throttlesOf } from './metrics.ts'

export type AlarmSubject = {
  /** The prefix of the alarm's construct id, such as `Relay` in `RelayErrors`. */
  readonly id: string
  /** What the alarm description calls the monitored resource, such as "relay". */
  readonly name: string
  /** A sentence for the alarm description that explains how the problem affects events. */
  readonly effect: string
}

/**
 * Alarm settings that require a breach in two out of three 5-minute periods, so that a brief problem does not fire the
 * alarm.
 */
const SUSTAINED = { threshold: 1, datapoints: [2, 3], missing: TreatMissingData.NOT_BREACHING } as const

/**
 * Defines an alarm on a function's errors plus throttles. Lambda's `Errors` metric alone does not count throttled
 * invocations. Neither metric counts other invocation errors, such as a disabled KMS key. Only the alarms on waiting
 * events and on missing runs report those.
 */
export function errorsAlarm(handler: IFunction, { id, name, effect }: AlarmSubject): AlarmSpec {
  return {
    ...SUSTAINED,
    id: `${id}Errors`,
    metric: sumOf([handler.metricErrors(), handler.metricThrottles()]),
    meaning: `The ${name} crashes, runs out of time, or is throttled. ${effect}`,
    next: tailLogs(handler),
  }
}

/**
 * Defines an alarm for a stopped event source mapping, which the function's own metrics do not reveal. A working
 * mapping emits a datapoint for every poll, even an empty poll. So 15 minutes without a datapoint mean that the mapping
 * is disabled or cannot read its source.
 */
export function mappingAlarm(mapping: IEventSourceMapping, { id, name, effect }: AlarmSubject): AlarmSpec {
  return {
    id: `${id}MappingStopped`,
    metric: mappingMetric(mapping, 'PolledEventCount', { statistic: Stats.SAMPLE_COUNT, period: Duration.minutes(5) }),
    threshold: 1,
    below: true,
    datapoints: [3, 3],
    missing: TreatMissingData.BREACHING,
    meaning: `The ${name} gets no events. Its event source mapping is disabled, or a permission or key is missing. ${effect}`,
    next: `dynamodb-outbox doctor; aws lambda get-event-source-mapping --uuid ${mapping.eventSourceMappingId} --query "[State,StateTransitionReason,LastProcessingResult]"`,
  }
}

export function throttledAlarm(tableName: string, indexName: string | undefined, watched: AlarmSubject): AlarmSpec {
  return {
    ...SUSTAINED,
    id: `${watched.id}Throttled`,
    metric: sumOf(throttlesOf(tableName, indexName)),
    meaning: `DynamoDB throttles the ${watched.name}. One key is too busy, or a limit of the table or account is reached. ${watched.effect}`,
    next: `aws dynamodb describe-table --table-name ${tableName} --query "Table.[BillingModeSummary,OnDemandThroughput,WarmThroughput]"`,
  }
}

/**
 * Returns an AWS CLI command that prints the function's recent logs. The command looks up the log group in the
 * function's configuration.
 */
export function tailLogs(handler: IFunction): string {
  const name = handler.functionName
  return `aws logs tail "$(aws lambda get-function-configuration --function-name ${name} --query LoggingConfig.LogGroup --output text --region ${Stack.of(handler).region})" --since 30m`
}
