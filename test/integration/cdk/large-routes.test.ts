import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { Aspects, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, inject, it } from 'vitest'
import { SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { buildFunctions } from '../../../functions/build.ts'
import { on } from '../../../src/consumer/index.ts'
import { readRelaySettings } from '../../../src/deployment/settings.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { processFunction } from '../../../src/testing/lambda/process-function.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { deployedRoutes, type Resources, resourceNamed, variablesOf } from '../../support/cdk/routed-functions.ts'
import { upTo } from '../../support/up-to.ts'

const HINTS = ['OUTBOX_HAND_OVER_QUEUE_URL', 'OUTBOX_WAKE_UP_QUEUE_URL']
const SENDERS = ['OutboxRelay', 'OutboxSweeper']
/** Returns `count` event types for team `n`, each 23 characters long. */
const typesOf = (n: number, count: number): string[] => upTo(count).map((t) => `team-${n}.event-${t}`.padEnd(23, 'x'))

function openStack() {
  const stack = new Stack(createApp(), 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
  const synthesize = () => {
    const resources: Resources = Template.fromStack(stack).toJSON()['Resources']
    const asset = outbox.node.findAll().find(({ node }) => node.path.endsWith('RelayRoutesLayer/Code/Stage'))
    return { resources, layer: Reflect.get(asset ?? {}, 'absoluteStagedPath') as string | undefined }
  }
  return { stack, outbox, synthesize }
}

function withConsumers(count: number, types: number, declared = true) {
  const opened = openStack()
  for (const n of upTo(count)) {
    const type = typesOf(n, types)
    const wiring = declared ? { consumer: { name: `team-${n}`, handlers: [on(type, 'all', () => {})] } } : { type }
    opened.outbox.addConsumer(`Team${n}`, { handler: someFunction(opened.stack, `Function${n}`), ...wiring })
  }
  return opened
}

/**
 * Asserts that the relay's and sweeper's environment variables fit in Lambda's 4,096 bytes, even with the longest queue
 * URLs that AWS could generate.
 */
function expectToFit(resources: Resources): void {
  const longest = (id: string): string =>
    `https://sqs.cn-northwest-1.amazonaws.com.cn/111111111111/${id.padEnd(80, 'x')}`
  for (const name of SENDERS) {
    const variables = variablesOf(resources, name, longest)
    expect(Object.keys(variables)).toEqual(expect.arrayContaining(HINTS))
    expect(JSON.stringify(variables).length).toBeLessThanOrEqual(4096)
  }
}

it.each([
  ["the routes of 9 consumers fit into the relay's 4 KB environment", 9, false],
  ["the routes of 11 consumers move to a Lambda layer, to keep the relay's environment within 4 KB", 11, true],
  ["the routes of 12 consumers move to a Lambda layer, to keep the relay's environment within 4 KB", 12, true],
])('%s', (_, count, hasLayer) => {
  const { resources, layer } = withConsumers(count, 5, false).synthesize()
  expectToFit(resources)
  expect(layer !== undefined).toBe(hasLayer)
  expect(variablesOf(resources, 'OutboxRelay')['OUTBOX_ROUTES']?.startsWith('[')).toBe(!hasLayer)
  expect(deployedRoutes(resources, layer)).toEqual(upTo(count).map((n) => ({ type: typesOf(n, 5), to: [`Team${n}`] })))
})

it("routes move to a Lambda layer if JSON escaping pushes the relay's environment over 4 KB", () => {
  const { stack, outbox, synthesize } = openStack()
  for (const n of upTo(16)) {
    const queue = Queue.fromQueueArn(stack, `Team${n}`, `arn:aws:sqs:eu-central-1:111111111111:team-${n}.fifo`)
    outbox.addRoute({ type: upTo(5).map((t) => `team-${n}.event-${t}`), to: new SqsDestination(queue) })
  }
  const { resources, layer } = synthesize()
  expectToFit(resources)
  expect(layer).toBeDefined()
  expect(deployedRoutes(resources, layer)).toHaveLength(16)
})

it("routes leave room for the user's variables in the sweeper's 4 KB environment", () => {
  const { outbox, synthesize } = withConsumers(5, 5)
  outbox.sweeper.addEnvironment('NOTES', 'x'.repeat(2500))
  expectToFit(synthesize().resources)
})

it('synthesis fails above 26 destination queues, because their list overflows an SSM parameter', () => {
  const queues = (count: number): string[] => {
    const { stack, outbox } = openStack()
    outbox.addRoute({ to: upTo(count).map((n) => new SqsDestination(new Queue(stack, `Queue${n}`))) })
    return outbox.node.validate()
  }
  expect(queues(26)).toEqual([])
  expect(queues(27)).toEqual([expect.stringMatching(/SSM allows 4096\. .* or create a second outbox/)])
  expect(queues(45).join()).toMatch(/bytes of environment variables, but Lambda allows 4096\. .*Use fewer destinations/)
})

it("synthesis warns if user-added variables might push the relay's environment over 4 KB", () => {
  const { stack, outbox } = withConsumers(1, 1, false)
  for (const n of upTo(30)) outbox.relay.addEnvironment(`TABLE_${n}`, outbox.table.tableName)
  Annotations.fromStack(stack).hasWarning('*', Match.stringLikeRegexp('Lambda allows 4096'))
})

it('synthesis fails if a CDK Aspect adds a route after the routes layer is built', () => {
  const { outbox, synthesize } = withConsumers(1, 200)
  Aspects.of(outbox.sweeper).add({
    visit: (node) => void (node === outbox.sweeper && outbox.addRoute({ type: 'late', to: [] })),
  })
  expect(synthesize).toThrow('A route was added during synthesis')
})

it('the relay fails at startup if the routes file in its layer is missing or invalid', () => {
  const { resources, layer = '' } = withConsumers(2, 100).synthesize()
  const variables = variablesOf(resources, 'OutboxRelay')
  expect(() => readRelaySettings(variables)).toThrow('names a file in a layer')
  expect(() => deployedRoutes(resources, join(layer, 'other'))).toThrow(
    /OUTBOX_ROUTES needs the file \/opt\/.*ENOENT.*without `--hotswap`/,
  )
  const { file } = JSON.parse(variables['OUTBOX_ROUTES'] ?? '')
  const fewer = { ...variables, OUTBOX_ROUTES: JSON.stringify({ file, values: ['a'] }) }
  const route = '[{"to":[{"kind":"sqs","name":"a","queueUrl":{"join":[0,1]}}]}]'
  for (const text of [route, route.slice(0, 20)])
    expect(() => readRelaySettings(fewer, () => text)).toThrow('does not fit its values')
})

it('the relay and the sweeper deliver 250 event types to 25 consumers, using routes from a Lambda layer', async () => {
  const { resources, layer = '' } = withConsumers(25, 10).synthesize()
  expectToFit(resources)
  const code = await mkdtemp(join(inject('testFiles'), 'functions-'))
  await buildFunctions({ out: code, quiet: true })
  await using aws = await startLocalAws({ onFunctionError: () => {} })
  const urls = new Map<string, string>()
  for (const [id, { Type, Properties }] of Object.entries(resources))
    if (Type === 'AWS::SQS::Queue')
      urls.set(id, (await aws.createQueue(id, { fifo: Properties['FifoQueue'] === true })).url)
  const queueOf = (name: string) => aws.queue(urls.get(resourceNamed(resources, name).id) ?? '')
  const deployed = (name: string, bundle: string) => {
    expect(resourceNamed(resources, name).Properties['Layers']).toEqual([
      { Ref: resourceNamed(resources, 'OutboxRelayRoutesLayer').id },
    ])
    const variables = variablesOf(resources, name, (id) => urls.get(id) ?? aws.outboxTable)
    // Lambda would unpack the layer to /opt.
    const OUTBOX_ROUTES = variables['OUTBOX_ROUTES']?.replace('/opt', layer) ?? ''
    const env = { ...variables, OUTBOX_ROUTES, POWERTOOLS_METRICS_DISABLED: 'true', POWERTOOLS_LOG_LEVEL: 'SILENT' }
    return processFunction({ module: join(code, bundle, 'index.mjs'), env })
  }
  const deliverAll = async (
    clock: typeof aws.clock,
    until: (isDone: () => boolean) => Promise<unknown>,
  ): Promise<void> => {
    const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock })
    for (const n of upTo(25))
      await outbox.transact({ events: typesOf(n, 10).map((type) => ({ source: 'shop', type, data: n })) })
    const queues = upTo(25).map((n) => [n, queueOf(`OutboxTeam${n}Queue`)] as const)
    await until(() => queues.every(([, queue]) => queue.depth().visible >= 10))
    for (const [n, queue] of queues) {
      const types = queue.receive(10).map(({ body }) => JSON.parse(body).type)
      expect(types.sort()).toEqual(typesOf(n, 10).sort())
      expect(queue.depth().visible).toEqual(0)
      queue.purge()
    }
  }

  const stream = await aws.startRelay({ handler: deployed('OutboxRelay', 'relay') })
  await deliverAll(aws.clock, waitFor)
  await aws.idle()
  await stream.stop()

  const handler = deployed('OutboxSweeper', 'sweeper')
  const sweeper = aws.schedule({ name: 'sweeper', everyMs: 3_600_000, timeoutMs: 75_000, handler })
  /**
   * Runs sweeps one after another until `isDone` returns true. Concurrent sweeps would each start another child
   * process.
   */
  const sweepUntil = (isDone: () => boolean) => waitFor(async () => isDone() || (await sweeper.run().then(isDone)))
  await deliverAll({ ...aws.clock, now: () => aws.clock.now() - 121_000 }, sweepUntil)
  const deliverAt = new Date(aws.clock.now() + 30_000)
  const timer = { source: 'shop', type: typesOf(1, 1)[0] ?? '', data: 1, deliverAt }
  await createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }).transact({ events: [timer] })
  await sweepUntil(() => queueOf('OutboxRelayWakeUps').depth().delayed > 0)
})
