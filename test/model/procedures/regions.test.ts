import { describe, expect, it } from 'vitest'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { type Item, keyOf } from '../simulator/dynamo.ts'
import { kindsOf } from './harness/check.ts'
import { idOf } from './harness/incidents.ts'
import { openRegion } from './harness/region.ts'
import { type Audit, openShop, SEEDS, type Shop } from './harness/shop.ts'

const PAGE = 'guides/several-stacks.md'
const BRIEFLY = { orders: 2 }

/** Adds a second Region with the same consumers. The two outbox tables replicate each other, and the last writer wins. */
function addReplica(shop: Shop) {
  const { simulator } = shop
  const consumers = Object.fromEntries(Object.entries(shop.stack().consumers).map(([id, one]) => [`${id}-2`, one]))
  const second = shop.operate(openRegion(simulator, 'eu-central-1', { outboxTable: 'replica', consumers }))
  const stamps = new Map<string, number>()
  const backlog: { to: string; item: Item; stamp: number }[] = []
  let writes = 0
  let isLinked = true
  let isApplying = false
  const flush = (): void => {
    isApplying = true
    for (const { to, item, stamp } of isLinked ? backlog.splice(0) : [])
      if (stamp > (stamps.get(to + keyOf(item)) ?? 0)) shop.simulator.dynamo.table(to).put(item)
    isApplying = false
  }
  for (const [from, to] of Object.entries({ outbox: 'replica', replica: 'outbox' }))
    simulator.dynamo.table(from).onChange(({ after: item }) => {
      if (isApplying || item === undefined) return
      stamps.set(from + keyOf(item), ++writes)
      backlog.push({ to, item, stamp: writes })
      simulator.scheduler.in(1000, flush)
    })
  const link = (isUp: boolean): void => {
    isLinked = isUp
    flush()
  }
  /** The harness leaves out idle runs of a sweeper until a command is typed in its Region, so this audits both. */
  const finish = async (): Promise<Audit> => {
    await shop.finish()
    return shop.audit(second)
  }
  return { second, link, finish }
}

/** The first Region fails with one event in each state that the page describes. It sends again `hours` after it has recovered. */
async function failOverAndBack(seed: number, hours: number) {
  const shop = openShop(seed)
  const { second, link } = addReplica(shop)
  const over = await shop.read(`${PAGE}#regional-failover`)
  const back = await shop.read(`${PAGE}#fail-back`)
  await shop.start()
  await shop.pass(3 * MINUTE, 0)
  over.says("disable the relay's event source mappings and the sweeper's schedule")
  await shop.deploy({ hasRelay: false, hasSweeper: false }, BRIEFLY)
  over.says('Wait two minutes')
  await shop.pass(2 * MINUTE, 0)
  await shop.place('a', 'pending')
  await shop.pass(5000, 0)
  link(false)
  const pending = second
    .table('replica')
    .items()
    .filter(({ shard }) => shard?.S?.startsWith('p#'))
  const handled = shop.record.effects.map(({ name }) => name)
  const sentButPending = handled.filter((name) => pending.some(({ body }) => body?.S?.includes(`"${name}"`)))
  await shop.place('own', 'overwritten')
  await shop.place(undefined, 'unreplicated')

  over.says(`Add \`takeOverRegions: ['${shop.region}']\``)
  await second.deploy({ takeOverRegions: [shop.region] }, { orders: 0 })
  shop.traffic.region = second
  await shop.place('own')
  await shop.pass(20 * MINUTE)
  expect((await second.json('status')).concerns).toMatchObject([{ kind: 'sweeper' }])
  expect(shop.record.effects.map(({ text }) => text)).toContain('prepare-parcel pending')

  shop.fix()
  link(true)
  back.says('within 23 hours after replication has resumed')
  await shop.pass(hours * HOUR - 10 * MINUTE, 2)
  await second.deploy({ takeOverRegions: [] }, BRIEFLY)
  await shop.pass(3 * MINUTE, 1)
  await shop.deploy({ hasRelay: true, hasSweeper: true }, BRIEFLY)
  back.says("Stop your producers until the surviving Region's queues are empty")
  await shop.pass(MINUTE, 0)
  shop.traffic.region = shop
  const audit = await shop.redriveAndFinish()
  expect(await shop.audit(second)).toEqual(audit)
  const { late, twice = [], ...rest } = audit
  expect(sentButPending).toEqual(expect.arrayContaining(twice.map((text) => text.split(' ')[1])))
  const lateGroups = shop.record.effects.filter(({ text }) => late?.includes(text)).map(({ group }) => group)
  // The other two groups were blocked in the failed Region.
  expect(['own', 'held', 'slow']).toEqual(expect.arrayContaining(lateGroups))
  return { ...rest, replacedRows: shop.counts.get('replacedRows') ?? 0 }
}

/** Each Region writes its own groups. The first one loses a message of the group `own`. */
async function loseInFirstRegion(seed: number): Promise<Shop> {
  const shop = openShop(seed)
  const { second } = addReplica(shop)
  await shop.start()
  await shop.deploy({ consumers: { shipping: { isEnabled: false } } }, { orders: 0 })
  await shop.place('own', 'lost')
  shop.traffic.region = second
  await shop.place('theirs', 'foreign')
  shop.traffic.region = shop
  await shop.pass(MINUTE, 0)
  shop.queuesOf('shipping').queue.purge()
  await shop.deploy({ consumers: { shipping: { isEnabled: true } } }, BRIEFLY)
  return shop
}

const REPLAY = 'replay --missing --source billing --handler shipping/prepare-parcel'

describe.each(SEEDS)('seed %i', (seed) => {
  it('a failover loses no event if it is undone within 23 hours', async () => {
    expect(await failOverAndBack(seed, seed === 1 ? 23 : 1)).toEqual({ replacedRows: 1 })
  })

  it("a replay of this Region's groups repeats nothing", async () => {
    const shop = await loseInFirstRegion(seed)
    const page = await shop.read(`${PAGE}#replay-on-a-global-table`)
    page.says("Select only this Region's events, with `--group` or `--source`")
    page.says('Run it with `--scan`')
    expect((await shop.type(`${REPLAY} --group own --scan`)).words).not.toMatch(/other Region/)
    await shop.type(`${REPLAY} --group own --yes`)
    expect(await shop.redriveAndFinish()).toEqual({})
  })
})

it('after more than a day, an overwritten event is lost, and nothing reports it', async () => {
  const never = ['charge overwritten', 'confirm overwritten', 'prepare-parcel overwritten']
  expect(await failOverAndBack(1, 25)).toEqual({ never, replacedRows: 0 })
})

it.each([
  ['keeps what the other Region has handled', '', 1, {}],
  ['repeats that with --force', '--force', 0, { twice: ['prepare-parcel foreign'] }],
])('a replay of all groups %s', async (_, flag, code, audit) => {
  const shop = await loseInFirstRegion(1)
  expect((await shop.type(`${REPLAY} ${flag} --scan`, code)).words).toMatch(/other Region/)
  await shop.type(`${REPLAY} ${flag} --scan --yes`, code)
  expect(await shop.redriveAndFinish()).toEqual(audit)
})

it('both Regions handle an event that was sent, but is still pending in the replica', async () => {
  const shop = openShop(1)
  const { second, link } = addReplica(shop)
  shop.traffic.isOn = false
  await shop.place('a', 'sent')
  link(true)
  link(false)
  await second.deploy({ takeOverRegions: [shop.region] })
  await shop.pass(5 * MINUTE)
  expect(shop.record.compare().twice.sort()).toEqual(['charge sent', 'confirm sent', 'prepare-parcel sent'])
})

it.each([
  ['keeps its order if it is redriven before the failback', true, []],
  ['is overtaken otherwise', false, ['charge', 'prepare-parcel']],
])('a group that the surviving Region holds %s', async (_, redrivesFirst, overtaken) => {
  const shop = openShop(1)
  const { second, finish } = addReplica(shop)
  const page = await second.read(`${PAGE}#fail-back`)
  const redrive = async (): Promise<void> => {
    shop.fix()
    await page.type(`redrive ${idOf(shop, 'holding')} --yes`)
    await shop.pass(MINUTE)
  }
  shop.traffic.isOn = false
  shop.traffic.region = second
  shop.app.refused.add('charge holding')
  for (const name of ['holding', 'parked']) await shop.place('own', name)
  await shop.pass(3 * MINUTE)
  page.says('redrive the dead letters that hold a group')
  if (redrivesFirst) await redrive()
  shop.traffic.region = shop
  await shop.place('own', 'back')
  await shop.pass(MINUTE)
  if (!redrivesFirst) await redrive()
  const { late, ...rest } = await finish()
  expect(kindsOf(late)).toEqual(overtaken)
  expect(rest).toEqual({})
})

it.each([
  ['repeats nothing from the failback on', true, {}],
  ['otherwise repeats what was taken over, and cannot warn', false, { twice: ['confirm taken'] }],
])('behind a topic, a replay after a failover %s', async (_, setsFrom, audit) => {
  const shop = openShop(1, () => ({ consumers: { shop: { topic: 'orders' } } }))
  const { second, finish } = addReplica(shop)
  shop.traffic.isOn = false
  await shop.place('own', 'before')
  await shop.deploy({ hasRelay: false, hasSweeper: false })
  await shop.place('own', 'taken')
  await second.deploy({ takeOverRegions: [shop.region] })
  await shop.pass(5 * MINUTE)
  await second.deploy({ takeOverRegions: [] })
  await shop.pass(3 * MINUTE)
  await shop.deploy({ hasRelay: true, hasSweeper: true })
  const from = setsFrom ? `--from ${new Date(shop.now()).toISOString()}` : '--out-of-order'
  await shop.place('own', 'after')
  await shop.pass(3 * MINUTE)

  const page = await shop.read(`${PAGE}#replay-on-a-global-table`)
  page.says('also set `--from` to a time after the failback')
  const replay = `replay --missing --source shop --group own --handler shop/confirm ${from} --scan`
  expect((await shop.type(replay)).words).not.toMatch(/other Region/)
  await shop.type(`${replay} --yes`)
  expect(await finish()).toEqual(audit)
})
