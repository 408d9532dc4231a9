import { expect, it } from 'vitest'
import { forget } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { asks } from '../../../support/faults/wire.ts'
import { ANN, entriesRefused, openWiredShop } from '../../../support/setups/wired-shop.ts'

it.each([
  { fifo: true, by: 'SQS', days: 14 },
  { fifo: false, by: 'SQS', days: 11 },
  { fifo: true, by: 'the consumer', days: 11 },
])('says when an undeleted copy expires, if $by put it into the DLQ (FIFO: $fifo)', async ({ fifo, by, days }) => {
  const shop = openWiredShop({ fifo })
  const { queue, deadLetters, clock } = shop
  const id = await shop.write({ key: '1' })
  await shop.relayPending()
  queue.setAttributes({ RedrivePolicy: JSON.stringify({ deadLetterTargetArn: deadLetters.arn, maxReceiveCount: 1 }) })
  if (by === 'SQS') queue.receive(1)
  else await shop.deliver()
  shop.skip(3 * DAY)
  queue.receive(1)

  shop.operator.always(asks('DeleteMessageBatch'), entriesRefused)
  const { remains = [] } = await forget(shop.system, { id }, ANN)
  const { until = 0 } = remains.find(({ where }) => where === 'dead-letter queue') ?? {}
  expect(Math.round((until - clock.now()) / DAY)).toBe(days)

  shop.skip(until - HOUR - clock.now())
  expect(deadLetters.depth().visible).toBe(1)
  shop.skip(HOUR + MINUTE)
  expect(deadLetters.depth().visible).toBe(0)
})
