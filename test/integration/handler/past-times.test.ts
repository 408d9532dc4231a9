import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { DAY } from '../../support/durations.ts'
import { START } from '../../support/setups/consumer-kit.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'
import { silent } from '../../support/setups/pipeline.ts'

/** Handles events of the type `day.closed`. Each handler commits that type again, with the given changes. */
async function schedule(changes: Partial<NewEvent>, { names = ['close'], commitMs = 0 } = {}) {
  const events = [{ source: 'test', type: 'day.closed', data: {}, ...changes }]
  const handlers = names.map((name) => on('day.closed', name, (_, ctx) => ctx.commit([], { events })))
  const kit = createFailureKit({ handlers })
  kit.wire.around = async (action, send) => {
    if (action === 'TransactWriteItems' && commitMs > 0) await kit.clock.advance(commitMs)
    return send()
  }
  const sent = (commitMs > 0 ? [1] : [1, 2]).map((n) => ({ n, type: 'day.closed' }))
  await kit.send(...sent)
  await kit.drain()
  for (const event of sent) expect(await kit.rowOf(kit.key(event, 'close'))).toMatchObject({ status: 'done' })
  return kit.lines.filter(({ level }) => level === 'warn')
}

describe('a handler that schedules its own event type', () => {
  it.each([
    ['epoch milliseconds', START - 1001, 1001],
    ['a Date', new Date(START - DAY), DAY],
    ['text', new Date(START - DAY).toISOString(), DAY],
  ])('gets one warning for a past time as %s', async (_, deliverAt, agoMs) => {
    expect(await schedule({ deliverAt })).toMatchObject([
      { message: expect.stringContaining('fine if it is catching up'), fields: { path: 'events[0]', agoMs } },
    ])
  })

  it('gets its warning although another handler has had one', async () => {
    const warnings = await schedule({ deliverAt: START - DAY }, { names: ['close', 'report'] })
    expect(warnings.map(({ fields }) => fields.handler)).toEqual(['shop/close', 'shop/report'])
  })

  it.each([
    ['a second ago', { deliverAt: START - 1000 }],
    ['a future time', { deliverAt: START + DAY }],
    ['an event without a time', {}],
    ['another type in the past', { type: 'day.reported', deliverAt: START - DAY }],
  ])('gets no warning for %s', async (_, changes) => {
    expect(await schedule(changes)).toEqual([])
  })

  it('gets no warning if the time passes during a slow commit', async () => {
    expect(await schedule({ deliverAt: START }, { commitMs: 1500 })).toEqual([])
  })
})

describe('without a consumer', () => {
  const past = { source: 'shop', type: 'day.closed', data: {}, deliverAt: Date.now() - DAY }

  async function start() {
    const aws = await startLocalAws()
    onTestFinished(aws.stop)
    const table = { client: aws.dynamo, tableName: aws.outboxTable }
    const ledger = createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
    const logger = { ...silent, warn: vi.fn() }
    const warnings = () => logger.warn.mock.calls.filter(([message]) => message.includes('catching up'))
    return { table, ledger, logger, warnings }
  }

  it.each([
    ['a named timer that loops', { timer: 'daily' }, true, 1],
    ['events that it does not handle itself', {}, false, 0],
    ['a used key, which ends the loop', { key: 'day' }, true, 0],
  ])('processOnce counts only a loop: %s', async (_, names, handlesIt, expected) => {
    const { table, ledger, logger, warnings } = await start()
    const options = { consumer: 'shop', handler: 'close', outbox: createOutbox(table), logger }
    let scheduled = 'first'
    for (const other of ['a', 'b', 'c'])
      await processOnce(ledger, { ...options, eventId: handlesIt ? scheduled : other }, async (ctx) => {
        scheduled = String((await ctx.commit([], { events: [{ ...past, ...names }] })).events[0]?.id)
      })
    expect(scheduled).not.toBe('first')
    expect(warnings()).toHaveLength(expected)
  })

  it('a commit resolves although the handler has changed its list of events meanwhile', async () => {
    const { table, ledger, logger } = await start()
    const options = { consumer: 'shop', handler: 'close', eventId: 'a', outbox: createOutbox(table), logger }
    const outcome = await processOnce(ledger, options, async (ctx) => {
      const events = [past]
      const committing = ctx.commit([], { events })
      delete events[0]
      return (await committing).events.length
    })
    expect(outcome).toMatchObject({ result: 1 })
  })

  it('a worker warns once of a named timer that loops', async () => {
    const { table, ledger, logger, warnings } = await start()
    const events = [{ ...past, timer: 'daily' }]
    const outbox = createOutbox({ ...table, delivery: 'worker' })
    await outbox.transact({ events })
    const stop = new AbortController()
    let runs = 0
    const close = on('day.closed', 'close', (_, ctx) => (++runs < 3 ? ctx.commit([], { events }) : stop.abort()))
    await runWorker({
      ...table,
      name: 'jobs',
      source: 'shop',
      handlers: [close],
      ledger,
      outbox,
      logger,
      signal: stop.signal,
    })
    expect(warnings()).toHaveLength(1)
  })
})
