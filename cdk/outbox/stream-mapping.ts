import { Duration, Stack } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import {
  EventSourceMapping,
  FilterCriteria,
  type IFunction,
  MetricType,
  StartingPosition,
} from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { omitUndefined } from '../../src/base/options.ts'
import { streamFilters } from '../../src/table/stream-filters.ts'
import { acknowledge, grantStream } from '../grants.ts'

type StreamMappingProps = {
  readonly table: ITable
  readonly streamArn: string
  readonly target: IFunction
  readonly takeOverRegions: readonly string[]
  readonly wakeUps: boolean
  readonly globalTable: boolean
  readonly maxBatchingWindow: Duration | undefined
}

/**
 * Connects the relay to the stream of the outbox table. The mapping may drop records after these limits. No event is
 * lost, because the sweeper finds it in the table.
 */
export function createStreamMapping(scope: Construct, id: string, props: StreamMappingProps): EventSourceMapping {
  const { table, streamArn, target, takeOverRegions, wakeUps, globalTable, maxBatchingWindow } = props
  const regions = [Stack.of(scope).region, ...takeOverRegions]
  const mapping = new EventSourceMapping(scope, id, {
    target,
    eventSourceArn: streamArn,
    // LATEST would skip records that are written while the mapping is created or updated.
    startingPosition: StartingPosition.TRIM_HORIZON,
    // Large batches fill the requests to SQS during a backlog. A batch does not wait until it is full.
    batchSize: 1000,
    // One batch of a shard at a time. Lambda keeps only the order of single items, so with more, several invocations would
    // send events of the same group. One is enough: a shard has about 333 events per second.
    parallelizationFactor: 1,
    reportBatchItemFailures: true,
    bisectBatchOnError: true,
    // The relay fails only if it can do nothing at all. After ten retries, the sweeper sends these rows, and the relay
    // continues with newer ones.
    retryAttempts: 10,
    // Less than the stream's 24 hours, so that dropped records are counted as DroppedEventCount.
    maxRecordAge: Duration.hours(23),
    filters: streamFilters({ regions, wakeUps, globalTable }).map((pattern) => FilterCriteria.filter(pattern)),
    metricsConfig: { metrics: [MetricType.EVENT_COUNT] },
    ...omitUndefined({ maxBatchingWindow }),
  })
  // Lambda checks the role's permissions when the mapping is created.
  grantStream(table, target, streamArn).applyBefore(mapping)
  const streams = `Resource::${flat(Stack.of(scope).resolve(table.tableArn))}/stream/*`
  acknowledge(scope, streams, 'dynamodb:ListStreams is for all streams of a table.')
  return mapping
}

/** Writes a resolved ARN as cdk-nag does, such as `<Table.Arn>` or `arn:<AWS::Partition>:…`. */
function flat(value: unknown): string {
  if (typeof value === 'string') return value
  const intrinsic = (value ?? {}) as {
    readonly Ref?: string
    readonly 'Fn::GetAtt'?: readonly string[]
    readonly 'Fn::Join'?: readonly [string, readonly unknown[]]
  }
  const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join } = intrinsic
  return join === undefined ? `<${Ref ?? attribute?.join('.')}>` : join[1].map(flat).join(join[0])
}
