import { Aspects, CfnParameter, Duration, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { CfnQueue, Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, it } from 'vitest'
import { OutboxConsumer, type OutboxConsumerProps, TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { environmentOf } from './kit.ts'

type Queues = Pick<OutboxConsumerProps, 'queue' | 'deadLetterQueue'>

const ABOUT = Match.stringLikeRegexp('maxReceiveCount')

/** Queues with the right settings, unless you pass others. With 0 days, a queue has the default retention of SQS. */
function ownQueues(stack: Stack, { maxReceiveCount = 1000, days = 14, deadDays = 14 } = {}) {
  const keeping = (count: number) => (count === 0 ? {} : { retentionPeriod: Duration.days(count) })
  const deadLetterQueue = new Queue(stack, 'Dead', { fifo: true, ...keeping(deadDays) })
  const redrive = { queue: deadLetterQueue, maxReceiveCount }
  const queue = new Queue(stack, 'Own', { fifo: true, deadLetterQueue: redrive, ...keeping(days) })
  return { queue, deadLetterQueue }
}

function changeQueue(stack: Stack, queue: Queue, change: (resource: CfnQueue) => void): void {
  Aspects.of(stack).add({ visit: (one) => one instanceof CfnQueue && one.node.scope === queue && change(one) })
}

/** Returns the infos about the queue. `cdk synth --strict` fails for any warning, so the consumer must have none. */
function infosFor(build: (stack: Stack) => Queues): string[] {
  const stack = new Stack(createApp(), 'Stack')
  new OutboxConsumer(stack, 'Stock', { handler: someFunction(stack), alarms: false, ...build(stack) })
  const annotations = Annotations.fromStack(stack)
  annotations.hasNoWarning('/Stack/Stock', Match.anyValue())
  annotations.hasNoError('*', Match.anyValue())
  expect(environmentOf(Template.fromStack(stack), 'Handler')).not.toHaveProperty('QUEUE_RETENTION_SECONDS')
  return annotations.findInfo('/Stack/Stock', ABOUT).map(({ entry }) => String(entry.data))
}

it.each<[string, (stack: Stack) => Queues]>([
  ['has a maxReceiveCount of 3', (stack) => ownQueues(stack, { maxReceiveCount: 3 })],
  ['has the default retention', (stack) => ownQueues(stack, { days: 0 })],
  ['has a dead-letter queue with the default retention', (stack) => ownQueues(stack, { deadDays: 0 })],
  [
    'has no redrive policy',
    (stack) => ({
      ...ownQueues(stack),
      queue: new Queue(stack, 'Plain', { fifo: true, retentionPeriod: Duration.days(14) }),
    }),
  ],
  [
    'is imported',
    (stack) => ({
      ...ownQueues(stack),
      queue: Queue.fromQueueArn(stack, 'Imported', 'arn:aws:sqs:us-east-1:111111111111:orders.fifo'),
    }),
  ],
  [
    'gets a short retention from an aspect',
    (stack) => {
      const queues = ownQueues(stack)
      changeQueue(stack, queues.queue, (one) => one.addPropertyOverride('MessageRetentionPeriod', 3600))
      return queues
    },
  ],
  [
    'gets its maxReceiveCount from a parameter',
    (stack) =>
      ownQueues(stack, { maxReceiveCount: new CfnParameter(stack, 'Count', { type: 'Number' }).valueAsNumber }),
  ],
])('synthesis says what an own queue needs if it %s', (_, build) => {
  const needs =
    /maxReceiveCount of 1,000.*14 days.*dead-letter queue.*QUEUE_RETENTION_SECONDS.*visibility timeout.*doctor/
  expect(infosFor(build)).toEqual([expect.stringMatching(needs)])
})

it.each<[string, (stack: Stack) => Queues]>([
  ['the construct creates the queue', () => ({})],
  [
    "only the dead-letter queue is the user's",
    (stack) => ({ deadLetterQueue: ownQueues(stack, { deadDays: 0 }).deadLetterQueue }),
  ],
  ['an own queue has the right settings', (stack) => ownQueues(stack)],
  [
    'an aspect corrects an own queue',
    (stack) => {
      const queues = ownQueues(stack, { maxReceiveCount: 3 })
      changeQueue(stack, queues.queue, (one) => one.addPropertyOverride('RedrivePolicy.maxReceiveCount', 1000))
      return queues
    },
  ],
])('synthesis says nothing about the queue if %s', (_, build) => {
  expect(infosFor(build)).toEqual([])
})

it.each([
  [5, 1],
  [1000, 0],
])('addConsumer reads a maxReceiveCount of %i from a queue in another stack', (maxReceiveCount, infos) => {
  const app = createApp()
  const queues = ownQueues(new Stack(app, 'Queues'), { maxReceiveCount })
  const stack = new Stack(app, 'Stack')
  new TransactionalOutbox(stack, 'Outbox').addConsumer('Stock', { handler: someFunction(stack), ...queues })
  expect(Annotations.fromStack(stack).findInfo('*', ABOUT)).toHaveLength(infos)
})
