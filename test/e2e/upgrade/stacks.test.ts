import { NestedStack, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { expect, it } from 'vitest'
import { createApp, type Resource, someFunction } from '../../support/cdk/cdk.ts'
import { WATCHED_ALARMS } from '../../support/cdk/watched-alarms.ts'
import { load, programsSince, RELEASES, type Release, since, type Untyped } from '../../support/project/released.ts'

async function stackOf(version: Release | 'main', context: Record<string, unknown> = {}) {
  const { TransactionalOutbox, OutboxConsumer } = await load(version, 'cdk/index.ts')
  const stack = new Stack(createApp({ context }), 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox')
  outbox.addConsumer('Orders', { handler: someFunction(stack, 'Orders'), emitsEvents: true })
  outbox.addConsumer('Nested', { handler: someFunction(new NestedStack(stack, 'Inner')) })
  new OutboxConsumer(stack, 'Alone', { handler: someFunction(stack, 'Mail'), fifo: false })
  return stack
}

function idsIn(stack: Stack): string[] {
  return Object.entries<Resource>(Template.fromStack(stack).toJSON()['Resources']).map(
    ([id, { Type }]) => `${Type} ${id}`,
  )
}

/** For each table and queue: the properties that CloudFormation cannot change in place. */
function storesIn(stack: Stack) {
  const resources = Object.entries<Resource>(Template.fromStack(stack).toJSON()['Resources'])
  const stores = resources.filter(([, { Type }]) => /::(GlobalTable|Table|Queue)$/.test(Type))
  return Object.fromEntries(
    stores.map(([id, { Type, Properties }]) => {
      const {
        TableName,
        KeySchema,
        StreamSpecification,
        QueueName,
        FifoQueue,
        GlobalSecondaryIndexes = [],
      } = Properties as Untyped
      const indexes = GlobalSecondaryIndexes.map(({ IndexName, KeySchema, Projection }: Untyped) => [
        IndexName,
        { KeySchema, Projection },
      ])
      return [
        id,
        { Type, TableName, KeySchema, StreamSpecification, QueueName, FifoQueue, indexes: Object.fromEntries(indexes) },
      ]
    }),
  )
}

it.each(RELEASES)('upgrading a stack from release %s replaces no table, index, stream or queue', async (release) => {
  const context = { 'dynamodb-outbox:indexWithoutId': release === '0.1.0-first-build' }
  const [old, now] = [storesIn(await stackOf(release)), storesIn(await stackOf('main', context))]
  expect(Object.keys(old).length).toBeGreaterThanOrEqual(7)
  expect(now).toMatchObject(old)
  // CloudFormation adds only one index to a table in each deployment.
  for (const [id, { indexes }] of Object.entries(old))
    expect(Object.keys(now[id]?.indexes ?? {}).length - Object.keys(indexes).length, id).toBeLessThanOrEqual(1)
})

it.each(programsSince('0.1.0-third-build'))(
  'every resource keeps its logical id in an upgrade from release %s',
  async (release) => {
    const idsOf = async (version: Release | 'main'): Promise<string[]> => {
      const stack = await stackOf(version)
      return [stack, stack.node.findChild('Inner') as Stack].flatMap(idsIn)
    }
    const [old, now] = [await idsOf(release), await idsOf('main')]
    expect(old.length).toBeGreaterThan(30)
    expect(old.filter((id) => !now.includes(id))).toEqual([])
  },
)

it.each(programsSince('0.2.0'))(
  'the scheduled `verify` Lambda keeps its logical ids in an upgrade from release %s',
  async (release) => {
    const idsOf = async (version: Release | 'main'): Promise<string[]> => {
      const stack = new Stack(createApp(), 'Stack')
      const { TransactionalOutbox } = await load(version, 'cdk/index.ts')
      new TransactionalOutbox(stack, 'Outbox', { verify: true }).addConsumer('Orders', { handler: someFunction(stack) })
      return idsIn(stack)
    }
    const old = await idsOf(release)
    expect(old).toContainEqual(expect.stringContaining('Verifier'))
    expect(await idsOf('main')).toEqual(expect.arrayContaining(old))
  },
)

it.each([
  ['0.1.0-second-build', 'cdk/template-stack.ts'],
  ...programsSince('0.1.0-third-build').map((release) => [release, 'cdk/template/template-stack.ts'] as const),
] as const)(
  'the standalone CloudFormation template keeps the tables, queues, parameters and outputs of release %s',
  async (release, file) => {
    const old = new (await load(release, file)).TemplateStack(createApp(), 'Outbox')
    const now = new (await load('main', 'cdk/template/template-stack.ts')).TemplateStack(createApp(), 'Outbox')
    expect(storesIn(now)).toMatchObject(storesIn(old))
    for (const part of ['Parameters', 'Outputs']) {
      const namesIn = (stack: Stack) => Object.keys(Template.fromStack(stack).toJSON()[part])
      expect(namesIn(now)).toEqual(expect.arrayContaining(namesIn(old)))
    }
  },
)

it.each(WATCHED_ALARMS)('a CDK app that synthesized in release 0.2.0 still synthesizes: %s', async (_, synthesize) => {
  for (const version of ['0.2.0', 'main'] as const) {
    const { TransactionalOutbox } = await load(version, 'cdk/index.ts')
    expect(() => synthesize(TransactionalOutbox), version).not.toThrow()
  }
})

it.each(since('0.6.0'))("the relay reads the stored route of release %s with body: 'data'", async (release) => {
  const queue = { kind: 'sqs', name: 'stock', queueUrl: 'http://127.0.0.1/1/stock' }
  const event = { specversion: '1.0', id: 'a', source: 'shop', type: 'paid', data: 'text' }
  const sizeIn = async (version: Release | 'main', more: object): Promise<number> => {
    const [route] = (await load(version, 'functions/runtime/destinations.ts')).connectRoutes([
      { to: [{ ...queue, ...more }] },
    ])
    return route.to[0].sizeOf({ body: JSON.stringify(event) })
  }
  const size = await sizeIn('main', { body: 'data' })
  expect(size).toBe(await sizeIn(release, { body: 'data' }))
  expect(size).not.toBe(await sizeIn('main', {}))
})

it('a relay that was rolled back refuses to start, rather than send without mapped attributes', async () => {
  const queue = { kind: 'sqs', name: 'stock', queueUrl: 'http://127.0.0.1/1/stock' }
  const routes = [{ to: [{ ...queue, attributes: '{"event":"type"}' }] }]
  const old = await load('0.6.0', 'functions/runtime/destinations.ts')
  expect(() => old.connectRoutes(routes)).toThrow('"attributes" is not an option')
  expect((await load('main', 'functions/runtime/destinations.ts')).connectRoutes(routes)).toHaveLength(1)
})
