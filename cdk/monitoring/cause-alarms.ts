import { Duration, Stack } from 'aws-cdk-lib'
import { Stats, TreatMissingData } from 'aws-cdk-lib/aws-cloudwatch'
import type { IEventSourceMapping, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { AlarmSpec } from './alarms.ts'
import { mappingMetric, sumOf, throttlesOf } from './metrics.ts'

export type Watched = {
  /** The start of the alarm's id. */
  readonly id: string
  /** The name in the description. */
  readonly name: string
  /** What happens to events, in a whole sentence. */
  readonly effect: string
}

/** In two of three periods of 5 minutes, so that a short problem raises no alarm. */
const SUSTAINED = { threshold: 1, datapoints: [2, 3], missing: TreatMissingData.NOT_BREACHING } as const

/** AWS does not count throttled invocations as errors, so they are added. */
export function errorsAlarm(handler: IFunction, { id, name, effect }: Watched): AlarmSpec {
  return {
    ...SUSTAINED,
    id: `${id}Errors`,
    metric: sumOf([handler.metricErrors(), handler.metricThrottles()]),
    meaning: `The ${name} crashes, runs out of time, or is throttled. ${effect}`,
    next: tailLogs(handler),
  }
}

/**
 * A working mapping sends a datapoint for each poll, even if it finds nothing. After 15 minutes without one, it is
 * disabled or cannot read its source. The function's metrics do not show that.
 */
export function mappingAlarm(mapping: IEventSourceMapping, { id, name, effect }: Watched): AlarmSpec {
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

export function throttledAlarm(tableName: string, indexName: string | undefined, watched: Watched): AlarmSpec {
  return {
    ...SUSTAINED,
    id: `${watched.id}Throttled`,
    metric: sumOf(throttlesOf(tableName, indexName)),
    meaning: `DynamoDB throttles the ${watched.name}. One key is too busy, or a limit of the table or account is reached. ${watched.effect}`,
    next: `aws dynamodb describe-table --table-name ${tableName} --query "Table.[BillingModeSummary,OnDemandThroughput,WarmThroughput]"`,
  }
}

/** The command that shows a function's log. Lambda knows the name of the log group. */
export function tailLogs(handler: IFunction): string {
  const name = handler.functionName
  return `aws logs tail "$(aws lambda get-function-configuration --function-name ${name} --query LoggingConfig.LogGroup --output text --region ${Stack.of(handler).region})" --since 30m`
}
