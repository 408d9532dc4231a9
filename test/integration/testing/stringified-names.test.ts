import { afterAll, expect, it, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { WATCHES } from '../../../src/transaction/local-tables.ts'
import { DAY } from '../../support/durations.ts'

const aws = await startLocalAws()
const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
afterAll(aws.stop)

const EVENT = { source: 'shop', type: 'order.unpaid', data: {}, deliverAt: Date.now() + DAY }
const refusal = (path: string) => ({
  code: 'INVALID_EVENT',
  details: { path },
  message: expect.not.stringContaining('secret'),
})

it.each(['undefined', 'secret/undefined', 'ORDER#undefined#secret', 'secret-undefined', 'secret[object Object]'])(
  'the test kit refuses %j as a key, group or timer',
  async (name) => {
    for (const field of ['key', 'group', 'timer'])
      await expect(outbox.transact({ events: [EVENT, { ...EVENT, [field]: name }] })).rejects.toMatchObject(
        refusal(`events[1].${field}`),
      )
    const cancels = [{ source: 'shop', timer: name }]
    await expect(outbox.transact({ cancels })).rejects.toMatchObject(refusal('cancels[0].timer'))
  },
)

it('the test kit refuses such a name in `ctx.commit`', async () => {
  const remind = on('placed', 'remind', (_, ctx) => ctx.commit([], { events: [{ ...EVENT, timer: `u/${undefined}` }] }))
  await expect(aws.runHandler(remind, { data: {} })).rejects.toMatchObject(refusal('events[0].timer'))
})

it.each(['undefinedness/1', 'isundefined', 'user/Undefined'])('the test kit accepts the key %j', async (key) => {
  expect(await outbox.transact({ events: [{ ...EVENT, key }] })).toMatchObject({ events: [{ inserted: true }] })
})

it('such a name is accepted outside the test kit and `dev`', async () => {
  vi.stubGlobal(WATCHES, undefined)
  const call = outbox.transact({ events: [{ ...EVENT, key: 'page/undefined' }] })
  expect(await call.finally(() => vi.unstubAllGlobals())).toMatchObject({ events: [{ inserted: true }] })
})
