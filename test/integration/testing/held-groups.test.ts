import { expect, it, onTestFinished, vi } from 'vitest'
import { createLedger, on, permanentError } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { redrive } from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runWorker } from '../../../src/worker/index.ts'

it('`idle` names a held group with parked events, once for each change', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  await using aws = await startLocalAws()
  let isFixed = false
  const mail = on('placed', 'mail', () => (isFixed ? undefined : Promise.reject(permanentError('no'))))
  await aws.deliverTo({ name: 'shop', handlers: [mail, on('placed', 'ship', () => {})] })
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const place = () => outbox.transact({ events: [{ source: 'shop', type: 'placed', group: 'ann', data: {} }] })
  const printed = async (): Promise<string[]> => {
    warn.mockClear()
    await aws.idle()
    return warn.mock.calls.map(String).filter((line) => line.includes(' holds group '))
  }

  const { events } = await place()
  expect(await printed()).toEqual([])

  await place()
  const held = `shop/mail holds group ann of shop: 1 parked event behind ${events[0]?.id}, for shop/mail and shop/ship.`
  expect(await printed()).toEqual([expect.stringContaining(`${held}\nTo release a held group, redrive or discard`)])
  expect(await printed()).toEqual([])

  isFixed = true
  await redrive(aws.system(), { select: { all: true }, by: 'test' })
  expect(await printed()).toEqual([])
})

it("`idle` names a group that a worker's dead letter holds", async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  await using aws = await startLocalAws()
  const table = { client: aws.dynamo, tableName: aws.outboxTable }
  const placed = { source: 'shop', type: 'placed', group: 'ann', data: {} }
  const { events } = await createOutbox({ ...table, delivery: 'worker' }).transact({ events: [placed, placed] })
  const stop = new AbortController()
  const mail = on('placed', 'mail', () => {
    stop.abort()
    throw permanentError('no')
  })
  const ledger = createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
  await runWorker({ ...table, ledger, name: 'shop', source: 'shop', handlers: [mail], signal: stop.signal })

  await aws.idle()
  expect(warn.mock.calls.map(String)).toContainEqual(
    expect.stringContaining(
      `shop/mail holds group ann of shop: 1 parked event behind ${events[0]?.id}, for all handlers`,
    ),
  )
})
