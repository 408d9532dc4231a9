import { join } from 'node:path'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { readWrittenRoutes } from '../../../src/relay/publishers/written-routes.ts'
import { synthesise } from '../../support/cdk.ts'
import { variablesOf } from '../../support/routed-functions.ts'
import { describeTestsOf, openPage, repeat, writePage } from './open-page.ts'

const PAGE = 'docs/guides/testing.md'

// `npm run test:fit` compiles 'test/shop.test.ts', and runs it with Jest.
await describeTestsOf(PAGE, ['shop.test.mts', 'time.test.mts'])

it('the sample app writes one event for a repeated order', async () => {
  const { aws, open } = await openPage(PAGE, { orders: ['orderId'] })
  const { placeOrder } = await open('shop.ts')
  await repeat(() => placeOrder('o-1'))
  expect(await aws.events()).toHaveLength(1)
})

it('a CDK app deploys the route that its test gives to deliverTo', async () => {
  const { routes, addRoute } = await import(join(await writePage(PAGE), 'route.ts'))
  const template = synthesise((stack) => addRoute(new TransactionalOutbox(stack, 'Outbox'), new Topic(stack, 'Orders')))
  const deployed = variablesOf(template.toJSON()['Resources'], 'OutboxRelay')['OUTBOX_ROUTES'] ?? ''
  const withoutAddress = (name: string, value: unknown): unknown => (name === 'topicArn' ? undefined : value)
  expect(JSON.parse(deployed, withoutAddress)).toEqual(readWrittenRoutes('routes', routes).routes)
})
