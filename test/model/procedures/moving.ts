import { expect } from 'vitest'
import type { Handler, HandlerOptions } from '../../../src/consumer/index.ts'
import type { OutboxStatus } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Shop } from './harness/shop.ts'
import type { DeployedConsumer } from './harness/stack.ts'

export const NAME = 'send-confirmation'
export const MOVED = `shop/${NAME}`
export const BRIEFLY = { orders: 4 }

/** The handler that moves. It holds its groups, writes follow-up events, and receives timers. */
export const moving = (app: Shop['app'], options: HandlerOptions = {}, name = NAME): Handler[] => [
  app.charge(name, options),
  app.remind(name, { onDeadLetter: 'hold', ...options }),
]
export const staying = (app: Shop['app']): Handler[] => [app.confirm(), app.checkStock()]

const typesOf = (handlers: readonly Handler[]): string[] => handlers.flatMap(({ types }) => types)

/** The steps of "Move a handler to another consumer", from the consumer `from` to a new one with the id `Mail`. */
export async function openMove(shop: Shop, moves: (handler: Handler) => boolean, from = 'shop') {
  const page = await shop.read('guides/changes.md#move-a-handler-to-another-consumer')
  const old = shop.stack().consumers[from] as DeployedConsumer
  const { moved = [], left = [] } = Object.groupBy(old.handlers, (one) => (moves(one) ? 'moved' : 'left'))
  const isMoved = ({ name }: { readonly name: string }): boolean => moved.some((one) => name === `${from}/${one.name}`)
  return {
    page,
    old,
    addConsumer: (changes: Partial<DeployedConsumer> = {}): Promise<void> => {
      page.says('Add the new consumer with the handlers that move, and keep them in the old one too')
      page.says('Deploy it with its event source mapping disabled')
      const ledger = left.length > 0 ? { ledgerOf: from } : { ledgerTable: `${from}-ledger` }
      const Mail = { ...old, ...ledger, handlers: moved, isEnabled: false, ...changes }
      return shop.deploy({ consumers: { Mail } }, BRIEFLY)
    },
    /** `meanwhile` runs after each look at `status` that says to wait. Returns the number of such looks. */
    drain: async (meanwhile: () => unknown = () => shop.app.failing.clear()): Promise<number> => {
      page.says('Wait three minutes')
      page.says('no queued or in-flight message in the old queue, and no retrying, waiting or paused handler among')
      for (let looks = 0; looks < 10; looks++) {
        await shop.pass(3 * MINUTE, 2)
        const { consumers, handlers, pauses }: OutboxStatus = await shop.json('status')
        const { visible = 1, inFlight = 1 } =
          consumers.find(({ queue }) => queue.queueUrl === shop.queuesOf(from).queue.url)?.queue ?? {}
        const isBusy = handlers.some((one) => isMoved(one) && one.retrying + one.waiting > 0) || pauses.some(isMoved)
        if (visible + inFlight === 0 && !isBusy) return looks
        await meanwhile()
      }
      return expect.unreachable('the old queue does not drain')
    },
    switchOver: async (): Promise<void> => {
      page.says('Enable the new mapping, change the old consumer as follows, and deploy')
      page.says('Add the types that it no longer handles to its `ignore`')
      const ignore = typesOf(moved).filter((type) => !typesOf(left).includes(type))
      if (left.length > 0)
        return shop.deploy({ consumers: { [from]: { handlers: left, ignore }, Mail: { isEnabled: true } } }, BRIEFLY)
      page.says('If all handlers move, keep them, and disable its mapping')
      await shop.deploy({ consumers: { [from]: { isEnabled: false }, Mail: { isEnabled: true } } }, BRIEFLY)
      page.says('Remove that consumer only in the next deployment, and then delete its queues')
      await shop.deploy({ consumers: { [from]: undefined } }, BRIEFLY)
      await shop.pass(MINUTE, 1)
      for (const queue of Object.values(shop.queuesOf(from))) queue.purge()
    },
  }
}
