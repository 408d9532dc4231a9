import { SendMessageBatchCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it, vi } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { eventOf, openShop, SEEDS } from './harness/shop.ts'

const [SEED = 1] = SEEDS
const REPAIR = 'verify --after-seconds 0 --repair'

/** The queue of `shop` loses six events. Then `confirm` moves to `Mail`, and a last event waits in both queues. */
async function loseAndMove() {
  const shop = openShop(SEED, (app) => ({
    consumers: { shop: { handlers: [app.charge(), app.confirm()] } },
  }))
  const place = async (name: string): Promise<void> => {
    const order = { name, n: shop.written.length, group: 'own' }
    await shop.perform(() => shop.publish(eventOf('order.placed', order)))
    await shop.pass(MINUTE, 0)
  }
  const enable = (...ids: readonly string[]) =>
    shop.deploy({ consumers: Object.fromEntries(ids.map((id) => [id, { isEnabled: true }])) })
  const lose = async (...ids: readonly string[]): Promise<void> => {
    for (const id of ids) shop.queuesOf(id).queue.purge()
    await shop.pass(10 * MINUTE, 0)
  }
  const repair = async (): Promise<unknown> => {
    const { planned } = await shop.json(`${REPAIR} --force`)
    const { repaired, unrepaired } = await shop.json(`${REPAIR} --force --yes`)
    expect({ repaired, unrepaired }).toEqual(planned)
    return planned
  }

  shop.traffic.isOn = false
  await place('handled')
  await shop.deploy({ consumers: { shop: { isEnabled: false } } })
  await shop.pass(2 * MINUTE, 0)
  for (let n = 1; n <= 6; n++) await place(`lost-${n}`)
  await lose('shop')
  const Mail = { name: 'shop', ledgerOf: 'shop', handlers: [shop.app.confirm()], isEnabled: false }
  await shop.deploy({ consumers: { shop: { handlers: [shop.app.charge()] }, Mail } })
  await place('last')
  const queued = (id: string): number => shop.messagesIn(shop.queuesOf(id).queue.name)
  return { shop, enable, lose, repair, queued }
}

describe('a repair of events from before and after a handler has moved', () => {
  it('sends them to the new queue in order', async () => {
    const { shop, enable, lose, repair } = await loseAndMove()
    await lose('shop', 'Mail')
    expect(await repair()).toEqual({ repaired: 8 })
    await enable('shop', 'Mail')
    expect(await shop.finish()).toEqual({})
  })

  it('keeps them if a later event waits in the new queue', async () => {
    const { shop, repair, queued } = await loseAndMove()
    shop.queuesOf('shop').queue.purge()
    expect(await repair()).toEqual({ repaired: 0, unrepaired: { overtaken: 8 } })
    expect([queued('shop'), queued('Mail')]).toEqual([0, 1])
  })

  it('keeps a later event of the new queue behind those that it keeps for the old one', async () => {
    const { enable, lose, repair, queued } = await loseAndMove()
    await enable('shop')
    await lose('Mail')
    expect(await repair()).toEqual({ repaired: 0, unrepaired: { overtaken: 7 } })
    expect(queued('Mail')).toBe(0)
  })

  it('keeps a later event of the new queue behind one that SQS has rejected', async () => {
    const { shop, lose, queued } = await loseAndMove()
    await lose('shop', 'Mail')
    const { sqs } = shop.simulator
    const { clientFor } = sqs
    vi.spyOn(sqs, 'clientFor').mockImplementation((process) => {
      const client = clientFor(process)
      const send = async (command: unknown, options?: object): Promise<unknown> => {
        const [entry] = (command instanceof SendMessageBatchCommand && command.input.Entries) || []
        if (!entry?.MessageBody?.includes('lost-1')) return client.send(command as never, options)
        return { Successful: [], Failed: [{ Id: entry.Id, Code: 'InvalidMessageContents', SenderFault: true }] }
      }
      return { send } as typeof client
    })

    expect(await shop.json(`${REPAIR} --force --yes`)).toMatchObject({ repaired: 0, unrepaired: { refused: 8 } })
    expect(queued('Mail')).toBe(0)
  })
})
