import { expect } from 'vitest'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { asks, atEachRequest, followedBy, type Match, precededBy } from '../faults/wire.ts'
import { openWiredShop, type Run } from './wired-shop.ts'

export const COMMIT: Match = asks('TransactWriteItems', '"effects"')

export type OrderedGroup = Awaited<ReturnType<typeof openOrderedGroup>>

/** A wired shop whose queue has the events 1, 2, … of one group. Its handlers commit one effect each. */
export async function openOrderedGroup(count: number, options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop(options)
  /** The committed effects in order, as `handler key`. */
  const effects: string[] = []
  shop.fake
    .createTable(createTableInput('effects', LEDGER_TABLE))
    .onChange(({ after }) => void effects.push(after?.['pk']?.S ?? ''))
  /** With `fails`, the condition of the effect does not hold. */
  const commit = ({ handler, event, ctx }: Run, fails = false): Promise<unknown> => {
    const Item = { pk: { S: `${handler} ${event.key}` }, sk: { S: shop.clock.id() } }
    return ctx.commit([
      { Put: { TableName: 'effects', Item, ...(fails && { ConditionExpression: 'attribute_exists(pk)' }) } },
    ])
  }
  shop.handle = commit
  const ids = ['']
  for (let key = 1; key <= count; key++) ids.push(await shop.write({ key: String(key), group: 'g' }))
  await shop.relayPending()
  return Object.assign(shop, { effects, commit, id: (key: number): string => ids[key] ?? '' })
}

/**
 * Kills the consumer before and after each request of a batch of one group, and lets `finish` handle what is left. `pay`
 * commits, and `ship` only returns. The first commit of the third event fails, so the batch also has a withdrawal.
 */
export async function killAtEachRequest(finish: (shop: OrderedGroup) => Promise<void>): Promise<void> {
  const open = async (): Promise<OrderedGroup> => {
    const shop = await openOrderedGroup(4, { names: ['ship', 'pay'], handler: { maxAttempts: 2 } })
    shop.handle = (run) => run.handler === 'pay' && shop.commit(run, run.event.key === '3' && run.ctx.attempt === 1)
    return shop
  }
  for (const moment of [precededBy, followedBy])
    await atEachRequest(
      open,
      ({ consumer }) => consumer,
      (shop) => shop.deliver(),
      async (shop, match, where) => {
        // The first request is sent before `deliver` listens for a crash.
        shop.consumer.once(
          match,
          moment(() => Promise.resolve().then(shop.crash)),
        )
        await shop.deliver()
        await finish(shop)
        expect(shop.effects, where).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 4'])
        const keys = shop.runs.map((run) => run.at(-1))
        expect(keys, where).toEqual(keys.toSorted())
        expect(new Set([...shop.done, ...shop.effects]).size, where).toBe(8)
        const attempts = (name: string): string =>
          [1, 2, 3, 4].map((key) => shop.rows.get(shop.id(key), name)?.['attempts']?.N).join()
        expect([attempts('c/ship'), attempts('c/pay')], where).toEqual(['0,0,0,0', '0,0,1,0'])
        expect(shop.queue.depth(), where).toMatchObject({ visible: 0, invisible: 0 })
        expect(await shop.listed(), where).toMatchObject([])
      },
    )
}
