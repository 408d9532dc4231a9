import { expect, it } from 'vitest'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { listRetries, pause, readStatus, resume, showEvent } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'

it('pausing a consumer stops all its handlers until the given time', async () => {
  const shop = openWiredShop({ names: ['mail', 'pay'] })
  shop.fix()
  const now = shop.clock.now()
  const system = { ...shop.system, readOldestMessage: async () => 4 * DAY }
  const { pauses } = await pause(system, { name: 'c', by: 'ann', until: now + 30 * MINUTE })
  expect(((pauses[0]?.deadline ?? 0) - now) / DAY).toBeCloseTo(10)
  await shop.order([1])
  await shop.run(25 * MINUTE)
  expect(shop.done).toEqual([])
  expect(await showEvent(system, { source: 'shop', key: '1' })).toMatchObject({ pauses: [{ operator: { by: 'ann' } }] })
  await shop.run(15 * MINUTE)
  expect(shop.done).toEqual(['mail 1', 'pay 1'])
  expect((await readStatus(system)).pauses).toEqual([])
})

it('an operator can resume a handler that paused itself with `retryLater({ all: true })`', async () => {
  const wait = () => Promise.reject(retryLater({ seconds: 3600, all: true, reason: 'maintenance' }))
  const shop = openWiredShop({ handlers: [on('order.placed', 'pay', wait)] })
  await shop.order([1])
  expect(await readStatus(shop.system)).toMatchObject({
    handlers: [{ waiting: 1, retrying: 0 }],
    pauses: [{ reason: expect.stringContaining('maintenance') }],
  })
  expect((await listRetries(shop.system)).items).toMatchObject([{ state: 'waiting', attempts: 0 }])
  await resume(shop.system, { name: 'c/pay', dryRun: true })
  expect(await resume(shop.system, { name: 'c/pay' })).toMatchObject({ ended: [{ name: 'c/pay' }] })
  expect((await readStatus(shop.system)).pauses).toEqual([])
})

it('`status` reports a retry as overdue if its SQS message was lost in a queue purge', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 8 } })
  await shop.order([1])
  shop.queue.purge()
  shop.skip(DAY)
  expect((await readStatus(shop.system)).concerns.map(({ kind }) => kind)).toContain('late')
})

it('pause rejects invalid options and a missing ledger table', async () => {
  const { system, ledgerTable } = openWiredShop()
  const valid = { name: 'jobs/run', by: 'ann' }
  for (const wrong of [{ name: '' }, { name: 'a/b/c' }, { until: 1 }, { by: '' }, { force: true }])
    await expect(pause(system, { ...valid, ...wrong })).rejects.toMatchObject({ code: 'INVALID_SETTING' })
  await expect(pause({ ...system, consumers: [] }, valid)).rejects.toThrow('--ledger-table')
  const workers = { ...system, consumers: [], ledgerTables: [ledgerTable] }
  expect(await pause(workers, valid)).toMatchObject({ confirmed: false })
  expect((await readStatus(workers)).pauses).toMatchObject([{ name: 'jobs/run' }])
})
