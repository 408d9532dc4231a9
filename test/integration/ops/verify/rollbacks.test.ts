import { describe, expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { discard, type OutboxSystem, readStatus, redrive } from '../../../../src/ops/index.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { openDeployments, RECEIVERS } from '../../../support/setups/deployments.ts'
import { createRecorder, startLossySystem } from '../../../support/setups/lossy-system.ts'
import { ANN, WHY } from '../../../support/setups/wired-shop.ts'

const REPAIR = { repair: ANN, afterSeconds: 0 }
const CONFIRM = { ...WHY, select: { handler: 'shop/stock' } }
const QUIET = { unverified: 0, ok: true, concerns: [], notes: [] }

describe.each(RECEIVERS)('a %s', (kind) => {
  /** `pay` has handled event 1, and `pay` and `stock` event 2. */
  async function addStock() {
    const app = openDeployments(kind)
    await app.deploy('pay')
    await app.order('g', DAY)
    await app.deploy('pay', 'stock')
    await app.order('g', DAY)
    const alarms = async () => ({
      unverified: await app.unverified(),
      ok: (await app.verify()).ok,
      ...(await app.status()),
    })
    const confirm = (more = {}) => app.act((system) => discard(system, { ...CONFIRM, ...more }))
    return { ...app, alarms, confirm }
  }

  /** Events 3 and 4 miss `stock`. */
  async function rollBack() {
    const app = await addStock()
    await app.deploy('pay')
    const missedAt = app.clock.now()
    await app.order()
    await app.order('g', 7 * HOUR)
    return { ...app, missedAt }
  }

  describe('that is rolled back to a version without a handler', () => {
    it('fails `verify`, fires the alarm, and is named by `status` with the date of the first expiry', async () => {
      const app = await rollBack()
      const missed = { consumer: 'shop', handlers: ['shop/stock'] }
      expect(await app.verify()).toMatchObject({ ok: false, unaccounted: 2, events: [missed, missed] })
      expect(await app.unverified()).toBe(2)

      const date = new Date(app.missedAt + 21 * DAY).toISOString().slice(0, 10)
      const { concerns } = await app.status()
      expect(concerns.find((one) => one.kind === 'rolled-back')).toMatchObject({
        text: expect.stringMatching(
          `^shop/stock is awaited.* It has missed 2 events, and the first expires on ${date}`,
        ),
        command: 'verify',
      })
      expect(JSON.stringify(concerns)).not.toContain('discard')
    })

    it('is named by `status` before the verifier has run', async () => {
      const { concerns } = await (await rollBack()).status()
      expect(concerns).toMatchObject([{ kind: 'rolled-back', text: expect.stringContaining('they expire from 20') }])
    })

    it('fires the alarm if the rollback came within minutes, and no event has arrived since', async () => {
      const app = openDeployments(kind)
      for (const names of [['pay'], ['pay', 'stock'], ['pay']]) {
        await app.deploy(...names)
        await app.order('g', 10 * MINUTE)
      }
      await app.pass(DAY)
      expect(await app.unverified()).toBe(1)
      expect((await app.status()).concerns.map(({ kind }) => kind)).toContain('rolled-back')

      await app.deploy('pay', 'stock')
      await app.order('other', DAY)
      expect(await app.unverified()).toBe(1)
      expect(await app.verify({ ...REPAIR, force: true })).toMatchObject({ repaired: 1 })
      await app.pass(DAY)
      expect([app.doneBy('stock'), await app.unverified()]).toEqual([[2, 4, 3], 0])
    })

    it('does not repair an event that was discarded for the handler', async () => {
      const app = await addStock()
      app.retrying.add('stock 3')
      await app.order()
      await app.deploy('pay')
      await app.pass(HOUR)
      await app.order('g', DAY)
      app.retrying.clear()
      await app.deploy('pay', 'stock')
      const withLedger = (system: OutboxSystem) =>
        kind === 'worker' ? { ...system, ledgerTables: ['ledger'] } : system
      expect(await app.act((system) => discard(withLedger(system), { ...CONFIRM, retrying: true }))).toMatchObject({
        done: 1,
      })

      await app.verify({ ...REPAIR, force: true })
      await app.pass(DAY)
      expect([app.doneBy('stock'), await app.unverified()]).toEqual([[2, 4], 0])
    })

    it('keeps the alarm on for 24 days, also for the events that have expired', async () => {
      const app = await rollBack()
      for (let day = 1; day <= 24; day += 1) {
        expect(await app.unverified()).toBe(1 + day)
        await app.order(`day ${day}`, DAY)
        for (const item of app.rows.items())
          if (Number(item['expires']?.N) * 1000 < app.clock.now()) app.rows.delete(item['pk']?.S ?? '', item['sk']?.S)
      }
      expect((await app.status()).concerns.map(({ text }) => text).join()).toContain('the first expired on')
      expect(await app.verify()).toMatchObject({ unaccounted: 26 })

      await app.confirm()
      expect(await app.alarms()).toEqual(QUIET)
    })

    it('keeps the alarm on after the roll-forward, until a repair has sent the events in order', async () => {
      const app = await rollBack()
      await app.unverified()
      expect(await app.verify({ ...REPAIR, force: true })).toMatchObject({ repaired: 0, unrepaired: { removed: 2 } })

      await app.deploy('pay', 'stock')
      await app.order('other', DAY)
      expect(await app.unverified()).toBe(2)
      const concerns = async () => (await app.status()).concerns.map(({ text }) => text).join()
      expect(await concerns()).toContain('shop/stock is back, but has missed 2')
      expect(await app.verify(REPAIR)).toMatchObject({ repaired: 0, unrepaired: { 'may-repeat': 2 } })
      expect(await app.verify({ ...REPAIR, force: true, dryRun: true })).toMatchObject({ planned: { repaired: 2 } })
      await app.pass(MINUTE)
      expect(app.doneBy('stock')).toEqual([2, 5])
      expect(await concerns()).toContain('shop/stock is back, but has missed 2')

      expect(await app.verify({ ...REPAIR, force: true })).toMatchObject({ repaired: 2 })
      await app.pass(DAY)
      expect([app.doneBy('stock'), app.doneBy('pay')]).toEqual([
        [2, 5, 3, 4],
        [1, 2, 3, 4, 5],
      ])
      expect(await app.alarms()).toEqual(QUIET)
    })

    it('needs `outOfOrder` once a later event of the group has reached the handler', async () => {
      const app = await rollBack()
      await app.deploy('pay', 'stock')
      await app.order()
      expect(await app.verify({ ...REPAIR, force: true })).toMatchObject({ repaired: 0, unrepaired: { overtaken: 2 } })

      await app.verify({ ...REPAIR, force: true, outOfOrder: true })
      await app.pass(MINUTE)
      expect(app.doneBy('stock')).toEqual([2, 5, 3, 4])
    })

    it.each([
      ['stock', { repaired: 2 }],
      ['pay', { repaired: 0, unrepaired: { 'may-repeat': 2 } }],
    ])('needs no flag only if the handler that is back is `replayable`: here %s is', async (name, expected) => {
      const app = await rollBack()
      app.replayable.add(name)
      await app.deploy('pay', 'stock')
      await app.order()
      expect(await app.verify(REPAIR)).toMatchObject(expected)
    })

    it('keeps the missed events behind an overtaken one too', async () => {
      const app = await rollBack()
      for (const names of [['pay', 'stock'], ['pay']]) {
        await app.deploy(...names)
        await app.order('g', DAY)
      }
      await app.deploy('pay', 'stock')
      await app.order('other')
      expect(await app.verify({ ...REPAIR, force: true })).toMatchObject({ repaired: 0, unrepaired: { overtaken: 3 } })
    })

    it('goes on awaiting the handler through a new version that still lacks it', async () => {
      const app = openDeployments(kind)
      for (const names of [['pay'], ['pay', 'stock', 'mail'], ['pay'], ['pay', 'mail']]) {
        await app.deploy(...names)
        await app.order('g', DAY)
      }
      const handlers = (await app.verify()).events.map((event) => event.handlers)
      expect(handlers).toEqual([['shop/mail', 'shop/stock'], ['shop/stock']])
    })

    it('ends the alarm for the events whose loss is accepted', async () => {
      const app = await rollBack()
      await app.unverified()
      expect(await app.verify({ accept: WHY })).toMatchObject({ noted: { count: 2 } })
      await app.pass(DAY)
      expect([await app.unverified(), (await app.verify()).unaccounted]).toEqual([0, 0])
    })

    it('does not say that the handler misses events if it has missed none', async () => {
      const app = await addStock()
      await app.deploy('pay')
      await app.ping()
      await app.pass(DAY)
      const { unverified, ok, concerns, notes } = await app.alarms()
      expect({ unverified, ok, concerns }).toEqual({ unverified: 0, ok: true, concerns: [] })
      expect(notes).toEqual([expect.stringMatching(/is awaited.* has found no missed event/)])
    })
  })

  describe('whose removal of a handler is confirmed', () => {
    it('fires nothing, even if the handler is added again later', async () => {
      const app = await rollBack()
      await app.unverified()
      expect(await app.confirm()).toMatchObject({ notes: [expect.stringContaining('shop/stock is gone for good')] })
      await app.order('g', DAY)
      expect(await app.alarms()).toEqual(QUIET)

      await app.deploy('pay', 'stock')
      await app.order('g', DAY)
      expect(await app.alarms()).toEqual(QUIET)

      await app.deploy('pay')
      await app.order('g', DAY)
      expect(await app.unverified()).toBe(1)
    })

    it('confirms nothing for a handler that is deployed', async () => {
      const app = await rollBack()
      await app.deploy('pay', 'stock')
      await app.order('other', DAY)
      expect((await app.confirm()).notes).toBeUndefined()
      expect(await app.unverified()).toBe(2)
    })

    it.each([
      ['a dry run', { dryRun: true }],
      ['ids', { select: { handler: 'shop/stock', ids: ['0f0e0d0c-0b0a-4908-8706-050403020100'] } }],
      ['a group', { select: { handler: 'shop/stock', group: 'g' } }],
      ['another type', { select: { handler: 'shop/stock', type: 'order.paid' } }],
      ['the whole consumer', { select: { handler: 'shop' } }],
      ['all dead letters', { select: { all: true } }],
    ])('does not take a discard with %s for that', async (_, options) => {
      const app = await rollBack()
      await app.confirm(options)
      expect(await app.unverified()).toBe(2)
    })
  })

  describe('fires no alarm', () => {
    it('if a handler is added while events are queued and retrying', async () => {
      const app = openDeployments(kind)
      await app.deploy('pay')
      app.retrying.add('pay 2')
      await app.order('g', DAY)
      await app.order()
      for (const group of ['g', 'other']) await app.write(group)
      await app.deploy('pay', 'stock')
      app.retrying.clear()
      await app.pass(HOUR)
      await app.pass(DAY)
      expect(app.doneBy('stock').sort()).toEqual([2, 3, 4])
      expect([await app.unverified(), await app.status()]).toEqual([0, { concerns: [], notes: [] }])
    })

    it.each([
      ['a new version removes a handler', ['stock']],
      ['a new version removes the newest handler, and adds another', ['pay', 'mail']],
      ['a handler is renamed', ['pay', 'book']],
    ])('if %s', async (_, names) => {
      const app = await addStock()
      for (const group of ['g', 'other']) await app.write(group)
      await app.deploy(...names)
      await app.pass(MINUTE)
      await app.order('g', DAY)
      await app.order('g', DAY)
      expect(await app.alarms()).toEqual(QUIET)
    })

    it('after a canary of an hour that adds a handler', async () => {
      const app = await addStock()
      for (let step = 0; step < 6; step += 1) {
        await app.deploy('pay', 'stock', ...(step % 2 === 0 ? ['mail'] : []))
        await app.order('g', 10 * MINUTE)
      }
      await app.deploy('pay', 'stock', 'mail')
      await app.order('g', DAY)
      expect(await app.alarms()).toEqual(QUIET)
      expect(await app.verify(REPAIR)).toMatchObject({ repaired: 0, skipped: { 'shop/mail': 3 } })
    })
  })

  it('ends with every event after a new handler has thrown, was rolled back, set aside and fixed', async () => {
    const app = openDeployments(kind)
    await app.deploy('pay')
    await app.order('first', DAY)
    await app.deploy('pay', 'stock')
    app.failing.add('stock 2').add('stock 3')
    for (const group of ['ann', 'bob', 'ann', 'bob']) await app.order(group)
    await app.deploy('pay')
    const all = { ...ANN, select: { all: true } } as const
    expect(await app.act((system) => redrive(system, all))).toMatchObject({ done: 0 })

    const commands = (await app.status()).concerns.flatMap((one) => (one.kind === 'held' ? [one.command] : []))
    expect(new Set(commands)).toEqual(new Set(['redrive --handler shop/stock --set-aside']))
    await app.act((system) => redrive(system, { ...ANN, select: { handler: 'shop/stock' }, setAside: true }))
    await app.order('ann', 3 * HOUR)
    await app.order('bob')
    expect(app.doneBy('pay').sort()).toEqual([1, 2, 3, 4, 5, 6, 7])

    app.failing.clear()
    await app.deploy('pay', 'stock')
    expect(await app.act((system) => redrive(system, all))).toMatchObject({ kept: 0 })
    await app.verify({ ...REPAIR, force: true })
    await app.pass(DAY)
    expect(app.doneBy('stock').filter((key) => key % 2 === 0)).toEqual([2, 4, 6])
    expect(app.doneBy('stock').filter((key) => key % 2 === 1)).toEqual([3, 5, 7])
    expect([await app.unverified(), await app.status()]).toEqual([0, { concerns: [], notes: [] }])
  })
})

describe('a rollback takes away the only handler of a type', () => {
  /** With `isIdle`, the consumer gets no message after the rollback. */
  async function rollBack(ignore: readonly string[] = [], isIdle = false) {
    const { handler, runs } = createRecorder()
    const older = { handlers: [handler('pay')], ignore }
    const newer = { handlers: [handler('pay'), handler('stock', 'load.weighed')], ignore: [] }
    const world = await startLossySystem({ shop: older, audit: { handlers: [on('load.weighed', 'log', () => {})] } })
    for (const [step, version] of [older, newer, older].entries()) {
      world.release(version)
      if (!isIdle || step < 2) await world.deliver({})
      await world.deliver({ type: 'load.weighed', key: `${world.clock.now()}` })
      world.skip(DAY)
    }
    return { world, runs, newer }
  }

  it('fires the alarm although the consumer has not run since, and repairs the event', async () => {
    const { world, runs, newer } = await rollBack([], true)
    const queueUrls = world.system.consumers.map(({ queueUrl }) => queueUrl)
    const unverified = async (...handlers: readonly string[]) => {
      const consumers = world.system.consumers.map((one) => (one.name === 'shop' ? { ...one, handlers } : one))
      const run = { until: world.clock.now() + HOUR, queueUrls }
      return (await runVerifier({ ...world.system, consumers }, run)).unaccounted
    }
    expect(await unverified('shop/pay')).toBe(1)

    world.release(newer)
    await world.deliver({})
    expect(await unverified('shop/pay', 'shop/stock')).toBe(1)
    expect(await world.check({ repair: ANN, force: true })).toMatchObject({ repaired: 1 })
    await world.run()
    expect(runs.filter((run) => run.startsWith('stock'))).toHaveLength(2)
    expect(await unverified('shop/pay', 'shop/stock')).toBe(0)
  })

  it.each([[[]], [['load.weighed']]])(
    'reports the events that no longer reach the consumer (ignore: %j)',
    async (ignore) => {
      const { world, runs, newer } = await rollBack(ignore)
      expect(await world.check()).toMatchObject({ events: [{ consumer: 'shop', handlers: ['shop/stock'] }] })
      expect((await readStatus(world.system)).concerns.map(({ kind }) => kind)).toContain('rolled-back')

      world.release(newer)
      await world.deliver({})
      expect(await world.check({ repair: ANN, force: true })).toMatchObject({ repaired: 1 })
      await world.run()
      expect(runs.filter((run) => run.startsWith('stock'))).toHaveLength(2)
      expect(await world.check()).toMatchObject({ unaccounted: 0 })
    },
  )
})
