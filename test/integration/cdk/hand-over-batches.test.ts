import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { resourceOf, someFunction, synthesise } from '../../support/cdk.ts'

it('with `reservedConcurrency: 10`, the relay reads its hand-over queue in batches of 10, with a maximum concurrency of 2', () => {
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox', { reservedConcurrency: 10 })
    outbox.addConsumer('Orders', { handler: someFunction(stack) })
  })
  expect(resourceOf(template, 'AWS::Lambda::EventSourceMapping', 'HandOversMapping').Properties).toMatchObject({
    BatchSize: 10,
    ScalingConfig: { MaximumConcurrency: 2 },
  })
})
