import { Stack } from 'aws-cdk-lib'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, it } from 'vitest'
import { OutboxConsumer, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { environmentOf } from './kit.ts'

it("only a destination with body: 'data' has that setting in the routes", () => {
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox')
    const own = new OutboxConsumer(stack, 'Own', { handler: someFunction(stack) })
    const to = [
      new SqsDestination(new Queue(stack, 'Old'), { body: 'data' }),
      new SqsDestination(own.queue, { body: 'event' }),
    ]
    outbox.addRoute({ to })
  })
  for (const sender of ['OutboxRelay', 'OutboxSweeper'])
    expect(JSON.parse(environmentOf(template, sender)['OUTBOX_ROUTES'] ?? '')[0].to).toEqual([
      { kind: 'sqs', name: 'Old', queueUrl: 'Old', body: 'data' },
      { kind: 'sqs', name: 'Queue', queueUrl: 'OwnQueue' },
    ])
})

it.each(['the same', 'another'])("synthesis rejects body: 'data' for the queue of a consumer in %s stack", (where) => {
  const app = createApp()
  const stack = new Stack(app, 'Shop')
  const outbox = new TransactionalOutbox(stack, 'Outbox')
  const handler = someFunction(where === 'another' ? new Stack(app, 'Other') : stack)
  const { queue } = outbox.addConsumer('Shipping', { handler, emitsEvents: true })
  outbox.addRoute({ to: new SqsDestination(queue, { body: 'data' }) })
  expect(() => app.synth()).toThrow(/body: 'data' leads to the queue of \S+Shipping, which needs whole events/)
})

it('SqsDestination rejects an unknown body', () => {
  const queue = new Queue(new Stack(createApp(), 'Shop'), 'Queue')
  expect(() => new SqsDestination(queue, { body: 'raw' as never })).toThrow('body must be "event" or "data"')
})
