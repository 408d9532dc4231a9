import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'

const order = (data: unknown, more: object = {}) => ({ source: 'shop', type: 'order.placed', data, ...more })
const outboxOf = (aws: LocalAws) => createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })

it("the test kit's `aws.events()` lists each written event once, in write order", async () => {
  await using aws = await startLocalAws()
  expect(await aws.events()).toEqual([])
  const { transact } = outboxOf(aws)
  const events = [
    order('z', { key: 'z', group: 'ann', headers: { tenant: 'blue' } }),
    order('large '.repeat(2000)),
    order('a', { key: 'a' }),
  ]
  const written = await transact({ events })
  await transact({ events: events.slice(0, 1) })
  await transact({ events: [order('later', { timer: 't', deliverAt: Date.now() + 3_600_000 })] })
  await transact({ cancels: [{ source: 'shop', key: 'unwritten' }] })
  const all = [...events.map((event, n) => ({ ...event, id: written.events[n]?.id })), { data: 'later', timer: 't' }]
  expect(await aws.events()).toMatchObject(all)
  await aws.startRelay({ queue: await aws.createQueue('shop') })
  await aws.idle()
  expect(await aws.events()).toMatchObject(all)
})
