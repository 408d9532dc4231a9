import { describe, expect, it } from 'vitest'
import type { NewEvent } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { START } from '../../support/consumer-kit.ts'
import { createFailureKit, DAY } from '../../support/failure-kit.ts'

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
