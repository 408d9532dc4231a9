import { describe, expect, it } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { findEvents } from '../../../src/console/views/event-lists.ts'
import type { Handler, HandlerOptions } from '../../../src/consumer/index.ts'
import {
  discard,
  discardRelated,
  type RedriveOutcome,
  readStatus,
  redrive,
  showEvent,
  showMap,
} from '../../../src/ops/index.ts'
import { readMap } from '../../../src/ops/map/read-map.ts'
import { checkRoutes } from '../../../src/ops/status/wiring-notes.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { HOUR } from '../../support/durations.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { ANN, createRecorder, LATER, startLossySystem } from '../../support/setups/lossy-system.ts'
import { silent } from '../../support/setups/pipeline.ts'

/** The event types of each handler of one version. */
type Version = Readonly<Record<string, readonly string[]>>

/** The consumer `shop`, whose deployments declare their handlers and types, as the constructs do. */
async function open(first: Version, options: HandlerOptions = {}) {
  const recorder = createRecorder()
  const handlersOf = (version: Version): Handler[] =>
    Object.entries(version).flatMap(([name, types]) => types.map((type) => recorder.handler(name, type, options)))
  const world = await startLossySystem({ shop: { handlers: handlersOf(first) } })
  const { system, clock } = world
  const sweep = async () => {
    const table = { client: system.dynamo, tableName: system.outboxTable, region: await system.dynamo.config.region() }
    await createSweeper({ ...table, clock, logger: silent, routes: world.routes() })()
  }
  const deploy = async (version: Version, routed = version): Promise<void> => {
    world.deploy({ handlers: handlersOf(version) })
    world.deployRoutes({ handlers: handlersOf(routed) })
    const takes = Object.fromEntries(Object.entries(version).map(([name, types]) => [`shop/${name}`, types]))
    system.consumers = system.consumers.map((one) => ({ ...one, handlers: Object.keys(takes), takes }))
    world.skip(60_000)
    await sweep()
  }
  await deploy(first)
  return { ...world, ...recorder, deploy, sweep, checked: () => checkSystem('test', system) }
}

const namesOf = (handlers: readonly { readonly name: string }[] = []): string[] => handlers.map(({ name }) => name)
const unroutedIn = (notes: readonly string[] = []): string[] =>
  notes.flatMap((note) => /^shop handles (\S+), but no route/.exec(note)?.[1] ?? [])

type Deployment = { kind: string; ran: Version[]; next: Version; routed?: Version; getB: string[]; unrouted?: string[] }
const PAY = { pay: ['b'] }
const BOTH = { ...PAY, mail: ['b'] }

it.for<Deployment>([
  { kind: 'changes nothing', ran: [PAY], next: PAY, getB: ['pay'] },
  { kind: 'adds the consumer', ran: [], next: PAY, getB: ['pay'] },
  {
    kind: 'adds it with a wrong route',
    ran: [],
    next: { pay: ['a', 'b'] },
    routed: PAY,
    getB: ['pay'],
    unrouted: ['a'],
  },
  { kind: 'adds a handler', ran: [PAY], next: BOTH, getB: ['mail', 'pay'] },
  { kind: 'adds a handler for a new type', ran: [{ pay: ['a'] }], next: { pay: ['a'], mail: ['b'] }, getB: ['mail'] },
  { kind: 'adds a type', ran: [{ pay: ['a'] }], next: { pay: ['a', 'b'] }, getB: ['pay'] },
  {
    kind: 'adds a type without a route',
    ran: [PAY],
    next: { pay: ['a', 'b'] },
    routed: PAY,
    getB: ['pay'],
    unrouted: ['a'],
  },
  { kind: 'renames a handler', ran: [PAY], next: { charge: ['b'] }, getB: ['charge'] },
  { kind: 'removes a handler', ran: [BOTH], next: PAY, getB: ['pay'] },
  { kind: 'drops a type and its route', ran: [{ pay: ['a', 'b'] }], next: PAY, getB: ['pay'] },
  { kind: 'drops a type that another handler keeps', ran: [BOTH], next: { ...PAY, mail: ['a'] }, getB: ['pay'] },
  { kind: 'rolls back', ran: [PAY, BOTH], next: PAY, getB: ['pay'] },
])(
  'the commands and the console agree after a deployment that $kind',
  async ({ ran, next, routed, getB, unrouted = [] }) => {
    const world = await open(ran[0] ?? next)
    const { system } = world
    for (const version of ran) {
      await world.deploy(version)
      await world.deliver({ type: version['pay']?.[0] ?? '' })
    }
    await world.deploy(next, routed)
    const id = await world.lose({ type: 'b', key: 'lost' })

    for (const when of ['before its first run', 'after its first run']) {
      const verified = await world.check({ afterSeconds: 0 })
      const { types } = await showMap(system)
      const drawn = (await readMap(world.checked(), undefined)).consumers.flatMap(({ handlers }) => handlers)
      const doctor = await checkRoutes(world.checked())
      const handlers = {
        show: namesOf((await showEvent(system, { source: 'shop', key: 'lost' }))?.owedBy),
        verify: verified.events.flatMap((event) => event.handlers),
        map: types.find(({ type }) => type === 'b')?.receivers.flatMap((one) => one.handlers),
        "the console's map": namesOf(drawn.filter(({ takes }) => takes.includes('b'))),
        "the console's timeline": namesOf(
          (await readEventDetails(world.checked(), { id }, undefined))?.timeline[0]?.handlers,
        ),
      }
      const lackRoutes = {
        status: unroutedIn((await readStatus(system)).notes),
        doctor: unroutedIn(doctor.notes),
        verify: unroutedIn(verified.notes),
        map: types
          .filter(({ receivers }) => receivers.some(({ status }) => status === 'unrouted'))
          .map(({ type }) => type),
        "the console's map": drawn.flatMap((handler) => handler.unrouted ?? []),
      }
      for (const [who, names] of Object.entries(handlers))
        expect(names?.toSorted(), `${who}, ${when}`).toEqual(getB.map((name) => `shop/${name}`))
      for (const [who, lacking] of Object.entries(lackRoutes)) expect(lacking, `${who}, ${when}`).toEqual(unrouted)
      expect(doctor.unchecked).toEqual(undefined)
      expect(verified.unchecked).toEqual(undefined)
      expect(verified.notes?.length ?? 0).toEqual(unrouted.length)
      await world.deliver({ type: 'b' })
    }
  },
)

describe('before the new version has run', () => {
  const ALL = { ...ANN, select: { handler: 'shop/pay' }, dryRun: true }

  it.for<Version>([{ charge: ['b'] }, { pay: ['a'], charge: ['b'] }])(
    '`redrive` offers --as if its handler is gone: %j',
    async (next) => {
      const world = await open(PAY)
      world.refusing.add('pay 1')
      await world.deliver({ type: 'b', key: '1' })
      expect((await redrive(world.system, ALL)).warnings).toBeUndefined()
      await world.deploy(next)
      expect((await redrive(world.system, { ...ALL, as: 'shop/charge' })).warnings).toBeUndefined()
      for (const dryRun of [true, false]) {
        const outcomes: RedriveOutcome[] = []
        await redrive(world.system, { ...ALL, dryRun, onOutcome: (one) => outcomes.push(one) })
        expect(outcomes).toMatchObject([
          { handler: 'shop/pay', outcome: 'kept', note: expect.stringContaining('its new name with --as') },
        ])
      }
    },
  )

  it('`redrive` warns that an event of an added type runs first', async () => {
    const world = await open(PAY, CONTINUE)
    world.refusing.add('pay 1')
    await world.deliver({ type: 'b', key: '1', group: 'g' })
    await world.deploy({ pay: ['a', 'b'] })
    await world.write({ type: 'a', group: 'g' })
    await world.relayPending()
    const outcomes: RedriveOutcome[] = []
    await redrive(world.system, { ...ALL, onOutcome: (one) => outcomes.push(one) })
    expect(outcomes).toMatchObject([{ overtaken: 'yes' }])
  })

  it('a retrying handler that has dropped the type counts as removed', async () => {
    const world = await open(BOTH)
    world.retrying.add('mail 1')
    await world.deliver({ type: 'b', key: '1' })
    await world.deploy({ ...PAY, mail: ['a'] })
    world.skip(2 * LATER)
    expect(await world.check({ repair: ANN })).toMatchObject({
      repaired: 0,
      unrepaired: { removed: 1 },
      notes: [expect.stringContaining('shop/mail no longer takes b')],
    })
  })

  it('`verify` does not advise accepting an event that a new `decodeFirst` may convert', async () => {
    const world = await open(PAY)
    await world.deliver({ type: 'b' })
    await world.lose({ type: 'b' })
    await world.deploy({ pay: ['decoded'] }, PAY)
    world.system.consumers = world.system.consumers.map((one) => ({ ...one, decodeFirst: true }))
    expect(await world.check({ afterSeconds: 0, repair: ANN })).toMatchObject({
      repaired: 1,
      notes: [expect.stringContaining('its handlers for the type b are not known')],
    })
  })

  it.for([true, false])('an added handler does not owe a discarded event (the old one has run: %s)', async (hasRun) => {
    const world = await open(PAY)
    if (hasRun) await world.deliver({ type: 'b' })
    await world.lose({ type: 'b', key: 'stopped' })
    const event = { source: 'shop', key: 'stopped' }
    await discardRelated(world.system, event, ANN)
    await world.deploy(BOTH)
    expect(await world.check({ afterSeconds: 0, repair: ANN })).toMatchObject({ unaccounted: 0, repaired: 0 })
    expect((await showEvent(world.system, event))?.owedBy).toEqual([])
  })
})

describe("the console's search and timeline give an event one state", () => {
  const statesOf = async (system: ReturnType<typeof checkSystem>, id: string, text: string) => [
    (await findEvents(system, text, undefined)).events[0]?.stateName,
    (await readEventDetails(system, { id }, undefined))?.timeline[0]?.stateName,
  ]

  it.for(['ab', 'ba'])(
    'if it is parked in one handler, and dead in another (%s)',
    async ([holding = '', dying = '']) => {
      const { handler, refusing } = createRecorder()
      const handlers = [
        handler(holding, 'order.placed', { onDeadLetter: 'hold' }),
        handler(dying, 'order.placed', CONTINUE),
      ]
      const world = await startLossySystem({ shop: { handlers } })
      refusing.add(`${holding} 1`).add(`${dying} 2`)
      await world.deliver({ key: '1', group: 'g' })
      const id = await world.deliver({ key: '2', group: 'g' })
      expect(await statesOf(checkSystem('test', world.system), id, id)).toEqual(['dead', 'dead'])
    },
  )

  it('if it is handled, or its outbox row is discarded', async () => {
    const world = await open(PAY)
    const handled = await world.deliver({ type: 'b', key: 'done' })
    const id = await world.write({ type: 'unrouted', key: 'dropped' })
    world.skip(2 * HOUR)
    await world.sweep()
    expect(await discard(world.system, { ...ANN, select: { ids: [id] } })).toMatchObject({ done: 1 })
    expect(await statesOf(world.checked(), id, 'shop dropped')).toEqual(['discarded', 'discarded'])
    expect((await readEventDetails(world.checked(), { id }, undefined))?.timeline[0]).not.toHaveProperty('discarded')
    for (const text of [handled, 'shop done'])
      expect(await statesOf(world.checked(), handled, text)).toEqual(['handled', 'handled'])
  })
})
