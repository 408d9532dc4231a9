import { Duration } from 'aws-cdk-lib'
import { type IMetric, MathExpression, Metric, type MetricOptions, Stats } from 'aws-cdk-lib/aws-cloudwatch'
import type { IEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import { omitUndefined } from '../../src/base/members.ts'
import { isGauge, METRICS, METRICS_NAMESPACE, type MetricKey, metricDimensions } from '../../src/base/telemetry.ts'
import { ALARM_OPERATION } from '../../src/table/definition.ts'

/**
 * The CloudWatch dimensions of a metric: the name of the service that emits it, and the name of that service's table.
 */
type MetricOwner = { readonly service: string; readonly tableName: string }

/**
 * Returns one of this package's custom CloudWatch metrics. By default, the period is 5 minutes, and the statistic is
 * the maximum for a gauge and the sum for a counter.
 */
export function ownMetric(owner: MetricOwner, key: MetricKey, options: MetricOptions = {}): Metric {
  const { name } = METRICS[key]
  return new Metric({
    namespace: METRICS_NAMESPACE,
    metricName: name,
    dimensionsMap: { ...metricDimensions(owner.service, owner.tableName) },
    statistic: isGauge(key) ? Stats.MAXIMUM : Stats.SUM,
    period: Duration.minutes(5),
    ...options,
  })
}

/** A metric of an event source mapping. The mapping must have `EventCount` metrics enabled. */
export function mappingMetric(mapping: IEventSourceMapping, metricName: string, options: MetricOptions = {}): Metric {
  return new Metric({
    namespace: 'AWS/Lambda',
    metricName,
    dimensionsMap: { EventSourceMappingUUID: mapping.eventSourceMappingId },
    statistic: Stats.SUM,
    period: Duration.minutes(5),
    ...options,
  })
}

/** Throttled reads and writes of a table, and throttled writes to its index. */
export function throttlesOf(tableName: string, indexName?: string): readonly Metric[] {
  return [
    tableMetric('ReadThrottleEvents', { tableName, label: 'reads' }),
    tableMetric('WriteThrottleEvents', { tableName, label: 'writes' }),
    ...(indexName === undefined
      ? []
      : [tableMetric('WriteThrottleEvents', { tableName, indexName, label: 'writes to the index' })]),
  ]
}

/** Returns the metric for writes that DynamoDB throttled because of a hot partition. */
export function hotKeyThrottlesOf(tableName: string): Metric {
  return tableMetric('WriteKeyRangeThroughputThrottleEvents', { tableName, label: 'writes to a busy key' })
}

/**
 * Returns a metric for the dead letters that a consumer could not send to its DLQ. The consumer signals such a failure
 * with a `TransactGetItems` request to its ledger table, so this metric counts those requests.
 */
export function failedDlqSendsOf(ledgerTable: string): Metric {
  return new Metric({
    namespace: 'AWS/DynamoDB',
    metricName: 'SuccessfulRequestLatency',
    dimensionsMap: { TableName: ledgerTable, Operation: ALARM_OPERATION },
    statistic: Stats.SAMPLE_COUNT,
    period: Duration.minutes(5),
  })
}

type TableMetric = { readonly tableName: string; readonly indexName?: string; readonly label: string }

function tableMetric(metricName: string, { tableName, indexName, label }: TableMetric): Metric {
  return new Metric({
    namespace: 'AWS/DynamoDB',
    metricName,
    dimensionsMap: { TableName: tableName, ...omitUndefined({ GlobalSecondaryIndexName: indexName }) },
    statistic: Stats.SUM,
    period: Duration.minutes(5),
    label,
  })
}

/**
 * Sums the metrics, treating missing data as 0. Alarms on DynamoDB metrics ignore missing data, so without `FILL` they
 * would not return to OK.
 */
export function sumOf(metrics: readonly IMetric[]): MathExpression {
  const using = Object.fromEntries(metrics.map((metric, index) => [`m${index}`, metric]))
  const expression = Object.keys(using).map((id) => `FILL(${id}, 0)`)
  return new MathExpression({ expression: expression.join(' + '), usingMetrics: using, period: Duration.minutes(5) })
}
