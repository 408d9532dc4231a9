import { CloudWatchClient, GetMetricStatisticsCommand } from '@aws-sdk/client-cloudwatch'
import { systemClock } from '../base/clock.ts'
import { isFifo } from '../base/queue-urls.ts'
import { STUCK } from '../deployment/deployed-settings.ts'
import type { Environment } from '../deployment/settings.ts'
import { queueName } from '../ops/store/sqs-queues.ts'
import type { OutboxSystem } from '../ops/system.ts'
import { cliClientConfig } from './client-settings.ts'

const WINDOW_MS = 600_000

/**
 * Returns a function that reads the age of a queue's oldest message from CloudWatch, in milliseconds. The metric lags
 * by a few minutes. For a standard queue it can be too low, because SQS excludes messages that were received three or
 * more times.
 */
export function askCloudWatch(
  region: { readonly region?: string },
  env: Environment,
): NonNullable<OutboxSystem['readOldestMessage']> {
  let client: CloudWatchClient | undefined
  return async (queueUrl) => {
    // CloudWatch has no metrics for a queue on a local emulator.
    const isLocal = queueUrl.startsWith('http:') || Boolean(env['AWS_ENDPOINT_URL_SQS'] || env['AWS_ENDPOINT_URL'])
    if (isLocal && !env['AWS_ENDPOINT_URL_CLOUDWATCH']) return undefined

    client ??= new CloudWatchClient({ ...cliClientConfig(), ...region })
    const read = createReader(client, queueUrl)

    const ages = await read('ApproximateAgeOfOldestMessage', 'Maximum', { windowMs: WINDOW_MS, periodMs: 60_000 })
    const seconds = ages.get(Math.max(...ages.keys()))
    const ageMs = seconds === undefined ? undefined : seconds * 1000

    const stuckMs = isFifo(queueUrl) ? 0 : await readStuckMs(read)
    return stuckMs > (ageMs ?? 0) ? stuckMs : ageMs
  }
}

type Range = { readonly windowMs: number; readonly periodMs: number }
/** Reads a metric's datapoints, keyed by the start of their period in epoch milliseconds. */
type Reader = (metric: string, statistic: 'Maximum' | 'Sum', range: Range) => Promise<ReadonlyMap<number, number>>

function createReader(client: CloudWatchClient, queueUrl: string): Reader {
  const now = systemClock.now()
  return async (MetricName, statistic, { windowMs, periodMs }) => {
    const { Datapoints = [] } = await client.send(
      new GetMetricStatisticsCommand({
        Namespace: 'AWS/SQS',
        MetricName,
        Dimensions: [{ Name: 'QueueName', Value: queueName(queueUrl) }],
        StartTime: new Date(now - windowMs),
        EndTime: new Date(now),
        Period: periodMs / 1000,
        Statistics: [statistic],
      }),
    )
    return new Map(Datapoints.map((point) => [Number(point.Timestamp), point[statistic] ?? 0]))
  }
}

/**
 * Estimates how long messages have been stuck in a standard queue. Like the MessagesStuck alarm, it looks for periods
 * in which messages are in flight but hardly any are deleted. `ApproximateAgeOfOldestMessage` is not enough, because it
 * ignores messages that were received three times.
 */
async function readStuckMs(read: Reader): Promise<number> {
  const range = { windowMs: 86_400_000, periodMs: STUCK.periodMinutes * 60_000 }
  const [held, deleted] = await Promise.all([
    read('ApproximateNumberOfMessagesNotVisible', 'Maximum', range),
    read('NumberOfMessagesDeleted', 'Sum', range),
  ])

  const isStuck = (at: number): boolean => (held.get(at) ?? 0) - STUCK.periods * (deleted.get(at) ?? 0) >= 1
  const newest = Math.max(...held.keys())
  if (newest < systemClock.now() - WINDOW_MS - range.periodMs) return 0

  let periods = 0
  while (isStuck(newest - periods * range.periodMs)) periods += 1
  return periods > STUCK.periods ? (periods - 1) * range.periodMs : 0
}
