import { createPool } from '../../base/pool.ts'
import { HINT_QUEUES, HINT_VISIBILITY_SECONDS, type HintSetting, RELAY } from '../../deployment/deployed-settings.ts'
import { STREAM_HOP } from '../../relay/arrange-retries.ts'
import { type HintQueues, readHint } from '../../relay/hints/hint.ts'
import { createSqsHints } from '../../relay/hints/sqs-hints.ts'
import type { Relay } from '../../relay/relay.ts'
import type { Connections, FunctionCode } from '../lambda/connect-sources.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import type { SqsEvent } from '../lambda-events.ts'
import { createQueue, type LocalQueue } from '../sqs/local-queue.ts'
import type { Source } from '../wait.ts'

/**
 * The test kit also retries a new row after these delays, and so about as often as Lambda retries a stream batch.
 * Otherwise a test whose publisher fails its first ten calls would wait 18 seconds, and `idle` would time out.
 */
const EXTRA_RETRY_SECONDS = [0, 1, 3, 4, 12]

export type HintUrls = Readonly<Record<HintSetting, string>>

/**
 * Creates the two SQS queues through which the relay invokes itself. The hand-over queue passes a busy group to another
 * invocation. The wake-up queue invokes the relay for timers and retries. Both names begin with `prefix`.
 */
export async function createHintQueues({ sqs }: Pick<LocalAwsConnection, 'sqs'>, prefix: string): Promise<HintUrls> {
  const create = async (setting: HintSetting): Promise<string> => {
    const { name, fifo } = HINT_QUEUES[setting]
    return (await createQueue(sqs, `${prefix}-${name}`, { fifo, visibilityTimeoutSeconds: HINT_VISIBILITY_SECONDS }))
      .url
  }
  return { handOverQueueUrl: await create('handOverQueueUrl'), wakeUpQueueUrl: await create('wakeUpQueueUrl') }
}

/**
 * Connects the relay's two internal queues to the relay function, like the event source mappings that the CDK construct
 * creates.
 */
export function connectHints(
  { connectQueue }: Connections,
  urls: HintUrls,
  handler: FunctionCode<SqsEvent>,
  timeoutMs = RELAY.timeoutSeconds * 1000,
): readonly Source[] {
  return (Object.keys(urls) as HintSetting[]).map((setting) => {
    const { batchSize } = HINT_QUEUES[setting]
    return connectQueue({ name: 'relay', queue: urls[setting], handler, batchSize, timeoutMs, awaitsDelayed: false })
  })
}

/**
 * Creates the client through which a local relay sends SQS messages to itself (its `hints` option). Some of these are
 * delayed messages that invoke the relay when a timer is due.
 *
 * Those are dropped once `skipToNextEvent` has left `Date` behind. The app still computes times from `Date.now()`,
 * so after an advance of one day, a new timer for "in one hour" would look overdue and fire at once.
 *
 * Retries are always queued, even during `setSqsOutage`. Most tests run no sweeper, which would send those rows on AWS.
 */
export function createRelayHints(
  { sqs }: LocalAwsConnection,
  urls: HintUrls,
  hasAdvanced: () => boolean,
  findQueue: (url: string) => LocalQueue,
): HintQueues {
  const hints = createSqsHints({ client: sqs, ...urls })
  return {
    ...hints,
    wakeUp: async (message, signal) => {
      const hint = readHint(message.body)
      if (hint?.retry === undefined) return hasAdvanced() ? undefined : hints.wakeUp?.(message, signal)

      const queue = findQueue(urls.wakeUpQueueUrl)
      if (hint.retry.isLast && hint.retry.hop === STREAM_HOP) {
        const MessageBody = JSON.stringify({ ...hint, retry: { ...hint.retry, isLast: false } })
        for (const DelaySeconds of EXTRA_RETRY_SECONDS) queue.accept({ MessageBody, DelaySeconds })
      }
      return queue.accept({ MessageBody: message.body, DelaySeconds: message.delaySeconds })
    },
  }
}

/** The test kit's retries are so close together that two of them could otherwise send the same row. */
export function oneRetryAtATime(relay: Relay): Relay {
  const pool = createPool(1)
  return (event, context) => {
    const hints = event.Records.map(({ body = '' }) => readHint(body))
    const hasRetry = hints.some((hint) => hint?.kind === 'wake-up' && hint.retry !== undefined)
    return hasRetry ? pool.run(() => relay(event, context)) : relay(event, context)
  }
}

/**
 * Lets a local sweeper send the delayed SQS messages that invoke the relay when a timer is due. If no relay is running,
 * nothing is sent. It also tracks these messages, so that `aws.idle()` waits until the last one is due.
 */
export function createSweeperHints(
  { sqs, clock }: LocalAwsConnection,
  running: () => HintUrls | undefined,
): Source & { readonly current: () => HintQueues } {
  let lastWakeUp = 0
  return {
    current: () => {
      const hints = createSqsHints({ client: sqs, ...running() })
      const { wakeUp } = hints
      if (wakeUp === undefined) return hints
      return {
        ...hints,
        wakeUp: async (message, signal) => {
          await wakeUp(message, signal)
          lastWakeUp = Math.max(lastWakeUp, clock.now() + message.delaySeconds * 1000)
        },
      }
    },
    pending: () => (clock.now() < lastWakeUp ? ['timers that the sweeper has found'] : []),
    running: () => [],
    catchUp: async () => {},
    stop: async () => {},
  }
}
