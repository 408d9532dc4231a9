import { describe, expect, it } from 'vitest'
import type { Handler } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'

const [SEED = 1] = SEEDS

/** What has become of the group's last event in the new queue. `none`: there is no later event. */
type Later = 'waits' | 'is retrying' | 'has run' | 'none'

/** The consumer `shop` has the handler `confirm`, which holds its groups, and the handlers in `staying`. */
async function openMover(staying: (app: Shop['app']) => readonly Handler[] = (app) => [app.charge()]) {
  const confirm = (app: Shop['app'], name: string): Handler => app.confirm(name, { onDeadLetter: 'hold' })
  const shop = openShop(SEED, (app) => ({
    consumers: { shop: { handlers: [...staying(app), confirm(app, 'confirm')] } },
  }))
  const { app } = shop
  const place = async (name: string, group = 'own', type = 'order.placed'): Promise<void> => {
    await shop.perform(() => shop.publish(eventOf(type, { name, n: shop.written.length, group })))
    await untilSent(shop)
    await shop.pass(MINUTE, 0)
  }
  shop.traffic.isOn = false
  await place('first', 'other')

  return {
    shop,
    place,
    die: async (): Promise<void> => {
      app.refused.add('confirm old')
      await place('old')
      shop.fix()
    },
    lose: async (): Promise<void> => {
      await shop.deploy({ consumers: { shop: { isEnabled: false } } })
      await shop.pass(2 * MINUTE, 0)
      await place('old')
      shop.queuesOf('shop').queue.purge()
      await shop.deploy({ consumers: { shop: { isEnabled: true } } })
    },
    rename: async (name: string): Promise<void> => {
      await shop.deploy({ consumers: { shop: { handlers: [...staying(app), confirm(app, name)] } } })
      await shop.pass(2 * MINUTE, 0)
      await place(`as-${name}-${shop.written.length}`, 'other')
    },
    move: async (name: string, later: Later, others: readonly Handler[] = []): Promise<void> => {
      await shop.pass(10 * MINUTE, 0)
      const handlers = [confirm(app, name), ...others]
      const left = staying(app).filter((one) => others.every((other) => other.name !== one.name))
      const Mail = { name: 'shop', ledgerOf: 'shop', handlers, isEnabled: later !== 'waits' }
      await shop.deploy({ consumers: { shop: { handlers: left }, Mail } })
      await shop.pass(3 * MINUTE, 0)
      if (later === 'is retrying') app.failing.add('confirm last')
      if (later !== 'none') await place('last')
      shop.fix()
    },
    /** Lets the new queue drain, and returns the group's events in the order in which the handler has run them. */
    drain: async (): Promise<readonly string[]> => {
      await shop.deploy({ consumers: { Mail: { isEnabled: true } } })
      await shop.pass(10 * MINUTE, 0)
      const own = shop.record.effects.filter(({ effect, group }) => effect === 'confirm' && group === 'own')
      return own.map(({ name }) => name)
    },
  }
}

const CASES: readonly (readonly [Later, number, readonly string[]])[] = [
  ['waits', 1, ['last']],
  ['is retrying', 1, ['last']],
  ['has run', 1, ['last']],
  ['none', 0, ['old']],
]

describe.for(['confirm', 'mail'])('a handler that has moved as %s', (name) => {
  it.for(CASES)('gets a missed event from `replay --missing` only in order: %s', async ([later, code, ran]) => {
    const { shop, rename, lose, move, drain } = await openMover()
    await rename(name)
    await lose()
    await move(name, later)
    const typed = await shop.type(`replay --missing --source shop --group own --handler shop/${name} --yes`, code)
    expect(typed.words.includes('overtaken')).toBe(code === 1)
    expect(await drain()).toEqual(ran)
  })
})

describe('a handler that was renamed and then moved', () => {
  it.for(CASES)('gets a held dead letter from `redrive --as` only in order: %s', async ([later, code, ran]) => {
    const { shop, die, rename, move, drain } = await openMover()
    await die()
    await rename('mail')
    await move('mail', later)
    const typed = await shop.type('redrive --handler shop/confirm --as shop/mail --yes', code)
    expect(typed.words.includes('a later event of its group has overtaken it')).toBe(code === 1)
    expect(await drain()).toEqual(ran)
  })

  it('gets a held dead letter by its id, although a later event is parked under its former name', async () => {
    const { shop, place, die, rename, move, drain } = await openMover()
    await die()
    await place('parked')
    await rename('mail')
    await move('mail', 'none')
    await shop.type(`redrive ${shop.written[1]?.id} --handler shop/confirm --as shop/mail --yes`)
    await shop.type('redrive --handler shop/confirm --as shop/mail --yes')
    expect(await drain()).toEqual(['old', 'parked'])
  })

  it.for([true, false])('gets a lost event from a repair, unless its former name is ahead: %s', async (isAhead) => {
    const { shop, place, lose, rename, move, drain } = await openMover((app) => [app.remind()])
    await rename('mail')
    await lose()
    await rename('confirm')
    if (isAhead) await place('last')
    await rename('mail')
    await move('mail', 'none')
    const { repaired, unrepaired } = await shop.json('verify --after-seconds 0 --repair --force --yes')
    expect({ repaired, unrepaired }).toEqual(isAhead ? { repaired: 0, unrepaired: { overtaken: 1 } } : { repaired: 1 })
    expect(await drain()).toEqual([isAhead ? 'last' : 'old'])
  })
})

describe('a redrive of a held dead letter after a move', () => {
  const REDRIVE = 'redrive --handler shop/confirm --yes'

  it('runs it before a later event of its own handler that waits in the new queue', async () => {
    const { shop, die, move, drain } = await openMover()
    await die()
    await move('confirm', 'waits')
    expect((await shop.type(REDRIVE)).words).not.toContain('can run after')
    expect(await drain()).toEqual(['old', 'last'])
  })

  it.for([true, false])('warns of a queued later event only if its handler has moved too: %s', async (hasMoved) => {
    const remind = (app: Shop['app']): Handler => app.remind('remind', { onDeadLetter: 'hold' })
    const { shop, place, die, move } = await openMover((app) => [app.charge(), remind(app)])
    await die()
    await move('confirm', 'waits', hasMoved ? [remind(shop.app)] : [])
    await shop.deploy({ consumers: { shop: { isEnabled: false } } })
    await shop.pass(2 * MINUTE, 0)
    await place('reminder', 'own', 'order.reminder')
    expect((await shop.type(REDRIVE)).words.includes('shop/confirm can run after shop/remind')).toBe(hasMoved)
  })
})
