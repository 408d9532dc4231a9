import { describe, expect, it, vi } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { discardRelated, forget, pause, replay, showEvent, showMap } from '../../../../src/ops/index.ts'
import { createSweeper } from '../../../../src/relay/index.ts'
import { HOUR } from '../../../support/durations.ts'
import { declared, openFanOut } from '../../../support/setups/fan-out.ts'
import { ANN, createRecorder, startLossySystem } from '../../../support/setups/lossy-system.ts'

const QUIET = { info: () => {}, warn: () => {}, error: () => {} }
const CHANGES = ['a new handler', 'a new type', 'a new consumer'] as const
const MAIL = { source: 'mail', key: 'a' }

type Options = {
  readonly declares?: Parameters<typeof declared>[2]
  readonly isScheduled?: boolean
  /** If true, the stored routes are outdated, because the sweeper has not run since the deployment. */
  readonly hasOldRoutes?: boolean
  readonly decodeFirst?: boolean
  /** The consumer `shop` takes the mails too. */
  readonly isShared?: boolean
}

/**
 * Deploys the handler `mail/send` for `mail.due` without letting it receive a message. Another consumer then writes
 * three `mail.due` events.
 */
async function openCampaign(
  change: (typeof CHANGES)[number],
  { declares, isScheduled, hasOldRoutes, isShared, decodeFirst = false }: Options = {},
) {
  const { runs, handler } = createRecorder()
  const before = handler(change === 'a new type' ? 'send' : 'welcome', 'user.added')
  const when = isScheduled && { deliverAt: new Date(Date.now() + HOUR) }
  const events = ['a', 'b', 'c'].map((key) => ({ source: 'mail', type: 'mail.due', key, data: {}, ...when }))
  const plan = on('order.placed', 'plan', (_, ctx) => ctx.commit([], { events }))
  const ofShop = isShared ? [plan, handler('audit', 'mail.due')] : [plan]
  const world = await startLossySystem({ mail: { handlers: [before] }, shop: { handlers: ofShop } })
  const { dynamo: client, outboxTable: tableName } = world.system
  const sweep = () =>
    createSweeper({ client, tableName, clock: world.clock, routes: world.routes(), logger: QUIET })(
      {},
      { getRemainingTimeInMillis: () => 60_000 },
    )
  if (change !== 'a new consumer') await world.deliver({ type: 'user.added', key: 'ann' })
  const handlers = [before, handler('send', 'mail.due')]
  if (hasOldRoutes) await sweep()
  world.release({ handlers })
  if (!hasOldRoutes) await sweep()
  // Lambda does not poll the queue of `mail` yet.
  const receive = vi.spyOn(world.queue, 'receive').mockReturnValue([])
  const id = await world.deliver({ key: 'spring' })
  receive.mockRestore()
  runs.length = 0
  return {
    ...world,
    id,
    system: declared(
      world.system,
      [
        { name: 'mail', handlers, decodeFirst },
        { name: 'shop', handlers: ofShop },
      ],
      declares,
    ),
    /** Delivers the mails, and returns the runs of their handler. */
    finish: async (): Promise<readonly string[]> => {
      for (const ms of [2 * HOUR, HOUR]) {
        world.skip(ms)
        await sweep()
        await world.run()
      }
      return runs.toSorted()
    },
  }
}

describe.each(CHANGES)('right after a deployment adds %s,', (change) => {
  it.each([
    ['scheduled events', { isScheduled: true }],
    ['scheduled events even before the sweeper has saved the new routes', { isScheduled: true, hasOldRoutes: true }],
    ['queued events', {}],
  ])("`discard --related` stops a fan-out's %s", async (_, options) => {
    for (const declares of ['types', 'hash', 'names'] as const) {
      const { system, id, finish } = await openCampaign(change, { ...options, declares })
      const result = await discardRelated(system, { id }, ANN)
      expect(result, declares).toMatchObject({ stopped: true, counts: { 'mail/send': { 'not started': 3 } } })
      if (declares === 'types') {
        expect(result.rows).toEqual(3)
        expect(result.withoutHandler).toEqual(undefined)
        expect(result.unchecked).toEqual(undefined)
      }
      expect(await discardRelated(system, { id }, ANN), declares).toMatchObject({ stopped: true, rows: 0 })
      expect(await finish(), declares).toEqual([])
    }
  })

  it.each([
    ['the event types', 'types'],
    ['a hash of the event types', 'hash'],
  ] as const)(
    "`discard --related` uses %s in SSM to stop the new handler's events if the stored routes are outdated",
    async (_, declares) => {
      const { system, id, finish } = await openCampaign(change, {
        declares,
        isScheduled: true,
        hasOldRoutes: true,
        isShared: true,
      })
      expect(await discardRelated(system, { id }, ANN)).toMatchObject({ stopped: true })
      expect(await finish()).toEqual([])
    },
  )

  it('`discard --related` can select the new handler by name', async () => {
    const { system, id, finish } = await openCampaign(change, { declares: 'names', isScheduled: true })
    expect(await discardRelated(system, { id }, { ...ANN, handler: 'mail/send' })).toMatchObject({
      stopped: true,
      rows: 3,
    })
    expect(await finish()).toEqual([])
  })

  it.each([
    ['scheduled', true],
    ['queued', false],
  ])(
    '`discard --related` reports the %s events that it cannot stop because SSM lists no handlers',
    async (_, isScheduled) => {
      const { system, id, finish } = await openCampaign(change, { declares: 'nothing', isScheduled })
      const stopped = change !== 'a new consumer'
      expect(await discardRelated(system, { id }, ANN)).toMatchObject({ stopped, rows: 0, withoutHandler: 3 })
      expect(await finish()).toEqual(['send a', 'send b', 'send c'])
    },
  )

  it('`discard --related` reports the fan-out as not stopped if a custom decoder may change event types', async () => {
    const { system, id } = await openCampaign(change, { decodeFirst: true })
    expect(await discardRelated(system, { id }, ANN)).toMatchObject({ stopped: false, rows: 3 })
  })

  it('`show`, `map`, `forget` and `pause` recognize the new handler before its first event', async () => {
    const { system, id, finish } = await openCampaign(change)
    const { totals } = (await showEvent(system, { id }, { totals: true })) ?? {}
    expect(totals).toMatchObject({ unfinished: 3, handlers: { 'mail/send': { 'not started': 3 } } })
    const { types } = await showMap(system, { types: ['mail.due'] })
    expect(types).toMatchObject([{ handled: 'yes', receivers: [{ handlers: ['mail/send'] }] }])
    expect(await pause(system, { name: 'mail/send', by: 'ann' })).toMatchObject({ confirmed: true })
    expect((await showEvent(system, MAIL))?.owedBy).toMatchObject([{ name: 'mail/send', reason: 'paused' }])
    const { events, remains } = await forget(system, MAIL, ANN)
    expect(events).toMatchObject([{ queuedFor: ['mail/send'] }])
    expect(remains).toContainEqual(expect.objectContaining({ where: 'queue' }))
    expect(await finish()).toEqual([])
  })

  it('`replay` sends the new handler the events that it subscribes to', async () => {
    const { system, clock, queue, skip, finish } = await openCampaign(change)
    queue.purge()
    skip(HOUR)
    await replay(
      { ...system, clock },
      {
        source: 'mail',
        handlers: ['mail/send'],
        missing: change !== 'a new consumer',
        force: true,
        by: 'ann',
        onEstimate: () => true,
      },
    )
    expect(await finish()).toEqual(['send a', 'send b', 'send c'])
  })
})

describe("when a consumer's SSM parameter does not list its event types, `discard --related`", () => {
  it.each([
    ['the handler names and a hash of the types', 'hash'],
    ['only the handler names', 'names'],
  ] as const)('stops a newly subscribed handler if the parameter has %s', async (_, declares) => {
    const world = openFanOut()
    const withLog = (...types: string[]) => [
      ...world.handlers,
      on(types, 'log', ({ key }) => void world.audited.push(`${key}`)),
    ]
    world.shop.deploy({ handlers: withLog('user.added') })
    const id = await world.start()
    const handlers = withLog('user.added', 'mail.due')
    world.shop.deploy({ handlers })
    const system = declared(world.shop.system, [{ name: 'c', handlers }], declares)
    expect(await discardRelated(system, { id }, ANN)).toMatchObject({ stopped: true })
    await world.shop.run()
    expect(world.started).toEqual([])
    expect(world.audited).toEqual([])
  })

  it('writes no ledger rows for handlers of unrelated event types', async () => {
    const world = openFanOut()
    const handlers = [...world.handlers, ...Array.from({ length: 100 }, (_, n) => on(`t${n}`, `h${n}`, () => {}))]
    world.shop.deploy({ handlers })
    const id = await world.start()
    const system = declared(world.shop.system, [{ name: 'c', handlers }], 'hash')
    expect(await discardRelated(system, { id }, ANN)).toMatchObject({ stopped: true, rows: 20 })
  })
})
