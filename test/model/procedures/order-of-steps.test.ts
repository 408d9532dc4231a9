import { describe, expect, it } from 'vitest'
import { type HandleFunction, on, permanentError } from '../../../src/consumer/index.ts'
import { createPublisher } from '../../../src/relay/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { idOf, placeInGroup, untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

/* Procedures in which a step does harm if it comes too early. */

const [SEED = 1] = SEEDS

const namesOf = ({ record }: Shop, effect: string): string[] =>
  record.effects.filter((one) => one.effect === effect).map(({ text }) => text.slice(effect.length + 1))

describe('a handler that works in pages is renamed, and its events are replayed to the new name', () => {
  /** The first of two orders has died on its second page. The queue is not read until both commands have ended. */
  async function renameAndReplay(when: 'before the redrive' | 'after the redrive'): Promise<string[]> {
    const finished: string[] = []
    let isBroken = true
    const named = (name: string) => {
      const work: HandleFunction = async ({ data }, { cursor, commit }) => {
        if (cursor === undefined) return await commit([], { next: { page: 2 } })
        if (isBroken) throw permanentError('refused')
        finished.push((data as Order).name)
        return await commit([])
      }
      return { handlers: [on('order.placed', name, work, { onDeadLetter: 'hold' })] }
    }
    const shop = openShop(SEED, () => ({ consumers: { shop: named('confirm') } }))
    shop.traffic.isOn = false
    await placeInGroup(shop, 'first', 'second')
    isBroken = false
    await shop.deploy({ consumers: { shop: { ...named('send-confirmation'), isEnabled: false } } })

    const page = await shop.read('guides/changes.md#rename-a-handler')
    const replay = () =>
      shop.type('replay --missing --source shop --handler shop/send-confirmation --scan --yes', 'any')
    if (when === 'before the redrive') await replay()
    await page.confirm('redrive --handler shop/confirm --as')
    if (when === 'after the redrive') await replay()
    await shop.deploy({ consumers: { shop: { isEnabled: true } } })
    await shop.pass(10 * MINUTE)
    return finished
  }

  it('the group keeps its order if the replay follows the redrive', async () => {
    expect(await renameAndReplay('after the redrive')).toEqual(['first', 'second'])
  })

  it('a held group also keeps it if the replay is still queued', async () => {
    expect(await renameAndReplay('before the redrive')).toEqual(['first', 'second'])
  })
})

describe('events that no route has sent to a consumer are replayed while another destination is down', () => {
  /** Both events of a group are pending. No destination has accepted `first`, and a queue has accepted `second`. */
  async function sendMissed(waits: boolean): Promise<string[]> {
    const types = ['day.opened', 'cart.filled', 'order.placed']
    let isDown = false
    const to = createPublisher({
      name: 'partner',
      send: async () => (isDown ? { status: 'failed', reason: 'down' } : { status: 'accepted' }),
    })
    const shop = openShop(SEED, (app) => ({
      routes: () => [{ source: 'shop', to }],
      consumers: { books: { route: { source: 'books' }, handlers: [app.handler(types, 'book')] } },
    }))
    shop.traffic.isOn = false
    // The replay needs a ledger that is in use.
    await shop.perform(() => shop.publish(eventOf('day.opened', { name: 'opened', n: 0 }, { source: 'books' })))
    await untilSent(shop)
    isDown = true
    await shop.perform(() => shop.publish(eventOf('cart.filled', { name: 'first', n: 0, group: 'own' })))
    await shop.place('own', 'second')
    await shop.pass(10 * MINUTE)

    const page = await shop.read('guides/changes.md#send-missed-events')
    page.says('If order matters, also wait until `status` reports no old pending row')
    const pending = async () => (await shop.type('status', 'any')).words
    const replay = () => shop.type('replay --missing --source shop --handler books/book --from 2h --scan --yes', 'any')
    expect(await pending()).toMatch(/pending 2 rows, the oldest/)
    if (!waits) await replay()
    isDown = false
    await untilSent(shop)
    expect(await pending()).toContain('pending 0 rows')
    await replay()
    await shop.pass(MINUTE)
    return namesOf(shop, 'book')
  }

  it('they keep their order if you wait until no row is pending', async () => {
    expect(await sendMissed(true)).toEqual(['opened', 'first', 'second'])
  })

  it('control: otherwise the accepted event runs first, and the second replay keeps the earlier one', async () => {
    expect(await sendMissed(false)).toEqual(['opened', 'second'])
  })
})

describe('a paused handler has two wrong events', () => {
  async function discard(resumes: 'after all' | 'after each'): Promise<string[]> {
    const shop = openShop(SEED)
    shop.traffic.isOn = false
    for (const name of ['duplicates', 'timers', 'wrong-data'])
      (await shop.read(`operate/repair-${name}.md`)).says('(bad-release.md#resume-and-check)')
    const page = await shop.read('operate/bad-release.md#resume-and-check')
    page.says('finish the pauses and discards for all batches before you resume a handler')
    await shop.type('pause shop/confirm --reason "bad release" --yes')
    await shop.pass(MINUTE)
    await placeInGroup(shop, 'wrong', 'also-wrong', 'right')

    const resume = async (): Promise<void> => {
      await shop.type('resume shop/confirm --yes')
      await shop.pass(10 * MINUTE)
    }
    const stop = (order: string) =>
      shop.type(`discard ${idOf(shop, order)} --unfinished --handler shop/confirm --reason wrong --scan --yes`, 'any')
    await stop('wrong')
    if (resumes === 'after each') await resume()
    await stop('also-wrong')
    if (resumes === 'after all') await resume()
    return namesOf(shop, 'confirm')
  }

  it('neither runs if you discard both before you resume', async () => {
    expect(await discard('after all')).toEqual(['right'])
  })

  it('control: the second runs if you resume after the first', async () => {
    expect(await discard('after each')).toEqual(['also-wrong', 'right'])
  })
})

describe('an order is canceled after a correction has refunded a part of it', () => {
  /** Returns what the customer has paid in the end. `isRefunded` is the check of the existing handler. */
  async function correctAndCancel(isRefunded: (refunds: readonly string[]) => boolean): Promise<number> {
    const provider = { cents: 70_000, refunds: [] as string[] }
    const refund = on(['order.corrected', 'order.canceled'], 'refund', ({ type }) => {
      if (type === 'order.canceled' && isRefunded(provider.refunds)) return
      provider.cents = type === 'order.corrected' ? 700 : 0
      provider.refunds.push(type)
    })
    const shop = openShop(SEED, () => ({ consumers: { shop: { handlers: [refund] } } }))
    shop.traffic.isOn = false
    const page = await shop.read('operate/repair-wrong-data.md#2-deploy-handlers-for-the-correction')
    page.says('Check that your existing handlers cope with a corrected order')
    const events = ['order.corrected', 'order.canceled'].map((type, n) => eventOf(type, { name: type, n, group: '17' }))
    await shop.perform(() => shop.publish(...events))
    await shop.pass(MINUTE)
    return provider.cents
  }

  it('the rest is refunded if the handler looks for its own refund', async () => {
    expect(await correctAndCancel((refunds) => refunds.includes('order.canceled'))).toBe(0)
  })

  it('control: nothing is refunded if it looks for any refund', async () => {
    expect(await correctAndCancel((refunds) => refunds.length > 0)).toBe(700)
  })
})
