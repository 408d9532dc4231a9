import { DeleteItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { type OutboxSystem, pause, readStatus } from '../../../../src/ops/index.ts'
import { HOUR } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { createRecorder, startLossySystem } from '../../../support/setups/lossy-system.ts'

/* `status` must not exit with 1 for a sound consumer of a standard queue, only because a message is in flight. */

const { handler } = createRecorder()

async function open(fifo = false) {
  const world = await startLossySystem({ shop: { handlers: [handler('pay')], ignore: ['order.viewed'] } }, { fifo })
  const { dynamo } = world.system
  const TableName = world.ledger.tableName
  /**
   * Removes the manifests (stored handler lists) and `version` attributes from the ledger, to imitate an older release.
   */
  const dropVersions = async (): Promise<void> => {
    for (const { pk, sk } of await world.scan(TableName)) {
      const item = { TableName, Key: { pk, sk } as never }
      const remove = { UpdateExpression: 'REMOVE #version', ExpressionAttributeNames: { '#version': 'version' } }
      if (pk?.S === 'manifests') await dynamo.send(new DeleteItemCommand(item))
      else await dynamo.send(new UpdateItemCommand({ ...item, ...remove }))
    }
  }
  /**
   * Advances the clock by an hour, puts a new message in flight, and returns what `status` reports about stuck
   * consumers.
   */
  const readLater = async (system: OutboxSystem = world.system) => {
    world.skip(HOUR)
    await world.write({})
    await world.relayPending()
    world.queue.receive(1)
    const { concerns, unchecked } = await readStatus(system)
    return { stuck: concerns.filter(({ kind }) => kind === 'stuck'), unchecked }
  }
  return { ...world, dropVersions, readLater }
}

it('`status` does not report a consumer as stuck after a new handler is added', async () => {
  const { deliver, dropVersions, release, readLater } = await open()
  await deliver({})
  await dropVersions()
  release({ handlers: [handler('pay'), handler('mail')] })
  await deliver({})
  expect((await readLater()).stuck).toEqual([])
})

it('`status` does not report a consumer on an older release as stuck for ignoring events', async () => {
  const { deliver, expire, dropVersions, deployRoutes, readLater } = await open()
  deployRoutes({ handlers: [handler('pay'), handler('all', 'order.viewed')], ignore: [] })
  await expire(await deliver({}))
  await deliver({ type: 'order.viewed' })
  await dropVersions()
  expect((await readLater()).stuck).toEqual([])
})

it('`status` reports a consumer as stuck if it receives messages but never writes to its ledger', async () => {
  const { lose, readLater, system } = await open()
  const id = await lose({})
  expect((await readLater()).stuck).toMatchObject([{ text: expect.stringContaining(id) }])
  await pause(system, { name: 'shop/other', by: 'ann' })
  expect((await readLater()).stuck).toEqual([])
})

it('`status` does not report a consumer as stuck right after its pause has ended', async () => {
  const { lose, readLater, system, clock } = await open()
  await pause(system, { name: 'shop', by: 'ann', until: clock.now() + HOUR - 60_000 })
  await lose({})
  expect((await readLater()).stuck).toEqual([])
})

it('`status` looks for stuck consumers only on standard queues, not on FIFO queues', async () => {
  const { lose, readLater } = await open(true)
  await lose({})
  expect((await readLater()).stuck).toEqual([])
})

it('`status` warns that it cannot check for stuck consumers when dynamodb:Scan is denied', async () => {
  const { lose, readLater, system, dynamoWith } = await open()
  await lose({})
  const dynamo = dynamoWith((name) => name === 'Scan' && Promise.reject(awsError('AccessDeniedException')))
  expect(await readLater({ ...system, dynamo })).toEqual({
    stuck: [],
    unchecked: expect.arrayContaining([expect.stringContaining('whether shop can use the ledger')]),
  })
})
