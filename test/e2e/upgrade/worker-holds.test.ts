import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, load, type Release, type Untyped } from '../../support/project/released.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

type Version = Release | 'main'

const VERSIONS = [LAST_RELEASE, 'main'] as const
const ALL = { by: 'ann', reason: 'test', select: { all: true } }

/** One table, on which workers and commands of both versions run. An event for which `fails` is true dies. */
function openShop(fails: (name: string) => boolean, random = seededRandom(1)) {
  const kit = openWiredWorkers()
  const clock = { ...kit.clock, random }
  const effects: string[] = []
  kit.rows.onChange(({ after }) => void (after?.['effect']?.S && effects.push(after['effect'].S)))

  const start = async (version: Version, more = {}) => {
    const api = await load(version, 'src/consumer/index.ts', 'src/worker/index.ts')
    let isAlive = true
    const options = { ...kit.wired(() => isAlive), clock, leaseSeconds: 10 }
    const ledger = api.createLedger({ client: options.client, tableName: kit.ledger.tableName, clock })
    const handle = async ({ data }: Untyped, { commit }: Untyped): Promise<void> => {
      await clock.sleep(random() * 1500)
      if (fails(data)) throw api.permanentError('no')
      const Item = { pk: { S: clock.id() }, sk: { S: '-' }, effect: { S: data } }
      await commit([{ Put: { TableName: options.tableName, Item } }])
    }

    const stop = new AbortController()
    const handlers = [api.on('order.placed', 'h', handle)]
    const ended = api.runWorker({ ...options, ledger, name: 'shop', handlers, signal: stop.signal, ...more })
    ended.catch(() => {})
    const kill = (): void => {
      isAlive = false
      stop.abort()
    }
    return { kill, stop: () => kit.answered(Promise.resolve(stop.abort()).then(() => ended)) }
  }

  return {
    ...kit,
    effects,
    start,
    add: (...names: readonly string[]) => kit.write(...names.map((data) => ({ group: data[0] ?? '', data }))),
    work: async (version: Version, more = {}): Promise<void> => {
      const worker = await start(version, more)
      await kit.pass(MINUTE)
      await worker.stop()
    },
    command: async (version: Version, name: string, options = {}): Promise<Untyped> =>
      kit.answered((await load(version, 'src/ops/index.ts'))[name](kit.system, options)),
  }
}

it.each([
  [LAST_RELEASE, 'main'],
  ['main', LAST_RELEASE],
] as const)('a group that a worker of %s holds is kept and released by one of %s', async (first, next) => {
  let isFixed = false
  const shop = openShop((name) => name === 'a1' && !isFixed)
  await shop.add('a1', 'a2')
  await shop.work(first)
  isFixed = true
  await shop.pass(5 * MINUTE)
  await shop.add('a3')
  await shop.work(next)
  expect(shop.effects).toEqual([])

  expect(await shop.command(next, 'redrive', ALL)).toMatchObject({ done: 1 })
  await shop.work(next)
  expect(shop.effects).toEqual(['a1', 'a2', 'a3'])
})

it.each([
  ['redrive', ['a1', 'a2']],
  ['discard', ['a2']],
])("the last release's `%s` releases a held group within five minutes", async (command, effects) => {
  let isFixed = false
  const shop = openShop((name) => name === 'a1' && !isFixed)
  await shop.add('a1', 'a2')
  const worker = await shop.start('main')
  await shop.pass(MINUTE)
  isFixed = true
  expect(await shop.command(LAST_RELEASE, command, ALL)).toMatchObject({ done: 1 })
  await shop.drain(5 * MINUTE)
  await worker.stop()
  expect(shop.effects).toEqual(effects)
})

it('the name that owns a source under the last release goes on owning it', async () => {
  const shop = openShop(() => false)
  await shop.work(LAST_RELEASE, { name: 'billing' })
  await expect(shop.work('main', { name: 'mail' })).rejects.toThrow('the worker "billing" owns the source')
  await shop.add('a1')
  await shop.work('main', { name: 'billing' })
  expect(shop.effects).toEqual(['a1'])
})

it.each([1, 2, 3, 4, 5])(
  'workers of both versions handle each event once and in order, despite dead letters and crashes (seed %i)',
  async (seed) => {
    const random = seededRandom(seed)
    let isFixed = false
    const shop = openShop(() => !isFixed && random() < 0.25, random)
    const fleet = [await shop.start(LAST_RELEASE), await shop.start('main')]
    const redriveWith = (version: Version = 'main') => shop.command(version, 'redrive', ALL)

    const written: string[] = []
    let deadRows = 0
    for (const round of upTo(15)) {
      const names = ['a', 'b', 'c', 'd'].map((group) => group + round)
      await shop.add(...names)
      written.push(...names)
      await shop.pass(4000)
      deadRows += written.filter(shop.isDead).length
      if (round % 3 > 0) continue

      await redriveWith(VERSIONS[round % 2])
      fleet[round % 2]?.kill()
      fleet[round % 2] = await shop.start(VERSIONS[round % 2] ?? 'main')
    }

    isFixed = true
    await shop.pass(MINUTE)
    await redriveWith('main')
    await shop.drain()
    for (const worker of fleet) await worker.stop()
    expect(shop.effects.toSorted()).toEqual(written.toSorted())
    expect(deadRows).toBeGreaterThan(0)
    const inGroups = (names: readonly string[]) => Map.groupBy(names, (name) => name[0])
    expect(inGroups(shop.effects)).toEqual(inGroups(written))
  },
)
