import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { EventBus } from 'aws-cdk-lib/aws-events'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { EventBridgeV2Destination, TransactionalOutbox } from '../../../cdk/index.ts'
import { relayEnvironment } from '../../../src/deployment/settings.ts'
import { createOutbox } from '../../../src/outbox/transact/create-outbox.ts'
import { processFunction } from '../../../src/testing/lambda/process-function.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { createApp, permissionsOf, resourceOf, someFunction, synthesise } from '../../support/cdk.ts'
import { environmentOf, relayMay } from '../cdk/kit.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/guides/destinations.md'

it("the guide's sample routes send events to an EventBridge bus and to an SQS queue", async () => {
  const { addRoutes } = await import(join(await writePage(PAGE), 'routes.ts'))
  const template = synthesise((stack) => {
    const queue = new Queue(stack, 'Queue', { fifo: true })
    addRoutes(new TransactionalOutbox(stack, 'Outbox'), new EventBus(stack, 'Bus'), queue)
  })
  expect(relayMay(template)).toContainEqual(expect.stringMatching(/events:PutEvents on Bus.Arn$/))
  expect(relayMay(template)).toContain('Allow sqs:SendMessage on Queue.Arn')
  const routes = JSON.parse(environmentOf(template, 'OutboxRelay')['OUTBOX_ROUTES'] ?? '')
  expect(routes).toMatchObject([
    { source: 'shop', type: ['order.placed'], to: [{ name: 'Bus', detail: 'data' }] },
    { source: 'shop', to: [{ name: 'Queue' }] },
  ])
})

/** Starts a fake SNS server that accepts every request and records it in `published`. Returns its endpoint URL. */
async function startSns(published: Record<string, string>[]): Promise<string> {
  const server = createServer(async (request, response) => {
    published.push(Object.fromEntries(new URLSearchParams(await text(request))))
    response.end('<PublishResponse><PublishResult/></PublishResponse>')
  })
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

it('the sample SNS destination publishes only events that fit the SNS size limit', async () => {
  const folder = await writePage(PAGE)
  const { snsDestination } = await import(join(folder, 'sns-destination.ts'))
  const app = createApp()
  const stack = new Stack(app, 'Stack')
  const to = snsDestination(new Topic(stack, 'News', { fifo: true }))
  new TransactionalOutbox(stack, 'Outbox', { entry: join(folder, 'relay.ts'), routes: [{ to }] })
  const template = Template.fromStack(stack)
  for (const name of ['Relay', 'Sweeper'])
    expect(permissionsOf(template, `Outbox${name}RoleDefaultPolicy`)).toContain('Allow sns:Publish on News')

  const { aws, read } = await openPage(PAGE)
  const { outboxTable: tableName } = aws
  const published: Record<string, string>[] = []
  const topicArn = 'arn:aws:sns:eu-west-1:123456789012:news.fifo'
  const env = {
    ...relayEnvironment({ tableName, routes: [{ to: [{ kind: 'sns', name: 'News', topicArn }] }] }),
    AWS_ENDPOINT_URL_SNS: await startSns(published),
    POWERTOOLS_LOG_LEVEL: 'SILENT',
    POWERTOOLS_METRICS_DISABLED: 'true',
  }
  const [module = ''] = globSync(join(app.outdir, 'asset.*/index.mjs'))
  await aws.startRelay({ handler: processFunction({ module, export: 'relay', env }) })
  const event = { source: 'shop', type: 'order.placed', data: 'x' }
  await createOutbox().transact({ events: [event, { ...event, data: 'x'.repeat(262_144) }] })
  const failures = async () => (await read(tableName)).flatMap(({ failure }) => failure ?? [])
  await waitFor(async () => published.length > 0 && (await failures()).length > 0)
  // A FIFO topic needs both ids.
  const ids = { MessageGroupId: expect.any(String), MessageDeduplicationId: expect.any(String) }
  const Message = expect.stringContaining('"data":"x"')
  expect(published).toMatchObject([{ Action: 'Publish', TopicArn: topicArn, Message, ...ids }])
  expect(await failures()).toEqual([expect.stringMatching(/^the event has \d+ bytes; News accepts at most 262144$/)])
})

const ARN = `arn:aws:events:eu-west-1:111111111111:event-busv2/shop/${'a'.repeat(25)}`

it('an EventBridge v2 destination gives the relay the code and IAM permission for PutRawEvents', async () => {
  const { addBus } = await import(join(await writePage(PAGE), 'bus.ts'))
  const template = synthesise((stack) => {
    stack.node.setContext('aws:cdk:enable-asset-metadata', true)
    addBus(stack, new TransactionalOutbox(stack, 'Outbox'), someFunction(stack))
    expect(() => new EventBridgeV2Destination(new EventBus(stack, 'Classic') as never)).toThrow(/For a classic bus/)
  })
  expect(relayMay(template)).toContain('Allow events:PutRawEvents on Bus.EventBusArn')
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('OUTBOX_TABLE', 'outbox')
  vi.stubEnv('OUTBOX_ROUTES', environmentOf(template, 'OutboxRelay')['OUTBOX_ROUTES']?.replace('Bus.EventBusArn', ARN))
  const code = await import('../../../functions/all-destinations.ts')
  for (const [id, name] of [
    ['OutboxRelay', 'relay'],
    ['OutboxSweeper', 'sweeper'],
  ] as const) {
    expect(resourceOf(template, 'AWS::Lambda::Function', id)).toMatchObject({
      Properties: { Handler: `index.${name}` },
      Metadata: { 'aws:asset:path': resolve('dist/functions/all-destinations') },
    })
    expect(code[name]).toBeTypeOf('function')
  }
  const hasClient = (name: string) => readFileSync(`dist/functions/${name}/index.mjs`, 'utf8').includes('PutRawEvents')
  expect(['relay', 'sweeper', 'all-destinations'].filter(hasClient)).toEqual(['all-destinations'])
})
