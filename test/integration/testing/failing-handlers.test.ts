import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, on, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { pauseKey } from '../../../src/ledger/format/items.ts'
import { pause, resume } from '../../../src/ops/index.ts'
import { startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

it("the timeout error of the test kit's `aws.idle()` shows the failing handler and its stack trace", async () => {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  const ship = on('order.placed', 'ship', ({ data }) => Object(data).address.zip, { backoff: { firstSeconds: 3600 } })
  const [warn, count] = [vi.fn(), vi.fn()]
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  onTestFinished(() => void vi.unstubAllEnvs())
  await aws.deliverTo(
    createConsumer({ name: 'shop', handlers: [ship], logger: { ...silent, warn }, telemetry: { count } }),
  )
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await waitFor(() => count.mock.calls.length > 0)
  await expect(aws.idle({ timeoutMs: 1 })).rejects.toThrow(
    /shop\/ship has failed .*'zip'\)\n +at .*failing-handlers\.test/,
  )
  expect(JSON.stringify(warn.mock.calls)).toContain("'zip'")
})

it('the timeout error of `aws.idle()` explains that the `speed` option does not affect plain Lambda handlers', async () => {
  const aws = await startLocalAws({ speed: 2 })
  onTestFinished(() => aws.stop())
  const ship = on('order.placed', 'ship', () => Promise.reject(new Error('no')), { backoff: { firstSeconds: 3600 } })
  await expect(aws.runHandler(ship, { data: {} })).rejects.toThrow('no')
  await aws.deliverTo(({ Records }) =>
    Promise.resolve({ batchItemFailures: Records.map(({ messageId }) => ({ itemIdentifier: messageId })) }),
  )
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await expect(aws.idle({ timeoutMs: 1 })).rejects.toThrow(/^Still waiting .*\nspeed does not apply .*$/)
})

async function openShop(handle: () => void) {
  const aws = await startLocalAws()
  onTestFinished(() => aws.stop())
  await aws.deliverTo({ name: 'shop', handlers: [on('order.placed', 'ship', handle)], logger: silent })
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  /** Writes an event, and returns the error of `idle` once the consumer has put it off. */
  const writeAndWait = async (): Promise<string> => {
    await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
    await aws.advanceTime(0)
    return aws.idle({ timeoutMs: 1 }).then(() => expect.fail('nothing waits'), String)
  }
  return { aws, writeAndWait }
}

it.each(['shop/ship', 'shop'])(
  'the timeout error of `aws.idle()` names a pause of %s, and how to end it',
  async (name) => {
    const ship = vi.fn()
    const { aws, writeAndWait } = await openShop(ship)
    await pause(aws.system(), { name, by: 'ann' })

    expect(await writeAndWait()).toMatch(
      new RegExp(
        `hidden\\)\\.\\nThe ${name === 'shop' ? 'consumer' : 'handler'} ${name} is paused by ann\\n.*call resume.*\\n.*aws\\.advanceTime`,
      ),
    )
    expect(ship).not.toHaveBeenCalled()

    await resume(aws.system(), { name })
    await aws.advanceTime(10 * MINUTE)
    await aws.idle()
    expect(ship).toHaveBeenCalledOnce()
  },
)

it('the timeout error of `aws.idle()` names a pause that the handler has set itself', async () => {
  const { writeAndWait } = await openShop(() => {
    throw retryLater({ seconds: 3600, all: true, reason: 'down' })
  })
  const message = await writeAndWait()
  expect(message).toMatch(/shop\/ship has paused itself with retryLater.*lets event .* down/s)
  expect(message.match(/advanceTime/g)).toHaveLength(1)
})

it('the timeout error of `aws.idle()` names no pause that has ended, or that belongs to `runHandler`', async () => {
  const down = () => Promise.reject(retryLater({ seconds: 7200, all: true }))
  const { aws, writeAndWait } = await openShop(() => {
    throw retryLater({ seconds: 3600 })
  })
  await expect(aws.runHandler(on('order.placed', 'once', down), { data: {} })).rejects.toThrow()
  await pause(aws.system(), { name: 'shop', by: 'ann' })
  await resume(aws.system(), { name: 'shop' })
  await pause(aws.system(), { name: 'shop/ship', by: 'ann', until: aws.clock.now() + MINUTE })
  await aws.advanceTime(HOUR)

  const message = await writeAndWait()
  expect(message).toContain('lets event')
  expect(message).not.toContain('pause')
})

it('the timeout error of `aws.advanceTime()` names a pause, and does not advise itself', async () => {
  const { aws, writeAndWait } = await openShop(() => {})
  await pause(aws.system(), { name: 'shop', by: 'ann' })
  await writeAndWait()

  await expect(aws.advanceTime(100 * HOUR, { timeoutMs: 1 })).rejects.toThrow(/shop is paused by ann\n.*call resume.*$/)
})

it('the timeout error of `aws.idle()` names a failing handler even if the pauses cannot be read', async () => {
  const { aws, writeAndWait } = await openShop(() => {
    throw retryLater({ seconds: 3600 })
  })
  await writeAndWait()
  let refused = 0
  aws.dynamo.middlewareStack.add(
    (next) => (args) => {
      if (!JSON.stringify(args.input).includes(JSON.stringify(pauseKey('').pk))) return next(args)
      refused += 1
      return Promise.reject(new Error('refused'))
    },
    { step: 'initialize' },
  )

  await expect(aws.idle({ timeoutMs: 1 })).rejects.toThrow('lets event')
  expect(refused).toBe(1)
})
