import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import type { Consumer } from '../../../src/consumer/consumer.ts'
import type { SqsRecord } from '../../../src/consumer/queue.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'

function setUp(change: (record: SqsRecord) => object = () => ({}), handle = (): void => {}) {
  const kit = createConsumerKit({ handlers: [on('order.placed', 'ship', handle)] })
  const poller: Consumer = ({ Records }, { getRemainingTimeInMillis }) =>
    kit.consumer({ Records: Records.map((record) => ({ ...record, ...change(record) })) }, { getRemainingTimeInMillis })
  return {
    ...kit,
    poll: () => kit.invoke(1, poller),
    warnings: () => kit.lines.map(({ message }) => message).filter((message) => message.includes('poller')),
  }
}

const without = (name: string) => (record: SqsRecord) => ({ attributes: { ...record.attributes, [name]: undefined } })

describe('a consumer called by a custom SQS poller', () => {
  it.each<[label: string, name: string, change: (record: SqsRecord) => object]>([
    ['no `attributes`', 'MessageGroupId', () => ({ attributes: undefined })],
    ['no MessageGroupId', 'MessageGroupId', without('MessageGroupId')],
    ['no ApproximateReceiveCount', 'ApproximateReceiveCount', without('ApproximateReceiveCount')],
    ['no SentTimestamp', 'SentTimestamp', without('SentTimestamp')],
    [
      'an empty `eventSourceARN`',
      'eventSourceARN',
      ({ attributes }) => ({ eventSourceARN: '', attributes: { ...attributes, SequenceNumber: '1' } }),
    ],
    ['no `messageAttributes`', 'messageAttributes', () => ({ messageAttributes: undefined })],
    [
      "`messageAttributes` in the SDK's format instead of Lambda's",
      'messageAttributes',
      () => ({ messageAttributes: { tenant: { DataType: 'String', StringValue: 'a' } } }),
    ],
  ])('warns once if the records have %s', async (_, name, change) => {
    const kit = setUp(change)
    await kit.send({ group: 'g', n: 1 }, { group: 'g', n: 2 })
    await kit.poll()
    await kit.poll()
    expect(kit.warnings()).toEqual([expect.stringContaining(name)])
    expect(kit.counts.get('handled')).toBe(2)
  })

  it('warns if the poller runs several batches concurrently', async () => {
    const kit = setUp()
    await kit.send(...[1, 2, 3, 4, 5, 6, 7].map((n) => ({ n })))
    await kit.poll()
    await kit.poll()
    await Promise.all([kit.invoke(1), kit.invoke(1)])
    expect(kit.warnings()).toEqual([])
    await Promise.all([kit.poll(), kit.poll(), kit.poll()])
    expect(kit.warnings()).toEqual([expect.stringContaining('one batch at a time')])
    expect(kit.counts.get('handled')).toBe(7)
  })

  it('warns if the poller omits the message attributes of a redriven message', async () => {
    const kit = setUp(
      () => ({ messageAttributes: {} }),
      () => {
        throw permanentError('no address')
      },
    )
    await kit.send({ n: 1 })
    await kit.poll()
    expect(kit.warnings()).toEqual([])
    await kit.redriveAll()
    await kit.poll()
    expect(kit.warnings()).toEqual([expect.stringMatching(/if it was redriven.*MessageAttributeNames/)])
  })
})

it('a duplicate of a dead-lettered event does not trigger the warning about misconfigured custom pollers', async () => {
  const kit = setUp(undefined, () => {
    throw permanentError('no address')
  })
  for (const _ of ['original', 'duplicate']) {
    await kit.send({ n: 1 })
    expect(await kit.invoke()).toMatchObject({ received: 1, kept: 0 })
  }
  expect(kit.warnings()).toEqual([])
})
