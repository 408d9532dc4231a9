import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { programsSince, type Release } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

/**
 * The older releases that are tested side by side with the current version. This file also tests a rollback to release
 * 0.1.0-second-build, with data from features that it lacks.
 */

const BESIDE = programsSince('0.1.0-second-build')

const inGroup = (name: string) => order(name, { group: 'ann' })

async function start(mailOptions = {}, release: Release = '0.1.0-second-build') {
  const world = await createWorld('main')
  return { ...world, old: await world.deploy(release), now: await world.deploy('main', mailOptions) }
}

it.each(BESIDE)('delivery and redrive work while some components still run release %s', async (release) => {
  const { old, now, troubles, finished, system } = await start({}, release)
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
    expect(await part(3).redrive(), dead).toMatchObject({ done: 1 })
    system.clock.skip(6 * MINUTE)
    await part(4).consume()
    expect(finished('mail')).toEqual(names)
    expect(await now.deadLetters(), dead).toEqual([])
  }
  expect(finished('ship').sort()).toEqual(names.sort())
  expect((await now.api.listRetries(system)).items).toEqual([])
})

it.each(BESIDE)(
  'a group stays in order when polling workers run both the current version and release %s',
  async (release) => {
    const { old, now, finished } = await start({}, release)
    const names = Array.from({ length: 12 }, (_, n) => `g${n}`)
    for (const [n, name] of names.entries()) await (n % 2 ? old : now).forWorkers.transact({ events: [inGroup(name)] })
    await Promise.all([old.work(), now.work()])
    expect([finished('ship'), finished('mail')]).toEqual([names, names])
  },
)

describe('a dead letter stored by the current version', () => {
  it('can be redriven after failing again in a consumer of release 0.1.0-second-build', async () => {
    const { old, now, troubles, sqs, finished } = await start()
    troubles.set('a', 'dead')
    await now.write(order('a'))
    await now.deliver()
    await old.redrive()
    await old.deliver()
    sqs.deadLetters.purge()
    troubles.clear()
    expect(await now.redrive()).toMatchObject({ done: 1 })
    await now.deliver()
    expect(finished('ship')).toEqual(['a'])
    expect(finished('mail')).toEqual(['a'])
    expect(await now.deadLetters()).toEqual([])
  })

  it('is skipped by a consumer of release 0.1.0-second-build once it has been discarded', async () => {
    const { old, now, troubles, sqs, system, finished } = await start()
    troubles.set('a', 'dead')
    await now.write(order('a'))
    await now.deliver()
    const copies = sqs.deadLetters.receive(10, 0)
    expect(copies).toHaveLength(1)
    await now.api.discard(system, { select: { all: true }, by: 'test', reason: 'a test order' })
    troubles.clear()
    for (const { body, groupId, attributes } of copies)
      sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId, MessageAttributes: attributes })
    await old.deliver()
    expect(finished('mail')).toEqual([])
  })

  it('is erased by the current `forget`, but not by the `forget` of release 0.1.0-second-build', async () => {
    const { old, now, troubles, system } = await start()
    troubles.set('a', 'dead')
    await now.write(order('a'))
    await now.deliver()
    const forget = ({ api }: typeof old) =>
      api.forget(system, { source: 'shop', key: 'a' }, { by: 'test', undelivered: true })
    await forget(old)
    expect(await now.deadLetters()).toHaveLength(1)
    await forget(now)
    expect(await now.deadLetters()).toEqual([])
  })
})

describe('after a rollback to the old release 0.1.0-second-build', () => {
  it('events postponed by `pause` or `retryLater()` are handled once', async () => {
    const { old, now, troubles, system, finished } = await start()
    troubles.set('waits', now.api.retryLater({ seconds: 600 }))
    await now.write(order('waits'))
    await now.deliver()
    await now.api.pause(system, { name: 'shop/mail', by: 'test' })
    await now.write(order('paused'))
    await now.deliver()
    expect(finished('mail')).toEqual([])
    troubles.clear()
    await old.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names.sort()).toEqual(['paused', 'waits'])
  })

  it.each(['old', 'now'] as const)(
    'a redrive delivers the events that were waiting behind a dead letter (consumer version: %s)',
    async (which) => {
      const world = await start({ onDeadLetter: 'hold' })
      const { old, now, troubles, finished } = world
      troubles.set('g1', 'dead')
      await now.write(...['g1', 'g2', 'g3'].map(inGroup))
      await now.deliver()
      await old.write(inGroup('overtakes'))
      await old.deliver()
      troubles.clear()
      await now.redrive()
      await world[which].deliver()
      await now.write(inGroup('next'))
      await now.deliver()
      expect(finished('mail')).toEqual(['overtakes', 'g1', 'g2', 'g3', 'next'])
      expect(finished('ship').length).toEqual(5)
      expect(await now.deadLetters()).toEqual([])
    },
  )

  it('an event with an unsupported key, such as "Müller & Söhne", stays pending until the next upgrade', async () => {
    const { old, now, finished } = await start()
    await now.write(
      order('key', { key: 'Müller & Söhne' }),
      order('group', { group: '東京 1' }),
      order('source', { source: 'https://shop.example/eu' }),
      order('plain'),
    )
    await old.deliver()
    expect(finished('mail')).toEqual(['plain'])
    expect(await old.deadLetters()).toEqual([])
    await now.sweep()
    await old.consume()
    expect(finished('mail').sort()).toEqual(['group', 'key', 'plain', 'source'])
  })

  it('a rescheduled or canceled timer does not fire its original event', async () => {
    const { old, now, clock, finished } = await start()
    const timer = (name: string, timer: string) => order(name, { timer, deliverAt: new Date(clock.now() + 3 * MINUTE) })
    await now.write(timer('replaced', 'unpaid/1'), timer('cleared', 'unpaid/2'))
    await now.outbox.transact({ events: [timer('last', 'unpaid/1')], cancels: [{ source: 'shop', timer: 'unpaid/2' }] })
    await old.deliver()
    await now.write(timer('again', 'unpaid/1'))
    await now.deliver()
    expect(finished('mail')).toEqual(['last', 'again'])
  })
})
