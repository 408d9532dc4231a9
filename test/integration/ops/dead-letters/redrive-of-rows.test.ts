import { type AttributeValue, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { sha256 } from '../../../../src/event/event.ts'
import { redrive } from '../../../../src/ops/dead-letters/redrive.ts'
import { deadShard, pendingShard, rowKey } from '../../../../src/table/row.ts'
import { addFaults, networkError } from '../../../support/faults/faults.ts'
import { proves } from '../../../support/project/cases.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import type { FakeQueue } from '../../../support/services/fake-queue.ts'
import { openSweptTable, type SweptTable } from './swept-table.ts'

let dynamo: TestDynamo
beforeAll(async () => {
  dynamo = await startDynamo()
})
afterAll(() => dynamo.stop())

let world: SweptTable
beforeEach(async () => {
  world = await openSweptTable(dynamo)
})

const order = { source: 'shop', type: 'order.placed', key: 'order/1', data: {} }
const step = (sequence: number) => ({ source: 'shop', type: 'step', group: 'g', sequence, data: {} })
const ids = ({ delivered }: FakeQueue) => delivered.map(({ deduplicationId }) => deduplicationId)

const redriveRow = async (id = '', client = world.table.client) => {
  const system = { dynamo: client, sqs: new SQSClient(), outboxTable: world.table.tableName, consumers: [] }
  return (await redrive(system, { select: { ids: [id] }, by: 'me', outOfOrder: true })).done
}

async function writeDeadOrder(): Promise<string> {
  for (const queue of world.queues) queue.refuses = () => 'too odd'
  const [id = ''] = await world.write(order)
  await world.sweep()
  return id
}

describe('redriving an event that the relay could not send', () => {
  it(
    'resends the event only to the destinations that have not accepted it',
    proves('redrive-within-dedup', 'refused-for-content', 'no-ttl-on-pending', 'ids-on-every-path'),
    async () => {
      const { queues, write, sweep, row } = world
      const [one, two] = queues
      const [first, id, third] = await write(step(1), step(2), step(3))
      two.refuses = ({ deduplicationId }) => (deduplicationId === id ? 'not today' : undefined)
      await sweep()
      await sweep()
      const key = rowKey(step(2))
      const dead = await row(step(2))
      expect(dead).toMatchObject({ shard: deadShard(key), failure: 'not today' })

      two.refuses = () => undefined
      const began = Date.now()
      expect(await redriveRow(id)).toBe(1)
      const pending = await row(step(2))
      expect(pending).toMatchObject({ shard: pendingShard(key), redrives: 1, accepted: new Set(['one']) })
      expect(pending).not.toHaveProperty('expires')
      expect(pending['due']).toBeGreaterThanOrEqual(began)

      await sweep()
      expect(ids(one)).toEqual([first, id, third])
      expect(ids(two)).toEqual([first, third, `${id}-r1`])
      expect(two.delivered.at(-1)).toMatchObject({ groupId: 'shop/g', body: dead['body'] })
      expect(await row(step(2))).not.toHaveProperty('shard')
    },
  )

  it('increments the redrive count in the outbox row each time', async () => {
    const id = await writeDeadOrder()
    for (const redrives of [1, 2]) {
      expect(await redriveRow(id)).toBe(1)
      await world.sweep()
      expect(await world.row(order)).toMatchObject({ shard: deadShard(rowKey(order)), redrives })
    }
  })

  it('changes nothing for an unknown event or an event that has not failed', async () => {
    const expectUnchanged = async (id = '') => {
      const before = await world.row(order)
      expect(await redriveRow(id)).toBe(0)
      expect(await world.row(order)).toEqual(before)
    }
    await expectUnchanged('unknown')
    const [id] = await world.write(order)
    await expectUnchanged(id)
    await world.sweep()
    await expectUnchanged(id)
    expect(await world.row(order)).toHaveProperty('expires')
  })

  it('takes effect only once when rerun after a lost DynamoDB response', async () => {
    const id = await writeDeadOrder()
    const client = dynamo.newClient()
    const faults = addFaults(client)
    faults.next('QueryCommand', { before: networkError() })
    faults.next('UpdateItemCommand', { after: networkError() })
    const attempt = () => redriveRow(id, client)
    await expect(attempt()).rejects.toThrow('socket hang up')
    await expect(attempt()).rejects.toThrow('socket hang up')
    expect(await attempt()).toBe(0)
    expect(await world.row(order)).toMatchObject({ redrives: 1 })
  })

  it('accepts the SQS deduplication id as the id of an outbox row that another program wrote', async () => {
    const { table, queues, sweep } = world
    const { client, tableName: TableName } = table
    const region = { S: await client.config.region() }
    const put = async (pk: string, more: Record<string, AttributeValue>) => {
      const shard = { S: pendingShard({ pk, sk: 'x' }) }
      const Item = { pk: { S: pk }, sk: { S: 'x' }, region, body: { S: pk }, shard, due: { N: '1' }, ...more }
      await client.send(new PutItemCommand({ TableName, Item }))
    }
    await put('bare', {})
    await put('named', { id: { S: 'my-id' } })
    await put('odd', { id: { S: 'my id' } })
    // These rows have keys in this library's format but no version attribute `v`, so they also count as written by
    // another program.
    const likeOurs = { sk: { S: '-' }, created: { N: '1' }, type: { S: 't' } }
    await put('K#shop/like-ours', likeOurs)
    await put('K#shop/named', { ...likeOurs, id: { S: 'your-id' } })
    for (const queue of queues) queue.refuses = () => 'too odd'
    await sweep()
    for (const queue of queues) queue.refuses = () => undefined
    const sentUnder = [sha256('bare|x'), 'my-id', sha256('my id'), sha256('K#shop/like-ours|-'), 'your-id']
    for (const id of sentUnder) expect(await redriveRow(id)).toBe(1)
    await sweep()
    expect(ids(queues[0]).toSorted()).toEqual(sentUnder.map((id) => `${id}-r1`).toSorted())
  })
})
