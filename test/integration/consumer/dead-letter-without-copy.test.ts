import { describe, expect, it } from 'vitest'
import { discard, readStatus, redrive } from '../../../src/ops/index.ts'
import { ALARM_OPERATION } from '../../../src/table/definition.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'

const ALARM = asks(ALARM_OPERATION, 'ledger-c')
const alarms = ({ consumer, operator }: WiredShop) => [...consumer.requests, ...operator.requests].filter(ALARM).length

/**
 * Sends three events of one group. The first becomes a dead letter, and sending its copy to the DLQ fails with `error`.
 */
async function open(error = 'AccessDenied', options?: Parameters<typeof openWiredShop>[0]) {
  const shop = openWiredShop({ handler: { onDeadLetter: 'continue' }, ...options })
  shop.handle = (run) => run.event.key === '1' && fail(run)
  const allow = shop.consumer.always(asks('SendMessage'), refused(error))
  await shop.order([1, 2, 3], 'g')
  return Object.assign(shop, { allow })
}

describe('when sending a dead letter to the DLQ fails', () => {
  it.each(['AccessDenied', 'KmsAccessDenied', 'QueueDoesNotExist'])(
    "the error %s raises an alarm, and the group's later events run",
    async (error) => {
      const shop = await open(error)
      await shop.run(6000)
      expect(shop.done).toEqual(['pay 2', 'pay 3'])
      expect(await shop.listed()).toEqual(['1 dead'])
      expect(alarms(shop)).toEqual(1)
      expect(shop.queue.depth()).toEqual({ visible: 0, invisible: 0, delayed: 0 })
      expect(shop.logs).toContainEqual(
        expect.objectContaining({ message: expect.stringContaining('allow sqs:SendMessage'), reason: error }),
      )
    },
  )

  it('the dead letter appears in `status` anyway, and can be redriven', async () => {
    const shop = await open()
    await shop.run(MINUTE)
    expect(JSON.stringify((await readStatus(shop.system)).concerns)).toContain('dead letter')
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })
    await shop.run()
    expect(shop.done.at(-1)).toEqual('pay 1')
    expect(await shop.listed()).toEqual([])
    expect(alarms(shop)).toEqual(1)
  })

  it("an SQS outage delays the group's later events by only 5 minutes", async () => {
    const shop = await open('InternalError')
    await shop.run(4.9 * MINUTE)
    expect(shop.done).toEqual([])
    expect(alarms(shop)).toEqual(0)
    await shop.run(MINUTE)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(alarms(shop)).toEqual(1)
  })

  it('the consumer retries the send, and raises no alarm if the retry succeeds', async () => {
    const shop = await open()
    shop.allow()
    await shop.run(MINUTE)
    expect(shop.deadLetters.depth().visible).toEqual(1)
    expect(alarms(shop)).toEqual(0)
  })

  it("the group's later events wait 30 minutes if the alarm cannot be raised either", async () => {
    const shop = await open()
    shop.consumer.always(ALARM, refused('AccessDeniedException'))
    await shop.run(29 * MINUTE)
    expect(shop.done).toEqual([])
    await shop.run(6 * MINUTE)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it("the group's later events run before they expire, even with a short SQS retention period", async () => {
    const shop = await open('InternalError', { retentionSeconds: 120 })
    shop.consumer.always(ALARM, refused())
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
  })

  it('a handler with the default options holds its group as usual', async () => {
    const shop = await open('AccessDenied', { handler: {} })
    await shop.run(8 * DAY)
    await shop.order([4], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 parked', '3 parked', '4 parked'])
    expect(alarms(shop)).toEqual(2)
    await discard(shop.system, { ...WHY, select: { all: true } })
    await shop.run()
    expect(shop.done).toEqual(['pay 2', 'pay 3', 'pay 4'])
  })
})

it('a message stays in the queue if the ledger rejects its dead letter', async () => {
  const shop = openWiredShop()
  shop.consumer.always(asks('TransactWriteItems'), refused('AccessDeniedException'))
  await shop.order([1])
  await shop.run(DAY)
  expect(shop.queue.depth().invisible).toBe(1)
})
