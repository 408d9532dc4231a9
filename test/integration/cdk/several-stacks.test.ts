import { Duration, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { User } from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { expect, it } from 'vitest'
import {
  OutboxConsumer,
  SqsDestination,
  TransactionalOutbox,
  type TransactionalOutboxProps,
} from '../../../cdk/index.ts'
import { createApp, permissionsOf, resourceOf, resourcesOf, someFunction } from '../../support/cdk/cdk.ts'
import { grantedTo } from '../../support/cdk/policies.ts'
import { environmentOf, relayMay } from './kit.ts'

const env = { account: '111111111111', region: 'eu-central-1' }

function createStacks(props: TransactionalOutboxProps = {}) {
  const app = createApp()
  const [shop, shipping] = [new Stack(app, 'Shop', { env }), new Stack(app, 'Shipping', { env })]
  return { app, shop, shipping, outbox: new TransactionalOutbox(shop, 'Outbox', props) }
}

it("the outbox's stack does not depend on a consumer's separate stack", () => {
  const { shop, shipping, outbox } = createStacks()
  const [handler, encryptionKey] = [someFunction(shipping, 'Parcels'), new Key(shipping, 'Key')]
  const consumer = outbox.addConsumer('Parcels', {
    handler,
    encryptionKey,
    emitsEvents: true,
    retentionPeriod: Duration.days(4),
  })
  expect(consumer.environment['QUEUE_RETENTION_SECONDS']).toBe('345600')
  outbox.dashboard?.addConsumer(consumer)
  consumer.grantOperate(new User(shipping, 'Operator'))
  consumer.grantOperate(handler)
  const [there, here] = [Template.fromStack(shop), Template.fromStack(shipping)]
  expect(shop.dependencies).toEqual([])
  const { QueueName } = resourceOf(here, 'AWS::SQS::Queue', 'ParcelsQueue').Properties
  // The generated name must never change, or CloudFormation would replace queues that are already deployed.
  expect(QueueName).toBe('Shipping-Parcels-95f278bd.fifo')
  expect(relayMay(there).join()).toContain(`arn:aws:sqs:eu-central-1:111111111111:${QueueName}`)
  expect(environmentOf(there, 'OutboxRelay')['OUTBOX_ROUTES']).toContain(`/111111111111/${QueueName}"`)
  const keyPolicies = Object.keys(resourcesOf(here, 'AWS::IAM::Policy')).filter((id) => id.includes('QueueKey'))
  expect(keyPolicies.flatMap((id) => permissionsOf(here, id))).toEqual(
    Array(2).fill('Allow kms:Decrypt, kms:GenerateDataKey on Key.Arn'),
  )
  expect(grantedTo(here, 'Operator')).toEqual(
    expect.arrayContaining(['kms:Decrypt on Key', 'kms:GenerateDataKey on Key']),
  )
  here.resourceCountIs('AWS::CloudWatch::Dashboard', 1)
})

it.each([
  { verify: false, expected: [[], []] },
  { verify: true, expected: [[], ['Shop']] },
])("two stacks can consume each other's events, and only verifiers tie them: $verify", ({ verify, expected }) => {
  const { app, shop, shipping, outbox } = createStacks({ verify })
  const other = new TransactionalOutbox(shipping, 'Outbox', { verify })
  const [ship, close] = [someFunction(shipping), someFunction(shop)]
  outbox.addConsumer('Ship', { handler: ship })
  other.addProducer(ship)
  other.addConsumer('Close', { handler: close, fifo: false })
  outbox.addProducer(close)
  app.synth()
  expect([shop, shipping].map(({ dependencies }) => dependencies.map(({ node }) => node.id))).toEqual(expected)
})

it('an unsupported cross-stack or cross-account consumer throws an error that explains the fix', () => {
  const { app, shipping, outbox } = createStacks()
  const { queue } = new OutboxConsumer(shipping, 'Consumer', { handler: someFunction(shipping), outbox })
  expect(() => outbox.addRoute({ to: new SqsDestination(queue) })).toThrow(/addConsumer, or set queueName/)
  const handler = someFunction(new Stack(app, 'Far', { env: { ...env, account: '222222222222' } }))
  expect(() => outbox.addConsumer('Far', { handler })).toThrow(/Create an OutboxConsumer there/)
})
