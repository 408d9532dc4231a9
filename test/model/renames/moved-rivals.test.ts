import { describe, expect, it } from 'vitest'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { openShop, type Shop } from '../procedures/harness/shop.ts'

/* `mail` moves to a namesake, where it gets its own delivery of each event. Its work must not stand in for another's. */

type Names = readonly string[]

const QUIETLY = { orders: 0 }

/** A name such as `send:mail` is the handler `send`, which does the work `mail`. */
const handlersOf = (app: Shop['app'], names: Names) =>
  names.map((spec) => {
    const [name = '', effect = name] = spec.split(':')
    return app.handler('order.placed', name, { effect })
  })

const deploy = (shop: Shop, id: 'shop' | 'Mail', names: Names): Promise<void> =>
  shop.deploy({ consumers: { [id]: { handlers: handlersOf(shop.app, names) } } }, QUIETLY)

async function place(shop: Shop, group: string | undefined, ...orders: Names): Promise<void> {
  for (const order of orders) await shop.place(group, order)
  await shop.pass(MINUTE, 0)
}

/** Each version runs one event. */
async function start(...versions: readonly Names[]): Promise<Shop> {
  const shop = openShop(1, () => ({ consumers: { shipping: undefined } }))
  shop.traffic.isOn = false
  shop.owes['order.placed'] = []
  for (const [n, names] of versions.entries()) {
    await deploy(shop, 'shop', names)
    await place(shop, undefined, `first${n}`)
  }
  return shop
}

const addNamesake = (shop: Shop): Promise<void> => {
  const Mail = { name: 'shop', ledgerOf: 'shop', handlers: handlersOf(shop.app, ['mail']), isEnabled: false }
  return shop.deploy({ consumers: { Mail } }, QUIETLY)
}

/** `left` are the handlers of the first consumer afterward. */
const switchOver = (shop: Shop, left: Names): Promise<void> =>
  shop.deploy({ consumers: { shop: { handlers: handlersOf(shop.app, left) }, Mail: { isEnabled: true } } }, QUIETLY)

async function move(shop: Shop, left: Names): Promise<void> {
  await addNamesake(shop)
  await switchOver(shop, left)
}

const done = ({ record }: Shop, work: string): Names =>
  record.effects.filter(({ effect, name }) => effect === work && !name.startsWith('first')).map(({ name }) => name)

const deadLetters = async (shop: Shop): Promise<Names> =>
  (await shop.json('dead-letters --each')).items.map(({ handler, key }: Record<string, string>) => `${handler} ${key}`)

describe('a handler that is added sixty days after the move', () => {
  it.each([
    ['its own', 'invoice'],
    ["another handler's", 'ship'],
  ])('runs the events that are released behind %s dead letter', async (_, failing) => {
    const shop = await start(['ship', 'mail'])
    await move(shop, ['ship'])
    await place(shop, undefined, 'first-moved')
    await shop.pass(60 * DAY, 0)
    await deploy(shop, 'shop', ['ship', 'invoice'])

    shop.app.refused.add(`${failing} a`)
    await place(shop, 'g', 'a', 'b', 'c', 'd')
    shop.fix()
    await shop.type('redrive --all --yes')
    await shop.pass(2 * MINUTE, 0)

    for (const work of ['invoice', 'ship', 'mail']) expect(done(shop, work), work).toEqual([...'abcd'])
  })
})

describe('a handler that is added with the move', () => {
  it.each<[string, Names, Names]>([
    ['beside one that stays', ['ship', 'mail'], ['ship', 'invoice']],
    ['in its place, so that both queues have run the same version', ['mail'], ['invoice']],
  ])('runs each event of the first hour, %s', async (_, before, after) => {
    const shop = await start(before)
    await move(shop, after)
    // The namesake is ahead.
    await shop.deploy({ consumers: { shop: { isEnabled: false } } }, QUIETLY)
    await place(shop, 'g', 'a', 'b')
    await shop.deploy({ consumers: { shop: { isEnabled: true } } }, QUIETLY)
    await place(shop, 'g', 'c', 'd')

    expect(done(shop, 'invoice')).toEqual([...'abcd'])
    expect(done(shop, 'mail')).toEqual([...'abcd'])
  })

  it('does not stop at a dead letter or a retry of the moved handler', async () => {
    const shop = await start(['ship', 'mail'])
    await move(shop, ['ship', 'invoice'])
    shop.app.refused.add('mail a')
    shop.app.failing.add('mail b')
    await place(shop, undefined, 'a', 'b')

    expect(done(shop, 'invoice').toSorted()).toEqual(['a', 'b'])
    expect(await deadLetters(shop)).toEqual(['shop/mail a'])
  })

  it('still skips an event that the moved handler had finished in this queue', async () => {
    const shop = await start(['ship', 'mail'])
    await addNamesake(shop)
    shop.app.failing.add('ship a')
    await place(shop, 'g', 'a')
    await switchOver(shop, ['ship', 'invoice'])
    shop.fix()
    await shop.pass(10 * MINUTE, 0)

    expect(['ship', 'mail', 'invoice'].map((work) => done(shop, work))).toEqual([['a'], ['a'], []])
  })
})

describe('a handler that is renamed', () => {
  it('with the move of another has no dead letter', async () => {
    const shop = await start(['ship', 'mail'])
    await move(shop, ['send:ship'])
    await place(shop, 'g', 'a', 'b')

    expect(done(shop, 'ship')).toEqual(['a', 'b'])
    expect(await deadLetters(shop)).toEqual([])
  })

  it('after its move does not repeat an event that waits in the new queue, and that it had finished in the old one', async () => {
    const shop = await start(['ship', 'mail'])
    await addNamesake(shop)
    await place(shop, 'g', 'a')
    const [held] = shop.queuesOf('Mail').queue.receive(1, 30 * MINUTE)
    expect(held?.body).toContain('"a"')
    await switchOver(shop, ['ship'])
    await place(shop, 'h', 'b')
    await deploy(shop, 'Mail', ['send:mail'])
    await shop.pass(HOUR, 0)

    expect(done(shop, 'mail')).toEqual(['a', 'b'])
    expect(await deadLetters(shop)).toEqual(['shop/send a'])
  })
})

describe('a handler that was the newest', () => {
  async function awaitedAfter(shop: Shop): Promise<Names> {
    await shop.pass(3 * HOUR, 0)
    await place(shop, undefined, 'late')
    const { words } = await shop.type('status', 'any')
    const awaited = [...new Set(words.match(/(?<=shop\/)\w+(?= is awaited)/g))]
    expect((await shop.json('verify --after-seconds 0')).ok).toBe(awaited.length === 0)
    return awaited
  }

  it('is not awaited after it has moved, and was renamed there', async () => {
    const shop = await start(['ship'], ['ship', 'mail'])
    await move(shop, ['ship'])
    await place(shop, undefined, 'a')
    await deploy(shop, 'Mail', ['send:mail'])
    expect(await awaitedAfter(shop)).toEqual([])
  })

  it.each<[string, Names, Names]>([
    ['renamed', ['mail'], ['send']],
    ['merged', ['mail', 'sms'], ['send']],
  ])('is not awaited after it was %s and removed', async (_, added, renamed) => {
    const shop = await start(['ship'], ['ship', ...added], ['ship', ...renamed], ['ship'])
    expect(await awaitedAfter(shop)).toEqual(['send'])

    await shop.type('discard --handler shop/send --retrying --parked --reason removed --yes')
    await place(shop, undefined, 'a')
    expect(await shop.json('verify --after-seconds 0')).toMatchObject({ ok: true })
  })

  it('is awaited after a rollback, even once a newer version has added another handler', async () => {
    const shop = await start(['ship'], ['ship', 'mail'], ['ship'])
    expect(await awaitedAfter(shop)).toEqual(['mail'])

    await deploy(shop, 'shop', ['ship', 'invoice'])
    await place(shop, undefined, 'a')
    expect((await shop.type('status', 'any')).words).toContain('shop/mail is awaited')
  })

  it('owes the events of a rollback if it returns under its first name', async () => {
    const shop = await start(['ship'], ['ship', 'mail'], ['ship', 'send'], ['ship'])
    await awaitedAfter(shop)
    await deploy(shop, 'shop', ['ship', 'mail'])
    await place(shop, undefined, 'a')
    expect(JSON.stringify((await shop.json('verify --after-seconds 0')).events)).toContain('shop/mail')
  })
})
