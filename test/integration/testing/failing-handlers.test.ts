import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws, waitFor } from '../../../src/testing/index.ts'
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
