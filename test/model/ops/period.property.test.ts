import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { redrive, replay, verify } from '../../../src/ops/index.ts'
import { searchEvents } from '../../../src/ops/replay/search-events.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { GRACE_MS } from '../../../src/table/row.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { openDeployments, RECEIVERS } from '../../support/setups/deployments.ts'
import { enlarge, shortenPages } from '../../support/setups/large-table.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { seeds } from '../runs.ts'

/* Compares each command with a period against the same command without one. The oracle reads the rows' times itself. */

const onEstimate = (): boolean => true
const HANDLERS = ['pay', 'mail']
const REPLAY = { ...ANN, source: 'shop', handlers: HANDLERS.map((name) => `c/${name}`), onEstimate }

type Row = ReturnType<WiredShop['outboxRows']['items']>[number]
type Written = { readonly id: string; readonly key: string; readonly group: string | undefined }

/** Plays a random history, which is the same for each call with this seed. */
async function play(seed: number) {
  const random = seededRandom(seed)
  const any = <Value>(...values: readonly Value[]): Value => values[Math.floor(random() * values.length)] as Value
  const handler = { maxAttempts: 50, replayable: false }
  const shop = openWiredShop({ seed, names: HANDLERS, handler })
  shop.fix()
  await shop.order(['first'])

  const events: Written[] = []
  const moments: number[] = []
  const rowOf = (id: string): Row =>
    shop.outboxRows.items().find((row) => row['id']?.S === id && row['body']) ?? expect.fail(id)
  const change = (id: string, changes: Record<string, unknown>): void => {
    const attributes = Object.entries({ ...rowOf(id), ...changes }).filter(([, value]) => value !== undefined)
    shop.outboxRows.put(Object.fromEntries(attributes) as Row)
  }
  const write = async (group: string | undefined, more = {}): Promise<string> => {
    const key = `e${events.length}`
    const id = await shop.write({ key, group, ...more })
    events.push({ id, key, group })
    return id
  }
  const anyGroup = (): string | undefined => any('a', 'b', 'c', 'd', undefined)
  const relayAndLose = async (): Promise<void> => {
    await shop.relayPending()
    shop.queue.purge()
  }
  const later: (() => unknown)[] = []

  const steps = {
    handled: async () => {
      await write(anyGroup())
      await shop.run()
    },
    lost: async () => {
      await write(anyGroup())
      await relayAndLose()
    },
    lostRetry: async () => {
      await write(anyGroup())
      shop.failOnly(`mail ${events.at(-1)?.key}`)
      await shop.run()
      shop.queue.purge()
      shop.fix()
    },
    // The relay sends it in a later step.
    outage: () => write(anyGroup()),
    clockAhead: async () => {
      change(await write(anyGroup()), { created: { N: String(shop.clock.now() + 9 * MINUTE) } })
      await relayAndLose()
    },
    timer: async () => {
      const id = await write(undefined, { deliverAt: new Date(shop.clock.now() + 9 * HOUR) })
      later.push(() => change(id, { shard: { S: 'p#00' }, due: { N: String(shop.clock.now() + GRACE_MS) } }))
    },
    deadRow: async () => {
      const id = await write(undefined)
      change(id, { shard: { S: 'd#0' }, failure: { S: 'refused' } })
      later.push(() => redrive(shop.direct, { ...ANN, select: { ids: [id] } }))
    },
    fire: async () => {
      await later.shift()?.()
      await any(relayAndLose, shop.run)()
    },
    oldFormat: async () => {
      const id = await write(anyGroup())
      await shop.run()
      change(id, { [any('sent', 'created')]: undefined })
    },
    ofWorker: async () => {
      const id = await shop.write({ source: 'jobs', key: `job${moments.length}` })
      const sent = { S: Math.floor(shop.clock.now() / 1000).toString(36) }
      change(id, any({ shard: { S: 'w#jobs#0' } }, { shard: undefined, sent, worker: { S: 'v1' } }))
    },
  }
  for (let step = 0; step < 24; step += 1) {
    shop.skip(any(300, 4 * MINUTE, 7 * MINUTE))
    moments.push(shop.clock.now())
    await any(steps.lost, steps.lost, steps.fire, ...Object.values(steps))()
  }
  await relayAndLose()
  shop.skip(HOUR)

  if (seed % 2 === 0) enlarge(shop.operator, shop.system.outboxTable)
  if (seed % 3 === 0) shortenPages(shop.operator, 3)
  const from = any(...moments.slice(4, -4)) + any(0, 1)
  const sentAt = (id: string): number => 1000 * Number.parseInt(rowOf(id)['sent']?.S ?? '0', 36)
  const createdAt = (id: string): number => Number(rowOf(id)['created']?.N ?? Number(rowOf(id)['due']?.N) - GRACE_MS)
  const isSentIn = ({ id }: { readonly id?: string }): boolean => sentAt(id ?? '') > from - 1000
  const isCreatedIn = ({ id }: { readonly id?: string }): boolean => createdAt(id ?? '') >= from
  return { shop, events, from, isSentIn, isCreatedIn }
}

const sorted = <Item extends { readonly id?: string }>(items: readonly Item[] = []): Item[] =>
  items.toSorted((one, other) => String(one.id).localeCompare(String(other.id)))

describe.each(seeds(12))('a period (seed %i)', (seed) => {
  it('selects the same events as no period, as far as they lie in it', async () => {
    const { shop, events, from, isSentIn, isCreatedIn } = await play(seed)
    const system = checkSystem('test', shop.system)

    const check = (period = {}) => verify(system, { onEstimate, afterSeconds: 0, ...period })
    const [whole, part] = [await check(), await check({ from })]
    expect(sorted(part.events)).toEqual(sorted(whole.events.filter(isSentIn)))
    expect(part).toMatchObject({ from, checked: events.filter(isSentIn).length, unaccounted: part.events.length })

    const search = async (period = {}) => (await searchEvents(system, { data: true, limit: 99, ...period })).events
    expect(await search({ from })).toEqual((await search()).filter(isCreatedIn))

    const plan = async (period = {}) =>
      (await replay(system, { ...REPLAY, force: true, dryRun: true, ...period })).events
    expect(sorted(await plan({ from }))).toEqual(sorted((await plan())?.filter(isCreatedIn)))
  })

  it.each(['verify --repair', 'replay --missing'])('%s keeps the order, and sends all that it may', async (command) => {
    const repair = async (hasPeriod: boolean) => {
      const world = await play(seed)
      const { system, done, run } = world.shop
      const period = hasPeriod ? { from: world.from } : {}
      const before = done.splice(0)
      if (command === 'verify --repair') await verify(system, { onEstimate, afterSeconds: 0, repair: ANN, ...period })
      else await replay(system, { ...REPLAY, missing: true, ...period })
      await run()
      return { ...world, before, repaired: done }
    }
    const { events, before, repaired, isSentIn, isCreatedIn } = await repair(true)
    const whole = await repair(false)
    const isInPeriod = command === 'verify --repair' ? isSentIn : isCreatedIn

    for (const lane of Map.groupBy(events, ({ group, id }) => group ?? id).values()) {
      const runsOf = (some: readonly Written[]) => some.flatMap(({ key }) => HANDLERS.map((name) => `${name} ${key}`))
      const among = (runs: readonly string[], some = lane) => runs.filter((one) => runsOf(some).includes(one))
      const outside = lane.filter((event) => !isInPeriod(event))
      expect(among(repaired, outside)).toEqual([])

      const isAllInPeriod = runsOf(outside).every((one) => before.includes(one))
      if (isAllInPeriod) expect(among(repaired)).toEqual(among(whole.repaired))

      // No handler may pass an event that it could still have run in order.
      for (const name of HANDLERS) {
        const runs = lane.map(({ key }) => `${name} ${key}`)
        const owed = runs.slice(runs.findLastIndex((one) => before.includes(one)) + 1)
        const sent = repaired.filter((one) => runs.includes(one))
        expect(sent).toEqual(owed.slice(0, sent.length))
      }
    }
  })
})

describe.each(RECEIVERS)('a period in the rollback of a %s', (kind) => {
  it.each(seeds(3))('reports and repairs only its own events, in order (seed %i)', async (seed) => {
    const random = seededRandom(seed)
    const app = openDeployments(kind)
    await app.deploy('pay')
    await app.order('a', HOUR)
    await app.deploy('pay', 'stock')
    await app.order('a', HOUR)
    await app.deploy('pay')

    const missed: { readonly key: number; readonly group: string; readonly at: number }[] = []
    for (let key = 3; key < 10; key += 1) {
      const group = ['a', 'b', 'c', 'd'][Math.floor(4 * random())] ?? ''
      missed.push({ key, group, at: app.clock.now() })
      await app.order(group, HOUR)
    }
    await app.deploy('pay', 'stock')
    await app.order('z', HOUR)

    const from = missed[2 + (seed % 3)]?.at ?? 0
    const inPeriod = missed.filter(({ at }) => at >= from)
    const free = inPeriod.filter(({ group }) => !missed.some((one) => one.group === group && one.at < from))
    const options = { onEstimate, afterSeconds: 0, repair: ANN, force: true }
    const result = await app.act((system) => verify(system, { ...options, from }))
    expect(result).toMatchObject({ unaccounted: inPeriod.length, repaired: free.length })
    expect(result.unrepaired?.earlier ?? 0).toBe(inPeriod.length - free.length)

    await app.act((system) => verify(system, options))
    for (const group of Map.groupBy(missed, (one) => one.group).values()) {
      const keys = group.map(({ key }) => key)
      expect(app.doneBy('stock').filter((key) => keys.includes(key))).toEqual(keys)
    }
  })
})
