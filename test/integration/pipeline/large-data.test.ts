import { afterAll, beforeAll, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { redriveQueue } from '../../support/dead-letters.ts'
import { silent } from '../../support/setups/pipeline.ts'

let aws: LocalAws
beforeAll(async () => {
  aws = await startLocalAws()
})
afterAll(() => aws.stop())

/** Builds a 1 MB order that compresses like real data, with repeated field names and varying values. */
function largeOrder() {
  const lines = Array.from({ length: 12_000 }, (_, n) => ({
    sku: `sku-${(n * 7919) % 9973}`,
    quantity: n % 9,
    price: n / 7,
    unit: 'piece',
  }))
  const text = JSON.stringify({ lines, rest: '' })
  return { lines, rest: 'é'.repeat((1_000_000 - text.length) / 2) }
}

it('a 1 MB event reaches its handler unchanged, both initially and after a redrive', async () => {
  const data = largeOrder()
  expect(Buffer.byteLength(JSON.stringify(data))).toBeGreaterThanOrEqual(999_999)
  const queue = await aws.createQueue('large', { deadLetter: true })
  const bodies: string[] = []
  const handle = on('order.imported', 'import', (event, { redriven }) => {
    bodies.push(JSON.stringify(event.data))
    if (!redriven) throw permanentError('not yet')
  })
  await aws.startRelay({ queue })
  aws.startConsumer({ queue, name: 'shop', handlers: [handle], logger: silent })
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  await outbox.transact({ events: [{ source: 'shop', type: 'order.imported', key: 'k', group: 'customer-1', data }] })
  await aws.idle()
  expect(await redriveQueue(aws, queue)).toMatchObject({ done: 1 })
  await aws.idle()
  expect(bodies).toHaveLength(2)
  for (const body of bodies) expect(body === JSON.stringify(data)).toBe(true)
})
