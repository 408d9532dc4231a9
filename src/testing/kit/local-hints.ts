import { HINT_QUEUES, HINT_VISIBILITY_SECONDS, type HintSetting, RELAY } from '../../deployment/deployed-settings.ts'
import { type HintQueues, readHint } from '../../relay/hints/hint.ts'
import { createSqsHints } from '../../relay/hints/sqs-hints.ts'
import type { Connections, FunctionCode } from '../lambda/connect-sources.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import type { SqsEvent } from '../lambda-events.ts'
import { createQueue, type LocalQueue } from '../sqs/local-queue.ts'
import type { Source } from '../wait.ts'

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
 * Those are dropped once the test has skipped the clock ahead. The app still computes times from the real `Date.now()`,
 * so after a skip of one day, a new timer for "in one hour" would look overdue and fire at once.
 *
 * Retries are always queued, even during `setSqsOutage`. Most tests run no sweeper, which would send those rows on AWS.
 */
export function createRelayHints(
  { sqs }: LocalAwsConnection,
  urls: HintUrls,
  hasSkipped: () => boolean,
  findQueue: (url: string) => LocalQueue,
): HintQueues {
  const hints = createSqsHints({ client: sqs, ...urls })
  return {
    ...hints,
    wakeUp: async (message, signal) => {
      const { body: MessageBody, delaySeconds: DelaySeconds } = message
      if (readHint(MessageBody)?.retry !== undefined)
        findQueue(urls.wakeUpQueueUrl).accept({ MessageBody, DelaySeconds })
      else if (!hasSkipped()) await hints.wakeUp?.(message, signal)
    },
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
    catchUp: async () => {},
    stop: async () => {},
  }
}
