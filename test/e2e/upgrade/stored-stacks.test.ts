import type { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { expect, it } from 'vitest'
import type { Resource } from '../../support/cdk/cdk.ts'
import type { Untyped } from '../../support/project/released.ts'
import { dumped, dumpsSince } from './dump.ts'
import { stackOf, templateStackOf } from './stack.ts'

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

function expectKept(old: ReturnType<typeof storesIn>, stack: Stack): void {
  const now = storesIn(stack)
  for (const [id, { indexes, ...fixed }] of Object.entries(old)) {
    const { indexes: current, ...rest } = now[id] ?? expect.fail(`${id} is gone`)
    expect(rest, id).toEqual(fixed)
    expect(current, id).toMatchObject(indexes)
    // CloudFormation adds only one index to a table in each deployment.
    expect(Object.keys(current).length - Object.keys(indexes).length, id).toBeLessThanOrEqual(1)
  }
}

it.each(dumpsSince('0.1.0-first-build'))(
  'a deployment over the stack of %s replaces no table, index, stream or queue',
  async (release) => {
    const old = await dumped(release, 'stack', async () => storesIn(await stackOf(release)))
    expect(Object.keys(old).length).toBeGreaterThanOrEqual(7)
    expectKept(old, await stackOf('main', { 'dynamodb-outbox:indexWithoutId': release === '0.1.0-first-build' }))
  },
)

it.each(dumpsSince('0.1.0-second-build'))(
  'a deployment over the template of %s replaces no table, index, stream or queue',
  async (release) => {
    const old = await dumped(release, 'template', async () => storesIn(await templateStackOf(release)))
    expect(Object.keys(old).length).toBeGreaterThanOrEqual(4)
    expectKept(old, await templateStackOf('main'))
  },
)
