import { describe, expect, it } from 'vitest'
import * as ops from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { OPTION_FORMS } from '../../support/option-forms.ts'
import { openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

type Form = (typeof OPTION_FORMS)[number][1]
type Call = (given: Awaited<ReturnType<typeof arrange>>) => unknown

/** Event `a` is handled, and `b` and `c` are dead letters in two groups. `f` gives an object the form under test. */
async function arrange(f: Form) {
  const shop = openWiredShop({ seed: 1, handler: { onDeadLetter: 'continue' } })
  shop.failOnly('pay b', 'pay c')
  const [a, b] = await shop.order(['a', 'b'], 'g')
  await shop.order(['c'], 'h')
  await shop.run(HOUR)

  const heard: unknown[] = []
  const hear = (said: unknown): boolean => heard.push(said) > 0
  const readOldestMessage = async (url: string) => Number(hear(url))
  const consumers = shop.direct.consumers.map((consumer) => f({ ...consumer, handlers: ['c/pay'] }))
  const system = f({ ...shop.direct, consumers, readOldestMessage })
  const watch = { signal: new AbortController().signal, onProgress: hear }
  return { f, shop, system, a, b, heard, hear, watch, scan: { ...watch, onEstimate: hear } }
}

const DRY = { ...WHY, dryRun: true }
const HANDLERS = ['c/pay']
const GROUP = { source: 'shop', group: 'g' }
/** A lookup without the space copies the reference. */
const PASTED = { source: 'shop', key: 'a ' }

/** Each export of the entry needs a call. One that changes data has a dry run and a real one. */
const CALLS: Record<keyof typeof ops, readonly Call[]> = {
  checkDeployment: [
    ({ f }) =>
      ops.checkDeployment(
        f({ names: f({ outboxTable: 'outbox' }), consumers: [], alarms: [], unchecked: ['alarms'] }) as never,
      ),
  ],
  discard: [
    ({ f, system, hear, watch }) =>
      ops.discard(system, f({ ...DRY, ...watch, select: f({ all: true }), onOutcome: hear })),
    ({ f, system }) => ops.discard(system, f({ ...WHY, select: f(GROUP) })),
    // A dropped filter would select more.
    ({ f, system }) => ops.discard(system, { ...WHY, select: Object.assign(f({ group: 'g' }), { source: 'shop' }) }),
  ],
  discardRelated: [
    ({ f, system, b, scan }) =>
      ops.discardRelated(system, f({ id: b }), Object.assign(f({ ...scan, dryRun: true }), WHY)),
    ({ f, system, b }) => ops.discardRelated(system, f({ id: b }), f({ ...WHY, handler: 'c/other' })),
    ({ f, system }) => ops.discardRelated(system, f({ source: 'shop', key: 'b' }), f(WHY)),
  ],
  forget: [
    ({ f, system, scan }) => ops.forget(system, f(GROUP), f({ ...DRY, ...scan, related: true, listEvents: true })),
    ({ f, system, b, scan }) =>
      ops.forget(system, f({ id: b }), f({ ...WHY, ...scan, undelivered: true, scanLedgers: true })),
  ],
  listDeadLetters: [
    ({ f, system, watch }) => ops.listDeadLetters(system, f({ ...watch, select: f(GROUP), data: true, limit: 1 })),
  ],
  listRetries: [({ f, system }) => ops.listRetries(system, f({ handler: 'c/pay', limit: 1 }))],
  listRows: [({ f, system, scan }) => ops.listRows(system, f({ ...scan, state: 'relayed', limit: 1 }))],
  pause: [
    ({ f, system }) => ops.pause(system, f({ ...DRY, name: 'c/pay' })),
    ({ f, system, shop }) => ops.pause(system, f({ ...WHY, name: 'c/pay', until: shop.clock.now() + HOUR })),
  ],
  readStatus: [({ system }) => ops.readStatus(system)],
  redrive: [
    ({ f, system, hear, watch }) =>
      ops.redrive(system, f({ ...DRY, ...watch, select: f({ all: true }), onOutcome: hear })),
    ({ f, system, b }) => ops.redrive(system, f({ ...WHY, select: f({ cause: b }), perSecond: 1 })),
  ],
  replay: [
    ({ f, system, hear, scan }) =>
      ops.replay(system, f({ ...DRY, ...scan, source: 'shop', handlers: HANDLERS, onSent: hear })),
    ({ f, system, hear }) => ops.replay(system, f({ ...WHY, ...GROUP, handlers: HANDLERS, onCounted: hear })),
    ({ f, system, hear }) =>
      ops.replay(system, f({ ...WHY, events: [f(PASTED)], handlers: HANDLERS, onCounted: hear })),
  ],
  resume: [true, false].map((dryRun) => async ({ f, system }) => {
    await ops.pause(system, { ...WHY, name: 'c/pay' })
    return ops.resume(system, f({ name: 'c/pay', dryRun }))
  }),
  showEvent: [
    ({ f, system, a, scan }) => ops.showEvent(system, f({ id: a }), f({ ...scan, data: true, totals: true })),
    ({ f, system }) => ops.showEvent(system, f(PASTED)),
  ],
  showGroup: [({ f, system }) => ops.showGroup(system, f(GROUP), f({ data: true, limit: 1 }))],
  showMap: [({ f, system }) => ops.showMap(system, f({ types: ['order.paid'], source: 'shop' }))],
  verify: [
    ({ f, system, scan }) => ops.verify(system, f({ ...scan, repair: f(WHY), dryRun: true })),
    ({ f, system, scan }) => ops.verify(system, f({ ...scan, repair: f(WHY) })),
    ({ f, system, scan }) => ops.verify(system, f({ ...scan, accept: f(WHY) })),
  ],
}

/** What a call returns, tells its callbacks, and leaves in the tables and queues. */
async function observe(call: Call, form: Form): Promise<unknown> {
  const given = await arrange(form)
  const result = await call(given)
  const { outboxRows, rows, queue, deadLetters } = given.shop
  const messages = [queue, deadLetters].map((one) => one.receive(10).map(({ body }) => body))
  return { result, heard: given.heard, outbox: outboxRows.items(), ledger: rows.items(), messages }
}

it('has calls for each export of the entry', () => {
  expect(Object.keys(CALLS).sort()).toEqual(Object.keys(ops).sort())
})

describe.each(OPTION_FORMS)('with options as %s', (_, form) => {
  const calls = Object.entries(CALLS).flatMap(([name, all]) => all.map((call, n) => [name, n + 1, call] as const))

  it.each(calls)('`%s` does the same as with plain objects (call %i)', async (_name, _n, call) => {
    expect(await observe(call, form)).toEqual(await observe(call, (options) => ({ ...options })))
  })
})

describe.each(OPTION_FORMS)('with a reference as %s that has more names than it needs', (_, form) => {
  it('`showEvent` finds the event by its key', async () => {
    const { system, a } = await arrange(form)
    expect(await ops.showEvent(system, form({ ...GROUP, key: 'a' }))).toMatchObject({ id: a })
  })

  it('`forget` does not take one event for its whole group', async () => {
    const { system, shop, a } = await arrange(form)
    const options = { ...WHY, undelivered: true }

    for (const name of [{ key: 'a' }, { id: a }])
      await expect(ops.forget(system, form({ ...GROUP, ...name }), options)).rejects.toMatchObject({
        code: 'INVALID_SETTING',
      })
    await ops.forget(system, form({ ...GROUP, key: 'a', sequence: undefined }), options)
    expect(shop.inTables('secret-a!')).toEqual([])
    expect(shop.inTables('secret-b!')).not.toEqual([])
  })

  it('`forget` erases a group that its own properties name', async () => {
    const { system, shop } = await arrange(form)
    await ops.forget(system, Object.assign(form({ key: 'other' }), GROUP), { ...WHY, undelivered: true })
    expect(['a', 'b'].flatMap((key) => shop.inTables(`secret-${key}!`))).toEqual([])
  })
})
