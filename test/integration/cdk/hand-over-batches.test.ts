import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { resourceOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'

it("`reservedConcurrency: 10` limits the relay's internal SQS queue to two concurrent invocations", () => {
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox', { reservedConcurrency: 10 })
    outbox.addConsumer('Orders', { handler: someFunction(stack) })
  })
  expect(resourceOf(template, 'AWS::Lambda::EventSourceMapping', 'HandOversMapping').Properties).toMatchObject({
    BatchSize: 10,
    ScalingConfig: { MaximumConcurrency: 2 },
  })
})
