import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type AttributeValue, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, expect, it } from 'vitest'
import type { RowImage } from '../../../src/table/read-row.ts'
import { packBody } from '../../../src/table/row.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { LOCAL_REGION } from '../../../src/testing/lambda-events.ts'
import { orderedRow, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { records } from '../../support/setups/relay-world.ts'

/** Lambda's maximum payload size. The relay must process such a batch within its 256 MB of memory. */
const BATCH_BYTES = 6_000_000

let aws: LocalAws
beforeAll(async () => {
  aws = await startLocalAws()
})
afterAll(() => aws.stop())

/** Relays the rows in a child process. Returns the number of failed records and the peak memory use. */
async function relayInChild(rows: readonly RowImage[]): Promise<{ failures: number; megabytes: number }> {
  const { url } = await aws.createQueue(`large-${rows.length}`)
  const { dynamoEndpoint, sqsEndpoint } = aws.address
  const Records = records(rows).map(({ dynamodb, ...record }) => ({
    ...record,
    dynamodb: { ...dynamodb, ApproximateCreationDateTime: Date.now() / 1000 },
  }))
  const script = join(import.meta.dirname, 'large-batch-child.ts')
  const argv = ['--max-old-space-size=160', script, dynamoEndpoint, sqsEndpoint, aws.outboxTable, url, LOCAL_REGION]
  const child = spawn(process.execPath, argv, { stdio: ['pipe', 'pipe', 'inherit'] })
  child.stdin.end(JSON.stringify({ Records }))
  return JSON.parse(await text(child.stdout))
}

const put = (image: RowImage) =>
  aws.dynamo.send(new PutItemCommand({ TableName: aws.outboxTable, Item: image as Record<string, AttributeValue> }))
const options = (bytes: number, n: number) => {
  const body = JSON.stringify({ n, data: 'é'.repeat(bytes / 2) })
  return { region: LOCAL_REGION, created: Date.now(), body }
}

it('the relay uses under 256 MB of memory for a 6 MB stream batch', async () => {
  const rows = Array.from({ length: 15 }, (_, n) => unorderedRow(`k${n}`, options(BATCH_BYTES / 15 - 1_000, n)))
  for (const row of rows) await put(row)
  const { failures, megabytes } = await relayInChild(rows)
  expect(failures).toBe(0)
  expect(megabytes).toBeLessThan(256)
})

it('the relay uses under 256 MB of memory for groups with many 95 KB events', async () => {
  const rows: RowImage[] = []
  for (let group = 0; group < 60; group += 1) {
    const row = (n: number) => orderedRow(`large${group}`, n, options(95_000, n))
    for (let n = 1; n <= 6; n += 1) await put(relayedRow(row(n)))
    await put(row(7))
    rows.push(row(7))
  }
  const { failures, megabytes } = await relayInChild(rows)
  expect(failures).toBe(0)
  expect(megabytes).toBeLessThan(256)
})

it('the relay uses under 256 MB of memory for rows that decompress to 1 MB each', async () => {
  const body = { B: packBody(JSON.stringify('x'.repeat(1_000_000)), 0) as Uint8Array }
  const rows = Array.from({ length: 120 }, (_, n) => unorderedRow(`packed${n}`, { ...options(0, n), extra: { body } }))
  for (const row of rows) await put(row)
  const asBase64 = (row: RowImage) => ({ ...row, body: { B: Buffer.from(row['body']?.B ?? '').toString('base64') } })
  const { failures, megabytes } = await relayInChild(rows.map(asBase64))
  expect(failures).toBe(0)
  expect(megabytes).toBeLessThan(256)
})
