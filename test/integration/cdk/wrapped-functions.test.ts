import { resolve } from 'node:path'
import { Aspects } from 'aws-cdk-lib'
import type { CfnFunction, Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { expect, it } from 'vitest'
import { SnsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { processFunction, startLocalAws } from '../../../src/testing/index.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { ensureBundles, resourceOf, synthesise } from '../../support/cdk/cdk.ts'
import { environmentOf } from './kit.ts'

const WRAPPER = '/opt/nodejs/node_modules/datadog-lambda-js/handler.handler'

type Change = (resource: CfnFunction, sender: LambdaFunction) => void

/** Does what Datadog's construct does. */
const wrap: Change = (resource, sender) => {
  sender.addEnvironment('DD_LAMBDA_HANDLER', String(resource.handler))
  resource.handler = WRAPPER
}

/** For the relay and the sweeper, returns `Handler` and the handler that a wrapper calls. */
function handlersOf({ before, after }: { before?: Change; after?: Change }): unknown {
  const template = synthesise((stack) => {
    stack.node.setContext('aws:cdk:enable-asset-metadata', true)
    const outbox = new TransactionalOutbox(stack, 'Outbox')
    const senders = [outbox.relay, outbox.sweeper] as LambdaFunction[]
    for (const sender of senders) before?.(sender.node.defaultChild as CfnFunction, sender)
    outbox.addRoute({ to: new SnsDestination(new Topic(stack, 'News')) })
    for (const sender of senders) after?.(sender.node.defaultChild as CfnFunction, sender)
  })

  return ['OutboxRelay', 'OutboxSweeper'].flatMap((name) => {
    const resource = resourceOf(template, 'AWS::Lambda::Function', name)
    expect(resource).toMatchObject({ Metadata: { 'aws:asset:path': expect.stringMatching(/all-destinations$/) } })
    return [resource.Properties['Handler'], environmentOf(template, name)['DD_LAMBDA_HANDLER']].filter(Boolean)
  })
}

it('a stack with a topic and no wrapper keeps the handlers that its deployed code exports', () => {
  expect(handlersOf({})).toEqual(['index.relay', 'index.sweeper'])
})

it('a wrapper stays, whether it is added before or after the route to a topic', () => {
  expect(handlersOf({ before: wrap })).toEqual([WRAPPER, 'index.handler', WRAPPER, 'index.handler'])
  expect(handlersOf({ after: wrap })).toEqual([WRAPPER, 'index.relay', WRAPPER, 'index.sweeper'])
})

it('a wrapper from a property override or an aspect stays', () => {
  const override: Change = (resource) => resource.addPropertyOverride('Handler', WRAPPER)
  const aspect: Change = (resource, sender) => Aspects.of(resource).add({ visit: () => wrap(resource, sender) })

  expect(handlersOf({ before: override })).toEqual([WRAPPER, WRAPPER])
  expect(handlersOf({ before: aspect })).toEqual([WRAPPER, 'index.relay', WRAPPER, 'index.sweeper'])
})

it("a handler in the user's own code is replaced together with that code", () => {
  const own = { code: { s3Bucket: 'own', s3Key: 'relay.zip' }, handler: 'own.main' }
  expect(handlersOf({ before: (resource) => Object.assign(resource, own) })).toEqual(['index.relay', 'index.sweeper'])
})

it.each([
  ['handler', 'handler'],
  ['relay', 'sweeper'],
])('the bundle with all destinations relays as index.%s, and sweeps as index.%s', async (relay, sweeper) => {
  ensureBundles()
  await using aws = await startLocalAws()
  const queue = await aws.createQueue('orders')
  const env = {
    ...aws.env,
    POWERTOOLS_LOG_LEVEL: 'SILENT',
    POWERTOOLS_METRICS_DISABLED: 'true',
    OUTBOX_ROUTES: JSON.stringify([{ to: [{ kind: 'sqs', name: 'orders', queueUrl: queue.url }] }]),
  }
  const module = resolve('dist/functions/all-destinations/index.mjs')
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })

  await aws.startRelay({ handler: processFunction({ module, export: relay, env }) })
  await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await waitFor(() => aws.queue(queue.url).depth().visible === 1)

  const sweep = aws.startSweeper({ handler: processFunction({ module, export: sweeper, env }) })
  for (const event of [{}, null, { source: 'aws.scheduler' }])
    expect(await sweep.function.invoke(event as never)).toMatchObject({ response: { pending: expect.any(Number) } })
})
