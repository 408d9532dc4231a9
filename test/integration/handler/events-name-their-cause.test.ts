import { describe, expect, it, vi } from 'vitest'
import { type HandleFunction, on, permanentError } from '../../../src/consumer/index.ts'
import type { NewEvent } from '../../../src/index.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { START } from '../../support/setups/consumer-kit.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

const NEXT = { source: 'shop', type: 'order.placed', data: {} }

function setup(events: NewEvent[] = [NEXT]) {
  const pay = vi.fn<HandleFunction>((_, ctx) => ctx.commit([], { events }))
  const kit = createFailureKit({ handlers: [on('order.placed', 'pay', pay)] })
  const written: Record<string, string>[] = []
  kit.fake.table('outbox').onChange(({ after }) => after?.body?.S && written.push(JSON.parse(after.body.S)))
  const deliver = async (round = 0, more = {}) => {
    await kit.send({ n: 1, ...(round > 0 && { rerun: { round, handlers: ['shop/pay'], ...more } }) })
    await kit.drain()
  }
  const loop = async (times: number) => {
    await deliver()
    for (let n = 0; n < times && n < written.length; n++) {
      kit.sqs.queue.accept({ MessageBody: JSON.stringify(written[n]), MessageGroupId: 'g' })
      await kit.drain()
    }
  }
  return { kit, pay, written, deliver, loop, key: kit.key({ n: 1 }) }
}

describe('follow-up events written by `ctx.commit`', () => {
  it('are linked to the event that caused them', async () => {
    const { kit, written, deliver, key } = setup([
      { ...NEXT, group: 'customer-17' },
      { ...NEXT, key: 'unpaid/17', deliverAt: new Date(START + 60_000) },
      { ...NEXT, headers: { correlationid: 'mine' } },
    ])
    await deliver()
    expect(written).toMatchObject([
      { causationid: key.id, correlationid: key.id, causationdepth: '1' },
      { causationid: key.id, causationdepth: '0' },
      { causationid: key.id, correlationid: 'mine' },
    ])
    expect((await kit.rowOf(key))?.wrote).toMatchObject([
      { id: written[0]?.id, group: 'customer-17', sequence: Number(written[0]?.sequence) },
      { id: written[1]?.id, key: 'unpaid/17' },
      { id: written[2]?.id },
    ])
    expect(itemSize(kit.fake.table('ledger').get(key.id, key.name) ?? {})).toBeLessThan(1024)
  })

  it('trigger an error log when they form a chain more than 100 events deep', async () => {
    const { kit, pay, written, loop, key } = setup()
    pay.mockImplementation(({ headers }, ctx) => ctx.commit([], { events: [{ ...NEXT, headers }] }))
    await loop(101)
    expect(kit.lines).toMatchObject([{ level: 'error', fields: { depth: 101 } }])
    expect(written.at(-1)).toMatchObject({ causationid: written.at(-2)?.id, correlationid: key.id })
  })

  it('are dead-lettered when they form a chain deeper than `maxDepth`', async () => {
    const { kit, written, loop } = setup()
    kit.deploy({ maxDepth: 3 })
    await loop(10)
    expect(await kit.list('dead')).toMatchObject([{ id: written[3]?.id, event: { cause: written[2]?.id } }])
    await kit.redriveAll()
    await kit.drain()
    expect(written).toHaveLength(5)
  })

  it.each([
    ['are not written again in a replay by default', {}, 1],
    ['are written again in a replay with `events: true`', { events: true }, 2],
  ])('%s', async (_, asked, total) => {
    const { kit, pay, written, deliver } = setup()
    await deliver()
    pay.mockRejectedValueOnce(new Error('once')).mockRejectedValueOnce(permanentError('no'))
    await deliver(START, asked)
    await kit.redriveAll()
    await kit.drain()
    expect(kit.counts.get('handled')).toEqual(2)
    expect(written.length).toEqual(total)
  })

  it('are written only once if the parent event is discarded and then replayed twice', async () => {
    const { kit, pay, written, deliver, key } = setup()
    pay.mockRejectedValueOnce(permanentError('no'))
    await deliver()
    await kit.discard(key)
    // A replay's round is its start time. Use times after the discard, because a discard also blocks replays that
    // started earlier.
    for (const round of [kit.clock.now() + 1, kit.clock.now() + 2]) {
      await deliver(round)
      expect(written).toHaveLength(1)
    }
  })
})
