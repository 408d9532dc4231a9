import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Consumer, createConsumer, on } from '../../../src/consumer/index.ts'
import { consumerEnvironment, expandSettings } from '../../../src/deployment/settings.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'

const SETTINGS = { LEDGER_TABLE: 'ledger', DEAD_LETTER_QUEUE_URL: 'https://sqs.invalid/0/dead', OUTBOX_TABLE: 'outbox' }
const OUTBOX_CONSUMER = JSON.stringify(SETTINGS)
afterEach(() => vi.unstubAllEnvs())

describe.each([
  ['FIFO', 'queue.fifo'],
  ['standard', 'queue'],
])('a %s queue consumer configured through the OUTBOX_CONSUMER variable', (_, queueName) => {
  /** The second event fails once. In a FIFO queue, the third one waits behind it. */
  async function openKit() {
    vi.stubEnv('OUTBOX_CONSUMER', OUTBOX_CONSUMER)
    const runs: number[] = []
    const handler = on('order.placed', 'ship', ({ data }) => {
      const { n } = Object(data)
      runs.push(n)
      if (n === 2 && runs.indexOf(2) === runs.length - 1) throw new Error('not yet')
    })
    const kit = createConsumerKit({ handlers: [handler], sqs: { queueName } })
    await kit.send({ group: 'a', n: 1 }, { group: 'a', n: 2 }, { group: 'a', n: 3 }, { group: 'b', n: 4 })
    return { kit, runs }
  }

  it('loses no event if the event source mapping ignores partial batch responses', async () => {
    const { kit, runs } = await openKit()
    const consumer = createConsumer(kit.options)
    const ignoring: Consumer = (...given) => consumer(...given).then(() => ({ batchItemFailures: [] }))
    const staying = queueName === 'queue' ? 1 : 2
    await expect(kit.invoke(10, ignoring)).rejects.toThrow(new RegExp(`^${staying} of 4 messages must stay.*=true`))
    await kit.clock.advance(120_000)
    expect(await kit.invoke(10, ignoring)).toMatchObject({ received: staying })
    expect(runs.toSorted()).toEqual([1, 2, 2, 3, 4])
    expect(kit.lines.filter(({ message }) => message.includes('ReportBatchItemFailures'))).toHaveLength(1)
  })

  it('does not handle an event twice if deleting its SQS message fails', async () => {
    const { kit, runs } = await openKit()
    const queue = { ...kit.options.queue, deleteMessages: () => Promise.reject(new Error('down')) }
    await expect(kit.invoke(10, kit.consumerWith({ queue }))).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(kit.left()).toBe(4)
    await kit.drain()
    expect(runs.toSorted()).toEqual([1, 2, 2, 3, 4])
    expect(kit.left()).toEqual(0)
  })

  it.each(['false', '0', ''])(
    'throws instead of returning batch item failures if OUTBOX_BATCH_ITEM_FAILURES is "%s"',
    async (value) => {
      const { kit } = await openKit()
      vi.stubEnv('OUTBOX_BATCH_ITEM_FAILURES', value)
      await expect(kit.invoke()).rejects.toThrow('messages must stay')
    },
  )

  it.each(['true', 'True'])('returns batch item failures if OUTBOX_BATCH_ITEM_FAILURES is %s', async (value) => {
    const { kit } = await openKit()
    vi.stubEnv('OUTBOX_BATCH_ITEM_FAILURES', value)
    expect((await kit.invoke()).kept).toBe(queueName === 'queue' ? 1 : 2)
    expect(JSON.stringify(kit.lines)).not.toContain('ReportBatchItemFailures')
  })
})

it('a consumer finds its ledger, DLQ and outbox table from the OUTBOX_CONSUMER variable alone', async () => {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  const { LEDGER_TABLE = '', DEAD_LETTER_QUEUE_URL = '', OUTBOX_TABLE = '', ...others } = aws.env
  const names = { ledgerTable: LEDGER_TABLE, deadLetterQueueUrl: DEAD_LETTER_QUEUE_URL, outboxTable: OUTBOX_TABLE }
  for (const [name, value] of Object.entries(others)) vi.stubEnv(name, value)
  vi.stubEnv('OUTBOX_CONSUMER', JSON.stringify(consumerEnvironment({ ...names, queueUrl: '' })))
  const shipped = { source: 'shop', type: 'order.shipped', data: {} }
  const ship = on('order.placed', 'ship', (_, ctx) => ctx.commit([], { events: [shipped] }))
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  await aws.deliverTo(createConsumer({ name: 'shipping', handlers: [ship], ignore: [shipped.type], logger }))
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()
  expect((await aws.events()).map(({ type }) => type).sort()).toEqual(['order.placed', 'order.shipped'])
})

it('the JSON in OUTBOX_CONSUMER overrides the LEDGER_TABLE variable, but not the OUTBOX_TABLE variable', () => {
  const own = { LEDGER_TABLE: 'accounts', OUTBOX_TABLE: 'other' }
  expect(expandSettings({ ...own, OUTBOX_CONSUMER })).toMatchObject({ ...SETTINGS, OUTBOX_TABLE: 'other' })
  expect(expandSettings({ ...own, OUTBOX_CONSUMER, LOCAL_AWS: '{"sqsEndpoint":""}' })).toMatchObject(own)
})

it.each([
  ['LEDGER_KEEP_DAYS', 'keepDays'],
  ['QUEUE_RETENTION_SECONDS', 'retentionSeconds'],
])('a consumer reads %s from the JSON in OUTBOX_CONSUMER', (variable, option) => {
  vi.stubEnv('OUTBOX_CONSUMER', JSON.stringify({ ...SETTINGS, [variable]: '0' }))
  expect(() => createConsumer({ name: 'shipping', handlers: [on('order.placed', 'ship', () => {})] })).toThrow(option)
})

it.each(['shipping', 'true', 'null', '[]', '{}'])(
  'the invalid value `%s` in OUTBOX_CONSUMER causes an error only if the consumer needs that variable',
  async (value) => {
    vi.stubEnv('OUTBOX_CONSUMER', value)
    const handlers = [on('order.placed', 'ship', () => Promise.reject(new Error('no')))]
    const kit = createConsumerKit({ handlers })
    await kit.send({ n: 1 })
    expect((await kit.invoke()).kept).toBe(1)
    const alone = createConsumer({ name: 'shipping', handlers })
    await expect(kit.invoke(10, alone)).rejects.toThrow(/OUTBOX_CONSUMER must be the JSON .* ShippingSettings/)
  },
)
