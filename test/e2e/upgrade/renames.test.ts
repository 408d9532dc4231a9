import { expect, it } from 'vitest'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, load } from '../../support/project/released.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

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

/** The changelog's step for a handler that has replaced a paused one. */
it.each([
  ['goes on if that pause is ended before the upgrade', true],
  ['waits after the upgrade until the printed `resume` otherwise', false],
])('a handler that has run in the last release despite the pause of its former name %s', async (_, isEnded) => {
  const api = await load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts', 'src/ops/index.ts')
  const shop = openWiredShop({ api, names: ['old'] })
  shop.fix()
  await shop.order([1])
  await api.pause(shop.system, { ...ANN, name: 'c/old' })
  shop.deploy({ names: ['new'] })
  await shop.order([2])
  await shop.run(HOUR)
  expect((await api.readStatus(shop.system)).pauses).toMatchObject([{ name: 'c/old' }])
  if (isEnded) await api.resume(shop.system, { name: 'c/old' })

  shop.deploy({ api: await load('main', 'src/index.ts', 'src/consumer/index.ts'), names: ['new'] })
  await shop.order([3])
  await shop.run(10 * MINUTE)
  if (!isEnded) {
    expect(shop.done).toEqual(['old 1', 'new 2'])
    expect((await typeIn(shop, 'status')).words).toMatch(/c\/new has taken its place.* resume c\/old/)
    expect((await typeIn(shop, 'resume c/old --yes')).code).toBe(0)
    await shop.run(10 * MINUTE)
  }
  expect(shop.done).toEqual(['old 1', 'new 2', 'new 3'])
})
