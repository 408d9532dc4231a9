import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { EventBus } from 'aws-cdk-lib/aws-events'
import { Bucket } from 'aws-cdk-lib/aws-s3'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { EventBridgeV2Destination, TransactionalOutbox } from '../../../cdk/index.ts'
import { readWrittenRoutes } from '../../../src/destination/publishers/written-routes.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { processFunction } from '../../../src/testing/lambda/process-function.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { createApp, ensureBundles, permissionsOf, resourceOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { variablesOf } from '../../support/cdk/routed-functions.ts'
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

const QUIET = { POWERTOOLS_LOG_LEVEL: 'SILENT', POWERTOOLS_METRICS_DISABLED: 'true' }

/** Starts a server that gives each request the same response, and records its path and its body. */
async function startService(answer: string | Uint8Array, headers: Record<string, string> = {}) {
  const requests: { readonly url: string | undefined; readonly body: string }[] = []
  const server = createServer(async (request, response) => {
    requests.push({ url: request.url, body: await text(request) })
    response.writeHead(200, headers).end(answer)
  })
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { requests, endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}

it('the sample custom destination archives events in S3', async () => {
  const folder = await writePage(PAGE)
  const { archiveDestination } = await import(join(folder, 'archive-destination.ts'))
  const app = createApp()
  const stack = new Stack(app, 'Stack')
  const to = archiveDestination(Bucket.fromBucketName(stack, 'Archive', 'archive'))
  new TransactionalOutbox(stack, 'Outbox', { entry: join(folder, 'relay.ts'), routes: [{ to }] })
  const template = Template.fromStack(stack)
  for (const name of ['Relay', 'Sweeper'])
    expect(permissionsOf(template, `Outbox${name}RoleDefaultPolicy`).join()).toContain('s3:PutObject')

  const { aws } = await openPage(PAGE)
  const s3 = await startService('')
  const { OUTBOX_ROUTES = '' } = environmentOf(template, 'OutboxRelay')
  const env = { ...QUIET, OUTBOX_TABLE: aws.outboxTable, OUTBOX_ROUTES, AWS_ENDPOINT_URL_S3: s3.endpoint }
  const [module = ''] = globSync(join(app.outdir, 'asset.*/index.mjs'))
  await aws.startRelay({ handler: processFunction({ module, export: 'relay', env }) })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: 'x' }] })
  const { url, body } = await waitFor(() => s3.requests[0])
  expect(JSON.parse(body)).toMatchObject({ data: 'x' })
  expect(url).toContain(`/archive/${JSON.parse(body).id}.json`)
})

const BUS_ARN = `arn:aws:events:eu-west-1:111111111111:event-busv2/shop/${'a'.repeat(25)}`
const TOPIC_ARN = 'arn:aws:sns:eu-west-1:111111111111:tasks'
const PUBLISHED = `<PublishBatchResponse><PublishBatchResult>
  <Successful><member><Id>0</Id></member></Successful>
</PublishBatchResult></PublishBatchResponse>`
const { cbor } = createRequire(import.meta.resolve('@aws-sdk/client-eventbridgev2'))('@smithy/core/cbor')

it("one relay sends to the guide's topic and to its V2 bus", async () => {
  const { aws, open, read } = await openPage(PAGE)
  const { addBus } = await open('bus.ts')
  const { addTopic } = await open('topic.ts')
  const template = synthesise((stack) => {
    stack.node.setContext('aws:cdk:enable-asset-metadata', true)
    const outbox = new TransactionalOutbox(stack, 'Outbox')
    addBus(stack, outbox, someFunction(stack))
    addTopic(outbox, Topic.fromTopicArn(stack, 'Tasks', TOPIC_ARN))
    expect(() => new EventBridgeV2Destination(new EventBus(stack, 'Classic') as never)).toThrow(/For a classic bus/)
  })
  expect(relayMay(template)).toContain('Allow events:PutRawEvents on Bus.EventBusArn')
  const bundle = resolve('dist/functions/all-destinations')
  for (const name of ['Relay', 'Sweeper'])
    expect(resourceOf(template, 'AWS::Lambda::Function', `Outbox${name}`)).toMatchObject({
      Properties: { Handler: `index.${name.toLowerCase()}` },
      Metadata: { 'aws:asset:path': bundle },
    })

  const sns = await startService(PUBLISHED)
  const bus = await startService(cbor.serialize({ Entries: [{ EventId: '1' }] }), { 'smithy-protocol': 'rpc-v2-cbor' })
  const { OUTBOX_ROUTES: routes = '' } = environmentOf(template, 'OutboxRelay')
  const env = {
    ...QUIET,
    OUTBOX_TABLE: aws.outboxTable,
    OUTBOX_ROUTES: routes.replace('Bus.EventBusArn', BUS_ARN),
    AWS_ENDPOINT_URL_SNS: sns.endpoint,
    AWS_ENDPOINT_URL_EVENTBRIDGEV2: bus.endpoint,
  }
  await aws.startRelay({ handler: processFunction({ module: join(bundle, 'index.mjs'), export: 'relay', env }) })
  const task = { source: 'tasks', type: 'task.created', data: { tenant: { id: 'blue' } }, headers: { title: 'New' } }
  await createOutbox().transact({ events: [task, { ...task, data: {} }, { ...task, source: 'shop' }] })
  await waitFor(async () => (await read(aws.outboxTable)).every(({ sent, failure }) => sent ?? failure))

  expect(bus.requests[0]?.body).toContain('"source":"shop"')
  expect([...new URLSearchParams(sns.requests[0]?.body).values()]).toEqual(
    expect.arrayContaining([TOPIC_ARN, '{"tenant":{"id":"blue"}}', 'New', 'task.created', 'tenant_id', 'blue']),
  )
  expect((await read(aws.outboxTable)).flatMap(({ failure }) => failure ?? [])).toEqual([
    expect.stringContaining('message attribute tenant_id: data.tenant.id is missing'),
  ])
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  expect((await import('../../../functions/all-destinations.ts')).sweeper).toBeTypeOf('function')
})

it.each(['PutRawEvents', 'PublishBatch'])('the default relay and sweeper do not contain %s', (request) => {
  ensureBundles()
  const hasClient = (name: string) => readFileSync(`dist/functions/${name}/index.mjs`, 'utf8').includes(request)
  expect(['relay', 'sweeper', 'all-destinations'].filter(hasClient)).toEqual(['all-destinations'])
})

it('a CDK app deploys the route that its test gives to deliverTo', async () => {
  const { routes, addRoute } = await import(join(await writePage(PAGE), 'route.ts'))
  const template = synthesise((stack) => addRoute(new TransactionalOutbox(stack, 'Outbox'), new Topic(stack, 'Orders')))
  const deployed = variablesOf(template.toJSON()['Resources'], 'OutboxRelay')['OUTBOX_ROUTES'] ?? ''
  const withoutAddress = (name: string, value: unknown): unknown => (name === 'topicArn' ? undefined : value)
  expect(JSON.parse(deployed, withoutAddress)).toEqual(readWrittenRoutes('routes', routes).routes)
})
