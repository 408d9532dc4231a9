import { CloudWatchClient, GetMetricStatisticsCommand } from '@aws-sdk/client-cloudwatch'
import { systemClock } from '../clock.ts'
import { queueName } from '../ops/sqs-queues.ts'
import type { OutboxSystem } from '../ops/system.ts'
import type { Environment } from '../settings.ts'
import { withTimeout } from './client-settings.ts'

const WINDOW_MS = 600_000

/** Asks CloudWatch for the age of a queue's oldest message. The answer is a few minutes old. */
export function askCloudWatch(
  region: { readonly region?: string },
  env: Environment,
): NonNullable<OutboxSystem['readOldestMessage']> {
  let client: CloudWatchClient | undefined
  return async (queueUrl) => {
    // AWS knows nothing about a local queue.
    const isLocal = queueUrl.startsWith('http:') || Boolean(env['AWS_ENDPOINT_URL_SQS'] || env['AWS_ENDPOINT_URL'])
    if (isLocal && !env['AWS_ENDPOINT_URL_CLOUDWATCH']) return undefined
    client ??= new CloudWatchClient({ ...withTimeout(), ...region })
    const now = systemClock.now()
    const { Datapoints = [] } = await client.send(
      new GetMetricStatisticsCommand({
        Namespace: 'AWS/SQS',
        MetricName: 'ApproximateAgeOfOldestMessage',
        Dimensions: [{ Name: 'QueueName', Value: queueName(queueUrl) }],
        StartTime: new Date(now - WINDOW_MS),
        EndTime: new Date(now),
        Period: 60,
        Statistics: ['Maximum'],
      }),
    )
    const seconds = Datapoints.sort((a, b) => Number(b.Timestamp) - Number(a.Timestamp))[0]?.Maximum
    return seconds === undefined ? undefined : seconds * 1000
  }
}
