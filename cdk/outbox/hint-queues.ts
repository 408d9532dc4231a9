import { Duration, RemovalPolicy } from 'aws-cdk-lib'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import { EventSourceMapping, type IFunction } from 'aws-cdk-lib/aws-lambda'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { omitUndefined } from '../../src/base/options.ts'
import {
  HINT_QUEUES,
  HINT_VISIBILITY_SECONDS,
  type HintSetting,
  hintBatchSize,
} from '../../src/deployment/deployed-settings.ts'
import { VARIABLES } from '../../src/deployment/settings.ts'
import { commonProps } from '../consumer/consumer-queue.ts'
import { ACTIONS, acknowledgeRule, grantOnQueue, grantSend } from '../grants.ts'
import { warnIfMappingMoves } from '../moved-construct.ts'

type HintQueuesProps = {
  readonly relay: IFunction
  readonly sweeper: IFunction
  readonly encryptionKey: IKey | undefined
  readonly reservedConcurrency: number | undefined
}

/** `variable`: the environment variable in which relay and sweeper expect its URL. */
export type HintQueue = { readonly variable: string; readonly queue: Queue; readonly mapping: EventSourceMapping }

/** Creates the queues for hand-overs and wake-ups, and lets both invoke the relay. */
export function createHintQueues(scope: Construct, props: HintQueuesProps): readonly HintQueue[] {
  const wakeUps = createHintQueue(scope, 'WakeUps', 'wakeUpQueueUrl', props)
  grantSend(wakeUps.queue, props.sweeper)
  return [createHintQueue(scope, 'HandOvers', 'handOverQueueUrl', props), wakeUps]
}

function createHintQueue(scope: Construct, id: string, setting: HintSetting, props: HintQueuesProps): HintQueue {
  const { relay, encryptionKey, reservedConcurrency } = props
  const { fifo } = HINT_QUEUES[setting]
  // A consumer of the outbox may have any id, so these begin like the relay's other parts.
  const queue = new Queue(scope, `Relay${id}`, {
    ...commonProps({ fifo, encryptionKey, removalPolicy: RemovalPolicy.DESTROY }),
    visibilityTimeout: Duration.seconds(HINT_VISIBILITY_SECONDS),
    retentionPeriod: Duration.hours(1),
  })
  acknowledgeRule(
    queue,
    'AwsSolutions-SQS3',
    'Its messages only name rows. If one is lost, the sweeper finds the rows.',
  )
  // Half of a reserved concurrency stays free for the stream. Lambda allows limits from 2 to 1,000.
  const maxConcurrency = reservedConcurrency
    ? Math.min(1000, Math.max(2, Math.floor(reservedConcurrency / 4)))
    : undefined
  const mapping = new EventSourceMapping(scope, `Relay${id}Mapping`, {
    target: relay,
    eventSourceArn: queue.queueArn,
    batchSize: hintBatchSize(setting, maxConcurrency),
    ...omitUndefined({ maxConcurrency }),
  })
  warnIfMappingMoves(mapping, queue, relay)
  grantOnQueue(queue, relay, { actions: ACTIONS.hints, key: ACTIONS.sendKey }).applyBefore(mapping)
  return { variable: VARIABLES[setting], queue, mapping }
}
