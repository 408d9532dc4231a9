import { afterAll, beforeAll, expect, it } from 'vitest'
import { createTables } from '../../../src/index.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'
import { streamBatch } from './events.ts'
import { relayByHand, sweepByHand, transactByHand } from './peers.ts'
import { scanRows } from './steps.ts'

let aws: LocalAws
beforeAll(async () => {
  aws = await startLocalAws()
  await createTables({ client: aws.dynamo, ledgerTable: 'orders' })
})
afterAll(() => aws.stop())

it("the benchmarks' baseline outbox (plain AWS SDK) delivers every event", async () => {
  const { dynamo, sqs, outboxTable } = aws
  const { url: queueUrl } = await aws.createQueue('by-hand')
  for (let n = 0; n < 12; n += 1) await transactByHand(dynamo, outboxTable, `order-${n}`)
  const rows = await scanRows(dynamo, outboxTable)
  expect(rows.length).toEqual(12)
  expect((await scanRows(dynamo, 'orders')).length).toEqual(12)
  await relayByHand({ dynamo, sqs, queueUrl, tableName: outboxTable }, streamBatch(rows), 'each-ten')
  expect(aws.queue(queueUrl).depth().visible).toBe(12)
  expect((await scanRows(dynamo, outboxTable)).filter((row) => row['shard'] !== undefined)).toEqual([])

  for (let n = 12; n < 142; n += 1) await transactByHand(dynamo, outboxTable, `order-${n}`)
  expect(await sweepByHand({ dynamo, sqs, queueUrl, tableName: outboxTable })).toBe(130)
  expect(aws.queue(queueUrl).depth().visible).toBe(142)
  expect((await scanRows(dynamo, outboxTable)).filter((row) => row['shard'] !== undefined)).toEqual([])
})
