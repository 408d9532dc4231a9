import { PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { expect, it } from 'vitest'
import { createOutbox, createTables } from '../../../../src/index.ts'
import { listRows, redrive } from '../../../../src/ops/index.ts'
import { deadShard, rowKey } from '../../../../src/table/row.ts'
import { createFakeDynamo } from '../../../../src/testing/dynamodb/fake-dynamo.ts'
import { createFakeSqs } from '../../../../src/testing/sqs/fake-sqs.ts'

it("a worker's dead row that has `claims` and no `origin` is redriven to the workers, and not to the relay", async () => {
  const { client } = createFakeDynamo()
  await createTables({ client, outboxTable: 'outbox', ledgerTable: 'ledger' })
  const outbox = createOutbox({ client, tableName: 'outbox', delivery: 'worker' })
  await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', key: 'a', data: {} }] })
  const [pending] = (await client.send(new ScanCommand({ TableName: 'outbox' }))).Items ?? []
  const dead = marshall({ shard: deadShard(rowKey({ source: 'shop', key: 'a' })), claims: 5, failure: 'no answer' })
  await client.send(new PutItemCommand({ TableName: 'outbox', Item: { ...pending, ...dead } }))
  const sqs = createFakeSqs().client
  const system = { dynamo: client, sqs, outboxTable: 'outbox', consumers: [], workerSources: ['shop'] }

  expect(await redrive(system, { select: { all: true }, by: 'ann' })).toMatchObject({ done: 1 })

  expect((await listRows(system, { state: 'worker' })).rows).toMatchObject([{ key: 'a', shard: pending?.['shard']?.S }])
})
