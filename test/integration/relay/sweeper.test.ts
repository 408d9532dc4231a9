import { type AttributeValue, PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { forEachConcurrently } from '../../../src/base/pool.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import type { RowImage } from '../../../src/table/read-row.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { LOCAL_REGION } from '../../../src/testing/lambda-events.ts'
import { meterDynamo } from '../../lab/bench/meter.ts'
import { volume } from '../../model/runs.ts'
import { orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { silent } from '../../support/setups/pipeline.ts'

let aws: LocalAws
beforeAll(async () => {
  aws = await startLocalAws()
})
afterAll(() => aws.stop())

/** Creates a new outbox table with these rows, and a sweeper for that table. */
async function given(tableName: string, images: readonly RowImage[]) {
  await createTables({ client: aws.dynamo, outboxTable: tableName })
  const { url: queueUrl } = await aws.createQueue(tableName)
  const routes = [{ to: createSqsPublisher({ client: aws.sqs, queueUrl }) }]
  const put = (all: readonly RowImage[]) =>
    forEachConcurrently(all, 8, (image) =>
      aws.dynamo.send(new PutItemCommand({ TableName: tableName, Item: image as Record<string, AttributeValue> })),
    )
  await put(images)
  return { put, sweep: createSweeper({ client: aws.dynamo, tableName, logger: silent, routes }) }
}

const old = () => ({ region: LOCAL_REGION, created: Date.now() - 3_600_000 })
const numbers = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)

it('the sweeper sends overdue pending events, and dead-letters those that cannot be sent', async () => {
  const TableName = 'missed'
  const { sweep } = await given(TableName, [
    ...numbers(41, 43).map((n) => orderedRow('g', n, old())),
    orderedRow('g', 7, { ...old(), redrives: 1 }),
    ...[6, 8].map((n) => relayedRow(orderedRow('g', n, old()))),
    orderedRow('refused', 1, { ...old(), body: '"\uFFFE"' }),
    orderedRow('refused', 2, old()),
    unorderedRow('of-another-program', { ...old(), extra: { v: undefined, type: undefined } }),
  ])
  expect(await sweep()).toMatchObject({ pending: 7, relayed: 6, dead: 1, deadTotal: 1, paused: [] })
  const { Items = [] } = await aws.dynamo.send(new ScanCommand({ TableName, ConsistentRead: true }))
  const pending = Items.filter((item) => stateOf(item) !== 'relayed')
  expect(pending).toMatchObject([{ pk: { S: 'G#shop/refused' }, failure: { S: expect.any(String) } }])
  expect(await sweep()).toMatchObject({ pending: 0, oldestPendingMs: 0, relayed: 0 })
})

it(
  'the read cost of a sweep does not grow with the number of relayed rows',
  proves('sweep-reads-pending-only'),
  async () => {
    const relayed = numbers(1, volume(1000, 200)).map((n) =>
      n % 10 === 0 ? orderedRow(`g${n % 50}`, n) : unorderedRow(`r${n}`),
    )
    const { put, sweep } = await given('costs', relayed.map(relayedRow))
    const used = meterDynamo(aws.dynamo)
    await sweep()
    // An empty sweep queries 80 shards (64 pending, 8 dead, 8 scheduled) at half a read unit each, and reads the
    // heartbeat item.
    expect(used().readUnits).toBeLessThanOrEqual(41)
    const body = JSON.stringify({ data: 'x'.repeat(800) })
    await put(numbers(1, 10).map((n) => unorderedRow(`p${n}`, { ...old(), body })))
    used()
    expect(await sweep()).toMatchObject({ pending: 10, relayed: 10 })
    expect(used().readUnits).toBeLessThanOrEqual(45)
  },
)
