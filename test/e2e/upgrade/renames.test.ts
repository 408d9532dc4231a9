import { expect, it } from 'vitest'
import { searchEvents } from '../../../src/ops/replay/search-events.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, load, type Untyped } from '../../support/project/released.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const loadLastRelease = () => load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts')

/** The requests for one event in each of two groups, and one without a group. */
async function requestsFor(shop: WiredShop, key: string): Promise<string[]> {
  const before = shop.consumer.requests.length
  for (const group of ['g', 'h', undefined]) await shop.write({ key: `${key}-${group}`, group })
  await shop.run()
  const actions = shop.consumer.requests.slice(before).map(({ action }) => action)
  return actions.sort()
}

async function play(deployment: Parameters<WiredShop['deploy']>[0]) {
  const shop = openWiredShop({ names: ['book', 'mail'], canExit: true, ...deployment })
  shop.fix()
  const first = await requestsFor(shop, 'first')
  const warm = await requestsFor(shop, 'warm')
  shop.skip(2 * HOUR)
  const afterIdling = await requestsFor(shop, 'idle')
  shop.deploy()
  const cold = await requestsFor(shop, 'cold')
  expect(shop.done).toHaveLength(24)
  return { first, warm, afterIdling, cold }
}

it('a healthy consumer makes the same requests as in the last release', async () => {
  const released = await play({ api: await loadLastRelease() })
  expect(await play({})).toEqual(released)
})

it('the last release and this version take turns with a retried event, and then a rename repeats nothing', async () => {
  const api = await loadLastRelease()
  const shop = openWiredShop({ names: ['book', 'mail'], handler: { maxAttempts: 100 }, canExit: true })
  shop.failOnly('mail a')
  for (const [n, key] of ['a', 'b', 'c', 'd'].entries()) {
    shop.deploy(n % 2 === 0 ? { api } : {})
    await shop.order([key])
    await shop.run(10 * MINUTE)
  }

  shop.deploy({ names: ['book-load', 'mail'] })
  await shop.run(10 * MINUTE)
  // The last release reads the row of the skipped event as a handled one.
  shop.deploy({ api, names: ['book-load', 'mail'] })
  shop.fix()
  await shop.run(10 * MINUTE)

  expect(shop.done.toSorted()).toEqual(['book', 'mail'].flatMap((name) => [...'abcd'].map((key) => `${name} ${key}`)))
  expect(await shop.listed()).toEqual([])
})

it('a plain rename takes the same commands as in the last release', async () => {
  async function rename(version: typeof LAST_RELEASE | 'main') {
    const api = await load(version, 'src/index.ts', 'src/consumer/index.ts', 'src/ops/index.ts')
    const shop = openWiredShop({ api, names: ['book', 'mail'], handler: { maxAttempts: 3 }, canExit: true })
    shop.failOnly('book dead', 'book retrying', 'mail finished')
    await shop.order(['dead', 'parked'], 'g')
    await shop.run(HOUR)
    await shop.order(['retrying', 'finished'])
    shop.fix()
    shop.deploy({ names: ['book-load', 'mail'] })
    await shop.run(HOUR)

    for (const options of [
      { select: { handler: 'c/book' }, as: 'c/book-load' },
      { select: { handler: 'c/book-load' } },
    ]) {
      await api.redrive(shop.system, { ...ANN, ...options })
      await shop.run(HOUR)
    }
    expect([await shop.listed(), (await api.listRetries(shop.system)).items]).toEqual([[], []])
    expect(shop.done).toHaveLength(8)
    return shop.done
  }
  expect(await rename('main')).toEqual(await rename(LAST_RELEASE))
})

/** The changelog's step "Run the events that 0.18.0 has skipped". */
it('`search` lists the events that a consumer of the last release has skipped, and `replay --missing` runs them', async () => {
  const shop = openWiredShop({ api: await loadLastRelease(), names: ['ship', 'audit'], handler: { maxAttempts: 9 } })
  shop.failOnly('ship 2')
  const [, skipped] = await shop.order([1, 2])
  shop.fix()
  shop.deploy({ names: ['ship', 'totals'] })
  await shop.order([3])
  await shop.run(HOUR)
  shop.deploy({ api: await load('main', 'src/index.ts', 'src/consumer/index.ts'), names: ['ship', 'totals'] })

  const { events } = JSON.parse((await typeIn(shop, 'search --source shop --json')).out)
  const declined = events.flatMap(({ id, handlers }: Untyped) =>
    handlers.flatMap(({ name, declined }: Untyped) => (declined ? `${name} ${id}` : [])),
  )
  expect(declined).toEqual([`c/totals ${skipped}`])
  expect((await typeIn(shop, `show ${skipped}`)).words).toContain('c/audit had finished the event')

  const line = `replay ${skipped} --handler c/totals --missing --yes`
  expect((await typeIn(shop, line)).code).toBe(1)
  expect((await typeIn(shop, `${line} --force`)).code).toBe(0)
  await shop.run(MINUTE)
  expect(shop.done.filter((run) => run.startsWith('totals'))).toEqual(['totals 3', 'totals 2'])
})

it('`search` and `verify` find the events that a worker of the last release has skipped in a repair, and a repair runs them', async () => {
  const kit = openWiredWorkers()
  const work = async (version: typeof LAST_RELEASE | 'main', names: readonly string[], data?: string) => {
    const api = await load(version, 'src/consumer/index.ts', 'src/worker/index.ts')
    const handlers = names.map((name) =>
      api.on('order.placed', name, (event: Untyped) => void kit.runs.push(`${name} ${event.data}`)),
    )
    const options = kit.wired()
    const ledger = api.createLedger({ client: options.client, tableName: kit.ledger.tableName, clock: kit.clock })
    const stop = new AbortController()
    const ended = api.runWorker({ ...options, ledger, name: 'shop', handlers, signal: stop.signal })
    await kit.pass(MINUTE)
    if (data !== undefined) await kit.write({ data })
    await kit.drain()
    stop.abort()
    await kit.answered(ended)
    await kit.clock.advance(MINUTE)
  }
  const repair = async (version: typeof LAST_RELEASE | 'main'): Promise<Untyped> => {
    const { verify } = await load(version, 'src/ops/index.ts')
    return kit.answered(verify(kit.system, { afterSeconds: 0, onEstimate: () => true, repair: ANN, force: true }))
  }
  const [older, newer] = [['audit'], ['totals', 'search']]

  await work(LAST_RELEASE, older, 'first')
  await work(LAST_RELEASE, newer, 'second')
  await kit.clock.advance(3 * HOUR)
  await work(LAST_RELEASE, older, 'missed')
  await work(LAST_RELEASE, newer)
  kit.runs.length = 0
  expect(await repair(LAST_RELEASE)).toMatchObject({ repaired: 1 })
  await work(LAST_RELEASE, newer)
  expect(kit.runs).toEqual([])
  const declined = async (): Promise<string[]> => {
    const request = { source: 'shop', data: false, limit: 10 }
    const { events } = await kit.answered(searchEvents(checkSystem('search', kit.system), request))
    return events.flatMap(({ handlers }) => handlers.flatMap(({ name, declined }) => (declined ? name : [])))
  }
  expect(await declined()).toEqual(['shop/search', 'shop/totals'])

  expect(await repair('main')).toMatchObject({ unaccounted: 1, repaired: 1 })
  await work('main', newer)
  expect(kit.runs).toEqual(['totals missed', 'search missed'])
  expect(await repair('main')).toMatchObject({ ok: true, repaired: 0 })
  expect(await declined()).toEqual([])
})

it('a rename that is deployed with the upgrade repeats nothing that the last release has finished', async () => {
  const shop = openWiredShop({ api: await loadLastRelease(), names: ['book', 'mail'], handler: { maxAttempts: 9 } })
  shop.failOnly('mail retrying')
  const [id] = await shop.order(['finished', 'retrying'], 'g')
  shop.fix()
  shop.deploy({ api: await load('main', 'src/index.ts', 'src/consumer/index.ts'), names: ['book-load', 'mail'] })
  shop.duplicate(id)
  await shop.run(HOUR)

  expect(shop.done).toEqual(['book finished', 'mail finished', 'book retrying', 'mail retrying'])
  expect(await shop.listed()).toEqual([])
})

/** The changelog's steps "Deploy" and "If you roll back". */
it('a group that the last release holds for a renamed handler is released after the upgrade, and stays in order in a rollback', async () => {
  const api = await loadLastRelease()
  const current = await load('main', 'src/index.ts', 'src/consumer/index.ts')
  const names = ['book-load', 'mail']
  const shop = openWiredShop({ api, names: ['book', 'mail'], handler: { maxAttempts: 1 } })
  shop.failOnly('book 1')
  await shop.order([1, 2], 'g')
  shop.skip(HOUR)
  shop.deploy({ api, names })
  await shop.order([3], 'g')
  await shop.run(HOUR)

  shop.deploy({ api: current, names })
  shop.failOnly('book-load 4')
  const release = 'redrive --handler c/book --as c/book-load'
  expect((await typeIn(shop, 'status')).words).toContain(release)
  expect((await typeIn(shop, `${release} --yes`)).code).toBe(0)
  await shop.order([4, 5], 'g')
  await shop.run(HOUR)

  shop.deploy({ api, names })
  shop.fix()
  await shop.order([6], 'g')
  expect((await typeIn(shop, 'redrive --handler c/book-load --yes')).code).toBe(0)
  await shop.run(HOUR)

  for (const name of names)
    expect(shop.done.filter((run) => run.startsWith(name))).toEqual([1, 2, 3, 4, 5, 6].map((n) => `${name} ${n}`))
  expect(await shop.listed()).toEqual([])
})

it('`search` shows a dead letter that the last release has moved to one part of a split, and a replay runs the other part', async () => {
  const api = await load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts', 'src/ops/index.ts')
  const names = ['pack', 'label']
  const shop = openWiredShop({ api, names: ['ship'], handler: { maxAttempts: 1 } })
  shop.failOnly('ship 1')
  const [id] = await shop.order([1])
  shop.deploy({ api, names })
  await shop.order([2])
  await shop.run(HOUR)
  await api.redrive(shop.system, { ...ANN, select: { handler: 'c/ship' }, as: 'c/pack' })
  await shop.run(HOUR)
  shop.deploy({ api: await load('main', 'src/index.ts', 'src/consumer/index.ts'), names })

  const { events } = JSON.parse((await typeIn(shop, 'search --source shop --scan --json')).out)
  expect(events[0].handlers).toContainEqual(expect.objectContaining({ name: 'c/ship', state: 'moved' }))
  expect((await typeIn(shop, `replay ${id} --handler c/label --missing --force --scan --yes`)).code).toBe(0)
  await shop.run(HOUR)
  expect(shop.done.toSorted()).toEqual(['label 1', 'label 2', 'pack 1', 'pack 2'])
})
