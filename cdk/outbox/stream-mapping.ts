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
import { omitUndefined } from '../../src/base/members.ts'
import { streamFilters } from '../../src/table/stream-filters.ts'
import { acknowledgeWildcard, grantStream } from '../grants.ts'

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
 * Creates the event source mapping from the outbox table's stream to the relay. Lambda drops stream records that exceed
 * `retryAttempts` or `maxRecordAge`. That loses no event, because the sweeper finds unsent events in the table.
 */
export function createStreamMapping(scope: Construct, id: string, props: StreamMappingProps): EventSourceMapping {
  const { table, streamArn, target, takeOverRegions, wakeUps, globalTable, maxBatchingWindow } = props
  const regions = [Stack.of(scope).region, ...takeOverRegions]
  const mapping = new EventSourceMapping(scope, id, {
    target,
    eventSourceArn: streamArn,
    // LATEST would pass over records that are written while the mapping is created or updated.
    startingPosition: StartingPosition.TRIM_HORIZON,
    // A large batch size lets the relay send full SQS batches during a backlog. It adds no latency, because Lambda does
    // not wait for a batch to fill.
    batchSize: 1000,
    // Process one batch per shard at a time. With a higher factor, Lambda keeps only the records of one item in order,
    // so two concurrent invocations could send events of the same group. One invocation is fast enough for a shard's
    // maximum of about 333 events per second.
    parallelizationFactor: 1,
    reportBatchItemFailures: true,
    bisectBatchOnError: true,
    // The relay fails a batch only if it can make no progress at all. After ten retries, Lambda passes over the batch
    // and moves on to newer records. The sweeper then sends those events.
    retryAttempts: 10,
    // Let Lambda drop old records before the stream's 24-hour retention ends, so that they show up in the
    // `DroppedEventCount` metric.
    maxRecordAge: Duration.hours(23),
    filters: streamFilters({ regions, wakeUps, globalTable }).map((pattern) => FilterCriteria.filter(pattern)),
    metricsConfig: { metrics: [MetricType.EVENT_COUNT] },
    ...omitUndefined({ maxBatchingWindow }),
  })

  // Lambda checks the role's permissions when the mapping is created.
  grantStream(table, target).applyBefore(mapping)
  const streams = `Resource::${flat(Stack.of(scope).resolve(table.tableArn))}/stream/*`
  acknowledgeWildcard(scope, streams, 'A stream that is turned off and on gets a new ARN.')
  return mapping
}

/** Formats a resolved ARN the way it appears in cdk-nag findings, such as `<Table.Arn>` or `arn:<AWS::Partition>:…`. */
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
