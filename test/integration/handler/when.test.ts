import { describe, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import { describeEvent } from '../../../src/cli/render-event.ts'
import { render } from '../../../src/cli/report.ts'
import { describeState } from '../../../src/console/views/describe-state.ts'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { defineEvent, type Event } from '../../../src/index.ts'
import * as ops from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { openFanOut } from '../../support/setups/fan-out.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

function open(when: (event: Event) => unknown, more = {}): WiredShop {
  const shop = openWiredShop({ handler: { when: when as () => boolean, ...more } })
  shop.fix()
  return shop
}

async function replay(shop: WiredShop, more = {}): Promise<ops.ReplaySummary> {
  shop.skip(1000)
  const options = { source: 'shop', handlers: ['c/pay'], ...ANN, again: true, onEstimate: () => true, ...more }
  const summary = await ops.replay(shop.system, options)
  await shop.run(MINUTE)
  return summary
}

const show = async (shop: WiredShop, id = '') => (await ops.showEvent(shop.system, { id })) ?? expect.fail('not found')
const stateOf = async (shop: WiredShop, id = '') => (await show(shop, id)).handlers[0]

describe("an event skipped by a handler's `when` filter", () => {
  it('is reported as handled by `verify`, `show` and the console', async () => {
    const shop = open(({ key }) => key === '2')
    const [id = '', other] = await shop.order([1, 2])
    shop.skip(2 * DAY)
    expect(await ops.verify(shop.system, { onEstimate: () => true })).toMatchObject({ checked: 2, events: [] })
    const view = await show(shop, id)
    expect(view.handlers).toMatchObject([{ status: 'done', declined: true, runs: 0 }])
    expect(await stateOf(shop, other)).not.toHaveProperty('declined')
    expect(render(describeEvent(view), { width: 200, systemFlags: '' })).toMatch(/handled since.*\n.*`when` was false/)
    expect(view.handlers.map((row) => describeState(row))).toMatchObject([
      { stateName: 'handled', text: 'handled without a run, because `when` was false' },
    ])
  })

  it('is checked against the filter again on each replay', async () => {
    let answer = false
    const shop = open(() => answer)
    shop.handle = ({ ctx }) => ctx.commit([], { events: [{ source: 'mail', type: 'follow', data: null }] })
    const follows = (): number => shop.outboxRows.items().filter(({ type }) => type?.S === 'follow').length
    const [id] = await shop.order([1])
    const seen: unknown[] = []
    for (answer of [false, true, false, true]) {
      const { repeated = 0 } = await replay(shop)
      seen.push([shop.runs.length, follows(), repeated, (await stateOf(shop, id))?.declined])
    }
    expect(seen).toEqual([
      [0, 0, 0, true],
      [1, 1, 0, undefined],
      [1, 1, 1, true],
      [2, 1, 1, undefined],
    ])
  })

  it('is not resent by `replay --missing`', async () => {
    const shop = open(() => false)
    await shop.order([1, 2])
    shop.deploy({ handler: {} })
    const summary = await replay(shop, { missing: true })
    expect(summary.replayed).toEqual(0)
    expect(summary.mayBeLost).toEqual(undefined)
    expect(shop.runs).toEqual([])
    expect(summary.warnings).toEqual([expect.stringContaining('`when` was false: 2 events')])
  })

  it('during a redrive is no longer a dead letter', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.deploy({ handler: { when: () => false } })
    await ops.redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    expect(await shop.listed()).toEqual([])
    expect(shop.runs).toEqual(['pay 1'])
  })

  it('causes no out-of-order warning when an earlier event in its group is redriven', async () => {
    const shop = open(({ key }) => key !== '2', { onDeadLetter: 'continue' })
    shop.failOnly('pay 1')
    const seen: unknown[] = []
    for (const keys of [[1, 2], [3]]) {
      await shop.order(keys, 'g')
      const onOutcome = ({ overtaken }: { overtaken?: unknown }) => seen.push(overtaken)
      await ops.redrive(shop.system, { select: { all: true }, ...ANN, dryRun: true, onOutcome })
    }
    expect(seen).toEqual([undefined, 'yes'])
  })

  it('stays discarded if an operator discards it while the filter is running', async () => {
    const world = openFanOut({ pages: 1, perPage: 1 })
    const id = await world.start()
    const when = async (): Promise<boolean> => !(await world.stop(id))
    world.shop.deploy({ handlers: [{ ...on('mail.due', 'send', () => {}), when }] })
    await world.shop.run(HOUR)
    expect(world.shop.rows.items().filter(({ sk }) => sk?.S === 'c/send')).toMatchObject([
      expect.not.objectContaining({ declinedBy: expect.anything() }),
    ])
    expect((await world.totals(id))?.handlers).toEqual({ 'c/send': { discarded: 1 } })
  })

  it("is counted as handled in a fan-out's totals", async () => {
    const send = { when: ({ key }: Event) => key !== 'a/0', rateLimit: { runs: 1, perSeconds: 600 } }
    const world = openFanOut({ pages: 1, send })
    const id = await world.start()
    await world.shop.run()
    expect(await world.stop(id)).toMatchObject({ stopped: true, rows: 3 })
    await world.shop.run(HOUR)
    expect(world.started.length).toEqual(1)
    expect(await world.totals(id)).toMatchObject({
      unfinished: 0,
      handlers: { 'c/send': { handled: 2, discarded: 3 } },
    })
  })

  it('first waits behind a dead letter that blocks its group', async () => {
    const asked: unknown[] = []
    const shop = open(({ key }) => asked.push(key) && key === '1', { onDeadLetter: 'hold' })
    shop.failOnly('pay 1')
    await shop.order([1, 2], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
    expect(asked).toEqual(['1'])
    shop.fix()
    await ops.redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    expect(await shop.listed()).toEqual([])
    expect(shop.done).toEqual(['pay 1'])
  })
})

describe("a handler's `when` filter", () => {
  it.each<[string, () => unknown, string]>([
    ['nothing', () => {}, 'has returned undefined'],
    ['a string', () => 'secret', 'a value of type string'],
    ['0', () => 0, 'a value of type number'],
    ['a promise', async () => false, 'cannot be async'],
    ['a promise that rejects', () => Promise.reject(new Error('secret')), 'cannot be async'],
  ])('fails the attempt if it returns %s', async (_, when, reason) => {
    const shop = open(when, { maxAttempts: 2 })
    const [id] = await shop.order([1])
    await shop.run(HOUR)
    const row = await stateOf(shop, id)
    expect(row).toMatchObject({ status: 'dead', attempts: 2 })
    expect(shop.runs).toMatchObject([])
    expect(row?.failure).toContain(reason)
    expect(row?.failure).not.toContain('secret')
  })

  it.each([
    ['after the last attempt if it throws an ordinary error', new Error('no'), 3],
    ['at once if it throws `permanentError()`', permanentError('no'), 1],
  ])('dead-letters the event %s', async (_, error, attempts) => {
    const shop = open(
      () => {
        throw error
      },
      { maxAttempts: 3 },
    )
    const [id] = await shop.order([1])
    await shop.run(HOUR)
    expect(await stateOf(shop, id)).toMatchObject({ status: 'dead', attempts })
  })

  it('must return a boolean even if the handler was not created by `on`', async () => {
    const shop = openWiredShop({ handlers: [{ ...on('order.placed', 'pay', () => {}), when: (() => {}) as never }] })
    const [id] = await shop.order([1])
    expect((await stateOf(shop, id))?.failure).toContain('has returned undefined')
  })

  it('cannot mutate the event that the handler receives', async () => {
    const shop = open(({ data }) => (data as number[]).splice(0).length > 0)
    const seen: unknown[] = []
    shop.handle = ({ event }) => seen.push(event.data)
    await shop.write({ key: '1', data: [1, 2] })
    await shop.run(MINUTE)
    expect(seen).toEqual([[1, 2]])
  })

  it("receives the schema's output, and is not called for invalid data", async () => {
    const Raised = defineEvent({ type: 'raised', schema: z.object({ level: z.string().toLowerCase() }) })
    const { when } = on(Raised, 'page', () => {}, {
      when: ({ data }) => {
        expectTypeOf(data).toEqualTypeOf<{ level: string }>()
        return data.level === 'critical'
      },
    })
    expect(await when?.({ type: 'raised', data: { level: 'CRITICAL' } } as never)).toBe(true)
    await expect(when?.({ type: 'raised', data: {} } as never)).rejects.toMatchObject({ code: 'PERMANENT' })
  })

  it('must be a function that returns a boolean', () => {
    // @ts-expect-error: a promise
    on('t', 'a', () => {}, { when: async () => true })
    // @ts-expect-error: no `return`
    on('t', 'a', () => {}, { when: () => {} })
    // @ts-expect-error: no function
    expect(() => on('t', 'a', () => {}, { when: false })).toThrow('when must be a function')
  })
})
