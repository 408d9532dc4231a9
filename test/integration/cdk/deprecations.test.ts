import { Stack } from 'aws-cdk-lib'
import { Role } from 'aws-cdk-lib/aws-iam'
import { afterEach, expect, it, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'

afterEach(() => void [vi.unstubAllEnvs(), vi.restoreAllMocks()])

it('the constructs use no deprecated API of the CDK', () => {
  vi.stubEnv('JSII_DEPRECATED', 'fail')
  // aws-cdk-lib has deprecated this method in 2.280.0.
  const addToPolicy = vi.spyOn(Role.prototype, 'addToPolicy')
  const app = createApp()
  const [shop, mail] = [new Stack(app, 'Shop'), new Stack(app, 'Mail')]
  const outbox = new TransactionalOutbox(shop, 'Outbox', { alarms: { causes: true } })
  outbox.addProducer(someFunction(shop))
  outbox.addConsumer('Send', { handler: someFunction(mail), emitsEvents: true })
  app.synth()

  expect(addToPolicy).not.toHaveBeenCalled()
  expect(() => someFunction(shop, 'Control', { logRetention: 1 })).toThrow(/deprecated/)
})
