import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { defineEvent, type NewEvent } from '../../../src/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { openWiredTimers } from '../../support/setups/wired-timers.ts'

const type = 'order.placed'
const schema = v.object({ order: v.object({ id: v.pipe(v.string(), v.nonEmpty()) }) })
const data = { order: { id: 'o-1' } }

it("a definition's source and group reach an event, a follow-up event and a timer, with one call for each", async () => {
  const group = vi.fn(({ order }: typeof data) => order.id)
  const Placed = defineEvent({ type, schema, source: 'ferry', group })
  const shop = openWiredTimers()
  const seen: string[] = []
  shop.handle = ({ event, ctx }) => {
    seen.push(`${event.key} ${event.source}/${event.group}`)
    if (event.key !== 'first') return
    const timer = Placed.create({ key: 'timer', data, timer: 't', deliverAt: shop.clock.now() + MINUTE })
    return ctx.commit([], { events: [Placed.create({ key: 'next', data }), timer] })
  }

  await shop.outbox.collect((tx) => tx.enqueue(Placed.create({ key: 'first', data })))
  await shop.run()
  await shop.fire()
  expect(seen).toEqual(['first ferry/o-1', 'next ferry/o-1', 'timer ferry/o-1'])
  expect(group).toHaveBeenCalledTimes(3)
})

it('an event is a duplicate of the same one with `source` and `group` passed', async () => {
  const { outbox } = openWiredTimers()
  const Placed = defineEvent({ type, schema, source: 'ferry', group: ({ order }) => order.id })
  await outbox.transact({ events: [{ type, source: 'ferry', group: 'o-1', key: 'k', data }] })
  expect(await outbox.transact({ events: [Placed.create({ key: 'k', data })] })).toMatchObject({ duplicate: true })
})

describe("if a definition's `group` fails", () => {
  const eventWith = (group: () => unknown): NewEvent =>
    defineEvent({ type, schema, source: 'ferry', group: group as () => string }).create({ data })
  const thrown = new Error('no order secret-7')
  const throwing = (): never => {
    throw thrown
  }

  async function refusalOf(event: NewEvent): Promise<unknown> {
    const shop = openWiredTimers()
    const events = [{ source: 'ferry', type, data }, event]
    const error = await shop.outbox.transact({ events }).catch((cause: unknown) => cause)
    expect(error).toMatchObject({ code: 'INVALID_EVENT' })
    await expect(shop.outbox.collect((tx) => tx.enqueue(...events))).rejects.toThrow(String(Object(error).message))
    expect(shop.outboxRows.items()).toEqual([])
    return error
  }

  it.each([
    [undefined, 'got undefined'],
    [null, 'got null'],
    [17, 'got number'],
    ['', 'got 0 bytes'],
    ['x'.repeat(513), 'got 513 bytes'],
    ['a\nb', 'must not contain line breaks'],
    [Promise.resolve('o-1'), 'got an object'],
  ])('with the result %#, nothing is written', async (result, text) => {
    const error = await refusalOf(eventWith(() => result))
    expect(String(error)).toMatch(new RegExp(`events\\[1].group comes from the event's definition, and .*${text}`))
  })

  it('by throwing, its error is the cause, and stays out of the message', async () => {
    const error = await refusalOf(eventWith(throwing))
    expect(error).toMatchObject({ cause: thrown, details: { path: 'events[1].group' } })
    expect(String(error)).not.toContain('secret')
  })

  it.each([
    [{}, 'events[1].data.order'],
    [{ order: { id: '' } }, 'events[1].data.order.id'],
  ])("on the invalid data %o, the error has the schema's issues", async (wrong, path) => {
    const Placed = defineEvent({ type, schema, source: 'ferry', group: ({ order }) => order.id })
    const error = await refusalOf(Placed.create({ data: wrong as never }))
    expect(error).toMatchObject({ details: { path }, issues: [expect.anything()] })
  })

  it('a copy of the event is not written without a group either', async () => {
    await refusalOf(structuredClone(eventWith(throwing)))
  })

  it('a copy with another group is written', async () => {
    const shop = openWiredTimers()
    await shop.outbox.transact({ events: [{ ...eventWith(throwing), group: 'g' }] })
    expect(shop.outboxRows.items()).toMatchObject([{ pk: { S: 'G#ferry/g' } }])
  })

  it('in a handler, the attempt fails and nothing is committed', async () => {
    const shop = openWiredTimers()
    shop.handle = ({ ctx }) =>
      expect(ctx.commit([], { events: [eventWith(throwing)] })).rejects.toThrow('group function')
    await shop.order(['a'])
    expect([await shop.listed(), shop.outboxRows.items().length]).toEqual([['a dead'], 1])
  })
})
