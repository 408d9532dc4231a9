import { expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, type Untyped } from '../../support/project/released.ts'
import { upTo } from '../../support/up-to.ts'
import { CONTINUE, createWorld, HOLD, order } from './world.ts'

/** A rolling deployment: each component runs either the last release or the current version. */

const inGroup = (name: string) => order(name, { group: 'ann' })

async function start(mailOptions: object = CONTINUE) {
  const world = await createWorld(LAST_RELEASE)
  return { ...world, old: await world.deploy(LAST_RELEASE, mailOptions), now: await world.deploy('main', mailOptions) }
}

it('delivery and redrive work with any mix of versions', async () => {
  const { old, now, troubles, finished, system } = await start()
  const names: string[] = []
  for (let mix = 0; mix < 2 ** 5; mix++) {
    const part = (n: number) => ((mix >> n) & 1 ? now : old)
    const [failed, dead] = [`failed ${mix}`, `dead ${mix}`]
    names.push(failed, dead)
    troubles.set(failed, 'retry').set(dead, 'dead')
    await part(0).write(inGroup(dead), inGroup(failed))
    await part(1).sweep()
    await part(2).consume()
    troubles.clear()
    // The event that retries runs first.
    expect(await part(3).redrive(), dead).toMatchObject({ done: 0, kept: 1 })
    const anyway = { select: { all: true }, by: 'bob', outOfOrder: true }
    expect(await part(3).api.redrive(system, anyway), dead).toMatchObject({ done: 1 })
    system.clock.skip(6 * MINUTE)
    await part(4).consume()
    expect(finished('mail')).toEqual(names)
    expect(await now.deadLetters(), dead).toEqual([])
  }
  expect(finished('ship').sort()).toEqual(names.sort())
  expect((await now.api.listRetries(system)).items).toEqual([])
})

it('a group stays in order when polling workers run both versions', async () => {
  const { old, now, finished } = await start()
  const names = Array.from({ length: 12 }, (_, n) => `g${n}`)
  for (const [n, name] of names.entries()) await (n % 2 ? old : now).forWorkers.transact({ events: [inGroup(name)] })
  await Promise.all([old.work(), now.work()])
  expect([finished('ship'), finished('mail')]).toEqual([names, names])
})

it.each([LAST_RELEASE, 'main'] as const)(
  'a redrive to a renamed handler can be repeated after a queue purge (redriving version: %s)',
  async (version) => {
    const { deploy, troubles, system, sqs, clock } = await createWorld(LAST_RELEASE)
    const [old, now, last] = [await deploy(LAST_RELEASE, HOLD), await deploy('main', HOLD), await deploy(version, HOLD)]
    troubles.set('g1', 'dead')
    const [{ id }] = (await old.write(...['g1', 'g2', 'g3'].map(inGroup))).events
    await old.deliver()
    const rename = { select: { ids: [id], handler: 'shop/mail' }, as: 'shop/post', by: 'bob' }
    expect(await now.api.redrive(system, rename)).toMatchObject({ done: 3 })
    sqs.queue.purge()
    expect((await old.deadLetters()).filter((line) => line.startsWith('shop/post: '))).toHaveLength(3)
    clock.skip(6 * MINUTE)
    await last.redrive()
    const { api, app, queue, consume } = last
    const got: string[] = []
    const handlers = [app.handlers[0], api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name), HOLD)]
    await consume(api.createConsumer({ ...app, queue, handlers }))
    expect(got).toEqual(['g1', 'g2', 'g3'])
    expect(await old.deadLetters()).toEqual([])
    expect(await now.deadLetters()).toEqual([])
  },
)

/** Each mix of versions for the three steps after a dead letter: a later event, the redrive, and its delivery. */
const MIXES = upTo(2 ** 3).map((mix) => upTo(3).map((n) => ((mix >> n) & 1 ? 'now' : 'old')))

async function redriveHeld(holder: 'old' | 'now', [second = 'now', third = 'now', fourth = 'now']: ('old' | 'now')[]) {
  const world = await start(HOLD)
  world.troubles.set('dead', 'dead')
  await world[holder].write(inGroup('dead'), inGroup('parked'))
  await world[holder].deliver()
  await world[second].write(inGroup('later'))
  await world[second].deliver()
  world.troubles.clear()
  await world[third].redrive()
  await world[fourth].deliver()
  return world
}

it.each(MIXES)('a group that the last release holds stays in order (then %s, %s, %s)', async (...mix) => {
  const { old, now, finished } = await redriveHeld('old', mix)
  for (const names of [finished('ship'), finished('mail')]) expect(names).toEqual(['dead', 'parked', 'later'])
  expect([await old.deadLetters(), await now.deadLetters()]).toEqual([[], []])
})

it.each(MIXES)('a group that this version holds has each event handled once (then %s, %s, %s)', async (...mix) => {
  const { old, now, clock, finished } = await redriveHeld('now', mix)
  clock.skip(6 * MINUTE)
  await now.redrive()
  await now.deliver()
  for (const names of [finished('ship'), finished('mail')]) expect(names.sort()).toEqual(['dead', 'later', 'parked'])
  expect([await old.deadLetters(), await now.deadLetters()]).toEqual([[], []])
})

it.each([LAST_RELEASE, 'main'] as const)(
  'a group stays in order when redriven to a renamed handler (consumer version: %s)',
  async (version) => {
    const { deploy, troubles, system } = await createWorld(LAST_RELEASE)
    const [old, now] = [await deploy(LAST_RELEASE, HOLD), await deploy('main', HOLD)]
    troubles.set('g1', 'dead')
    await old.write(...['g1', 'g2', 'g3'].map(inGroup))
    await old.deliver()
    const { api, app, queue, consume } = version === 'main' ? now : old
    const got: string[] = []
    const post = api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name), HOLD)
    await now.api.redrive(system, { select: { handler: 'shop/mail' }, as: 'shop/post', by: 'bob' })
    await consume(api.createConsumer({ ...app, queue, handlers: [app.handlers[0], post] }))
    expect(got).toEqual(['g1', 'g2', 'g3'])
    expect(await old.deadLetters()).toEqual([])
    expect(await now.deadLetters()).toEqual([])
  },
)

it("the current consumer accepts the last release's handlers and queue, as from a shared package", async () => {
  const { old, now, troubles, finished } = await start()
  const consumer = now.api.createConsumer({ ...old.app, ledger: now.ledger, queue: old.queue })
  troubles.set('a', 'dead')
  await now.write(order('a'))
  await now.sweep()
  await now.consume(consumer)
  troubles.clear()
  expect(await now.redrive()).toMatchObject({ done: 1 })
  await now.consume(consumer)
  expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a']])
  expect(await now.deadLetters()).toEqual([])
})
