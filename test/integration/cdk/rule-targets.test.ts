import { CfnCondition, CfnParameter, type CfnResource, Fn, Stack } from 'aws-cdk-lib'
import { Annotations, Match } from 'aws-cdk-lib/assertions'
import { CfnRule, Rule, Schedule } from 'aws-cdk-lib/aws-events'
import { SqsQueue } from 'aws-cdk-lib/aws-events-targets'
import { CfnSchedule } from 'aws-cdk-lib/aws-scheduler'
import { type IQueue, Queue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import { expect, it } from 'vitest'
import { OutboxConsumer, type OutboxConsumerProps } from '../../../cdk/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'

const queueOf = (stack: Stack, props: Partial<OutboxConsumerProps> = {}) =>
  new OutboxConsumer(stack, 'Consumer', { handler: someFunction(stack), ...props }).queue
const consume = (stack: Stack, queue: IQueue) =>
  queueOf(stack, { queue, deadLetterQueue: new Queue(stack, 'Dead', { fifo: true }) })
const ownQueue = (stack: Stack, contentBasedDeduplication: boolean) =>
  consume(stack, new Queue(stack, 'Own', { fifo: true, contentBasedDeduplication }))
const cron = (stack: Stack, queue: IQueue) =>
  new Rule(stack, 'Daily', {
    schedule: Schedule.cron({ minute: '0' }),
    targets: [new SqsQueue(queue, queue.fifo ? { messageGroupId: 'cron' } : {})],
  })

function override<One extends Construct>(one: One, value: unknown, path = 'ContentBasedDeduplication'): One {
  const resource = one.node.defaultChild as CfnResource
  resource.addPropertyOverride(path, value)
  return one
}

function synthesize(build: (stack: Stack) => unknown): Annotations {
  const stack = new Stack(createApp(), 'Stack')
  build(stack)
  return Annotations.fromStack(stack)
}

const ARN = 'arn:aws:sqs:us-east-1:111111111111:jobs.fifo'
type Case = [string, (stack: Stack) => unknown]

it.each<Case>([
  ['the default queue', (stack) => cron(stack, queueOf(stack))],
  ['your own queue', (stack) => cron(stack, ownQueue(stack, false))],
  ['a queue whose deduplication is overridden', (stack) => cron(stack, override(ownQueue(stack, true), false))],
  [
    'the queue as a CfnRule',
    (stack) =>
      new CfnRule(stack, 'Daily', {
        scheduleExpression: 'rate(1 day)',
        targets: [{ id: 'a', arn: queueOf(stack).queueArn }],
      }),
  ],
  [
    'the queue as a CfnSchedule',
    (stack) =>
      new CfnSchedule(stack, 'Daily', {
        scheduleExpression: 'rate(1 day)',
        flexibleTimeWindow: { mode: 'OFF' },
        target: { arn: queueOf(stack).queueArn, roleArn: 'arn:aws:iam::111111111111:role/scheduler' },
      }),
  ],
])('synthesis fails for a rule that targets %s', (_, build) => {
  expect(() => synthesize(build)).toThrow('will reject the messages of Stack/Daily')
})

it.each<Case>([
  ['a standard queue', (stack) => cron(stack, queueOf(stack, { fifo: false }))],
  ['a queue with content-based deduplication', (stack) => cron(stack, ownQueue(stack, true))],
  ['a queue that gets it from an override', (stack) => cron(stack, override(queueOf(stack), true))],
  [
    'a queue that may get it from a parameter',
    (stack) => cron(stack, override(queueOf(stack), new CfnParameter(stack, 'Deduplicate').valueAsString)),
  ],
  ['an imported queue', (stack) => cron(stack, consume(stack, Queue.fromQueueArn(stack, 'Imported', ARN)))],
  ['another queue', (stack) => [queueOf(stack), cron(stack, new Queue(stack, 'Other', { fifo: true }))]],
  ['another queue by an override', (stack) => override(cron(stack, queueOf(stack)), ARN, 'Targets.0.Arn')],
  [
    'the queue from another stack',
    (stack) =>
      cron(
        new Stack(stack.node.root, 'Other'),
        Queue.fromQueueAttributes(stack, 'Shared', { queueArn: queueOf(stack).queueArn, fifo: true }),
      ),
  ],
])('synthesis accepts a rule that targets %s', (_, build) => {
  expect(synthesize(build).findInfo('*', Match.stringLikeRegexp('will reject'))).toEqual([])
})

it.each<[string, (rule: CfnRule) => unknown]>([
  ['is disabled', (rule) => rule.addPropertyOverride('State', 'DISABLED')],
  ['a parameter may disable', (rule) => rule.addPropertyOverride('State', new CfnParameter(rule.stack, 'State').value)],
  [
    'a condition may leave out',
    (rule) => {
      const expression = Fn.conditionEquals(rule.stack.region, 'eu-west-2')
      rule.cfnOptions.condition = new CfnCondition(rule.stack, 'HasCron', { expression })
    },
  ],
])('only informs of a rule that %s, so that cdk synth --strict passes', (_, change) => {
  const stack = new Stack(createApp(), 'Stack')
  change(cron(stack, queueOf(stack)).node.defaultChild as CfnRule)
  const annotations = Annotations.fromStack(stack)
  const text = Match.stringLikeRegexp('will reject the messages of Stack/Daily')
  expect(annotations.findWarning('*', text)).toEqual([])
  expect(annotations.findInfo('*', text)).toHaveLength(1)
})
