import { join } from 'node:path'
import { Duration, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { Key } from 'aws-cdk-lib/aws-kms'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, resourceOf, someFunction } from '../../support/cdk/cdk.ts'
import { environmentOf } from '../cdk/kit.ts'
import { writePage } from './open-page.ts'

const PAGE = 'docs/reference/deployment.md'

function openStack() {
  const stack = new Stack(createApp(), 'Stack')
  const fn = someFunction(stack, 'ShipOrder', { timeout: Duration.seconds(30) })
  return { stack, fn, live: fn.addAlias('live') as IFunction, outbox: new TransactionalOutbox(stack, 'Outbox') }
}

const visibilityIn = (template: Template): unknown =>
  resourceOf(template, 'AWS::SQS::Queue', 'OutboxShippingQueue').Properties['VisibilityTimeout']

it('the sample sends events through the alias, whose function has its variables, without a message', async () => {
  const { addShipping } = await import(join(await writePage(PAGE), 'add-live-consumer.ts'))
  const { stack, outbox, fn, live } = openStack()
  addShipping(outbox, fn, live, { emitsEvents: true })
  const template = Template.fromStack(stack)
  const mapping = resourceOf(template, 'AWS::Lambda::EventSourceMapping', 'OutboxShippingMapping')
  expect(mapping.Properties['FunctionName']).toEqual(stack.resolve(live.functionName))
  expect(environmentOf(template, 'ShipOrder')).toEqual({
    LEDGER_TABLE: 'OutboxShippingLedger',
    QUEUE_URL: 'OutboxShippingQueue',
    DEAD_LETTER_QUEUE_URL: 'OutboxShippingDeadLetterQueue',
    OUTBOX_TABLE: 'OutboxTable',
  })
  expect(visibilityIn(template)).toBe(30 * 60)
  const annotations = Annotations.fromStack(stack)
  annotations.hasNoWarning('/Stack/Outbox/Shipping', Match.anyValue())
  annotations.hasNoInfo('/Stack/Outbox/Shipping', Match.anyValue())
})

it("without the sample's lines, an alias gets a warning and a visibility timeout of 90 minutes", () => {
  const { stack, outbox, live } = openStack()
  outbox.addConsumer('Shipping', { handler: live })
  expect(visibilityIn(Template.fromStack(stack))).toBe(90 * 60)
  Annotations.fromStack(stack).hasWarning('/Stack/Outbox/Shipping', Match.stringLikeRegexp('consumer-environment'))
})

it.each([
  { verify: false, functions: 2 },
  { verify: true, functions: 3 },
])('the Checkov sample gives all $functions functions the key and the skips', async ({ verify, functions }) => {
  const { configureForCheckov } = await import(join(await writePage(PAGE), 'configure-for-checkov.ts'))
  const stack = new Stack(createApp(), 'Stack', { env: { account: '111111111111', region: 'eu-central-1' } })
  const encryptionKey = new Key(stack, 'Key')
  const outbox = new TransactionalOutbox(stack, 'Outbox', { verify, encryptionKey })
  outbox.addConsumer('Shipping', { handler: someFunction(stack) })

  configureForCheckov(outbox, encryptionKey)

  const configured = Template.fromStack(stack).findResources('AWS::Lambda::Function', {
    Properties: { KmsKeyArn: stack.resolve(encryptionKey.keyArn) },
    Metadata: { checkov: { skip: [115, 116, 117].map((n) => ({ id: `CKV_AWS_${n}` })) } },
  })
  expect(Object.keys(configured)).toHaveLength(functions)
})
