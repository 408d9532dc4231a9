import { Duration, RemovalPolicy } from 'aws-cdk-lib'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import { EventSourceMapping, type IFunction } from 'aws-cdk-lib/aws-lambda'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { omitUndefined } from '../../src/base/members.ts'
import {
  HINT_QUEUES,
  HINT_VISIBILITY_SECONDS,
  type HintSetting,
  hintBatchSize,
  hintConcurrency,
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

/**
 * One of the relay's two internal SQS queues. `variable` is the environment variable that passes the queue URL to the
 * relay and the sweeper.
 */
export type HintQueue = { readonly variable: string; readonly queue: Queue; readonly mapping: EventSourceMapping }

/**
 * Creates two internal SQS queues that trigger the relay. Through `HandOvers`, the relay passes a group with many
 * unsent events to another invocation of itself, so that other groups are not delayed. `WakeUps` invokes the relay when
 * a timer or a retry is due.
 */
export function createHintQueues(scope: Construct, props: HintQueuesProps): readonly HintQueue[] {
  const wakeUps = createHintQueue(scope, 'WakeUps', 'wakeUpQueueUrl', props)
  grantSend(wakeUps.queue, props.sweeper)
  return [createHintQueue(scope, 'HandOvers', 'handOverQueueUrl', props), wakeUps]
}

function createHintQueue(scope: Construct, id: string, setting: HintSetting, props: HintQueuesProps): HintQueue {
  const { relay, encryptionKey, reservedConcurrency } = props
  const { fifo } = HINT_QUEUES[setting]

  // The `Relay` prefix keeps this construct id from colliding with the ids that users choose for consumers in the same
  // scope.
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

  const maxConcurrency = reservedConcurrency ? hintConcurrency(reservedConcurrency) : undefined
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
