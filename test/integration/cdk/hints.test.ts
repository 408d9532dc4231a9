import type { Stack } from 'aws-cdk-lib'
import { Role } from 'aws-cdk-lib/aws-iam'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, it } from 'vitest'
import { SqsDestination, TransactionalOutbox, type TransactionalOutboxProps } from '../../../cdk/index.ts'
import { resourceOf, resourcesOf, synthesise } from '../../support/cdk/cdk.ts'

const MAPPING = 'AWS::Lambda::EventSourceMapping'

function outboxWith(props: (stack: Stack) => TransactionalOutboxProps = () => ({}), type = ['order.placed']) {
  const template = synthesise((stack) => {
    const to = new SqsDestination(new Queue(stack, 'Events', { fifo: true }), { name: 'events' })
    new TransactionalOutbox(stack, 'Outbox', { routes: [{ type, to }], ...props(stack) })
  })
  const sweeper = resourceOf(template, 'AWS::Lambda::Function', 'Sweeper').Properties
  return {
    batches: Object.values(resourcesOf(template, MAPPING)).map(({ Properties }) => Properties['BatchSize']),
    filters: JSON.stringify(resourceOf(template, MAPPING, 'RelayMapping').Properties['FilterCriteria']),
    memory: sweeper['MemorySize'],
    urls: JSON.stringify(sweeper['Environment']).match(/OUTBOX_\w+_QUEUE_URL/g) ?? [],
    alarms: Object.keys(resourcesOf(template, 'AWS::CloudWatch::Alarm')).join(),
  }
}

it("TransactionalOutbox creates the relay's two internal SQS queues by default", () => {
  expect(outboxWith()).toMatchObject({
    batches: [10, 1, 1000],
    filters: expect.stringContaining('t#'),
    memory: 1769,
    urls: ['OUTBOX_HAND_OVER_QUEUE_URL', 'OUTBOX_WAKE_UP_QUEUE_URL'],
    alarms: expect.not.stringContaining('ReplacedRows'),
  })
})

it.each([
  ['the prop `hints: false`', () => ({ hints: false })],
  ['a reserved concurrency of 2', () => ({ reservedConcurrency: 2 })],
  [
    'an immutable IAM role',
    (stack: Stack) => ({ role: Role.fromRoleName(stack, 'Role', 'relay', { mutable: false }), verify: false }),
  ],
])("TransactionalOutbox omits the relay's internal SQS queues when given %s", (_, props) => {
  expect(outboxWith(props)).toMatchObject({
    batches: [1000],
    filters: expect.not.stringContaining('t#'),
    memory: 512,
    urls: [],
  })
})

it("the sweeper gets the URLs of the relay's internal queues even if routes nearly fill Lambda's 4 KB environment", () => {
  const types = Array.from({ length: 35 }, (_, n) => String(n).padEnd(100, 'x'))
  expect(outboxWith(undefined, types).urls).toEqual(['OUTBOX_HAND_OVER_QUEUE_URL', 'OUTBOX_WAKE_UP_QUEUE_URL'])
})

it('a global table gets an alarm for outbox rows overwritten by replication', () => {
  const { filters, alarms } = outboxWith(() => ({ globalTable: true }))
  expect(filters).toMatch(/MODIFY.*OldImage.*anything-but/)
  expect(alarms).toContain('ReplacedRows')
})
