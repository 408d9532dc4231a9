import { describe, expect, it } from 'vitest'
import { createLedger, type HandlerContext, processOnce } from '../../../src/consumer/index.ts'
import { HOUR } from '../../support/durations.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const many = <T>(length: number, one: (n: number) => T): T[] => Array.from({ length }, (_, n) => one(n))
const events = (count: number) => many(count, (n) => ({ source: 'mail', type: 'mail.due', data: n }))
const commitOf = (count: number) => (ctx: HandlerContext) => ctx.commit([], { events: events(count) })

async function play(handle: (ctx: HandlerContext) => unknown) {
  const shop = openWiredShop({ handler: { maxAttempts: 3 }, ignore: ['mail.due'] })
  shop.handle = ({ ctx }) => handle(ctx)
  await shop.order(['a'])
  await shop.run(HOUR)
  return { runs: shop.runs.length, listed: await shop.listed() }
}

describe('a commit with too many actions', () => {
  it.each<[string, (ctx: HandlerContext) => unknown]>([
    ['throws the error', commitOf(100)],
    ['ignores the error', (ctx) => commitOf(100)(ctx).catch(() => {})],
    ['wraps the error', (ctx) => commitOf(100)(ctx).catch((cause) => Promise.reject(new Error('no', { cause })))],
    ['clears 51 timers', (ctx) => ctx.commit([], { cancels: many(51, (n) => ({ source: 'mail', timer: `t${n}` })) })],
  ])('is a dead letter after one run if the handler %s', async (_, handle) => {
    expect(await play(handle)).toEqual({ runs: 1, listed: ['a dead'] })
  })

  it('can be followed by a smaller one', async () => {
    expect(await play((ctx) => commitOf(100)(ctx).catch(() => commitOf(2)(ctx)))).toEqual({ runs: 1, listed: [] })
  })

  it('differs from another invalid commit, which is retried', async () => {
    expect(await play((ctx) => ctx.commit([{}]))).toEqual({ runs: 3, listed: ['a dead'] })
  })

  it('is a dead letter after one run in a worker', async () => {
    const kit = openWiredWorkers()
    await kit.write({ data: 'a' })
    const worker = kit.start([kit.handler('pay', (_, ctx) => commitOf(100)(ctx))], { outbox: kit.outbox })
    await kit.until(() => kit.isDead('a'))
    await worker.stop()
    expect(kit.runs).toEqual(['pay a'])
  })

  it('is a dead letter after one run on a standard queue', async () => {
    const shop = openWiredShop({ fifo: false, handler: { maxAttempts: 3 } })
    shop.handle = ({ ctx }) => commitOf(100)(ctx)
    await shop.order(['a'])
    await shop.run(HOUR)
    expect([shop.runs, await shop.listed()]).toEqual([['pay a'], ['a dead']])
  })

  it('is a dead letter after one run if the handler sends it with `transact`', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 3 } })
    shop.handle = () => shop.outbox.transact({ events: events(101).map((one, n) => ({ ...one, key: `k${n}` })) })
    await shop.order(['a'])
    await shop.run(HOUR)
    expect([shop.runs, await shop.listed()]).toEqual([['pay a'], ['a dead']])
  })

  it('exhausts `processOnce` after one run, with the count in its reason', async () => {
    const { direct, ledgerTable, clock, outbox } = openWiredShop()
    const ledger = createLedger({ client: direct.dynamo, tableName: ledgerTable, clock })
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const options = { consumer: 'c', handler: 'pay', eventId: 'e', outbox, clock, logger }
    expect(await processOnce(ledger, options, commitOf(100))).toMatchObject({
      status: 'exhausted',
      attempts: 1,
      reason: expect.stringContaining('room for 98 such events'),
    })
  })
})

describe('the error for too many actions', () => {
  type Kind = { group?: boolean; key?: boolean; writes?: number }

  /** Commits `size` events in one page, and returns the error's message. `next` is what each page passes. */
  async function refusalOf(size: number, { group, key, writes = 0 }: Kind, nexts: readonly unknown[] = ['more']) {
    const shop = openWiredShop()
    const TableName = shop.direct.outboxTable
    const commit = (ctx: HandlerContext, next: unknown) =>
      ctx.commit(
        many(size * writes, (n) => ({ Put: { TableName, Item: { pk: { S: `item-${n}` }, sk: { S: '-' } } } })),
        {
          events: events(size).map((one, n) => ({
            ...one,
            ...(group && { group: `g${n}` }),
            ...(key && { key: `k${n}` }),
          })),
          next,
        },
      )

    let message = ''
    await shop.write({ key: 'a' })
    shop.handle = async ({ ctx }) => {
      const page = shop.runs.length
      if (page < nexts.length) await ctx.commit([], { next: nexts[page - 1] })
      if (page === nexts.length) await commit(ctx, nexts.at(-1)).catch((error) => (message = error.message))
    }
    await shop.relayPending()
    await shop.deliver()
    return message
  }

  it.each<[Kind, string]>([
    [{ key: true }, '98 such events'],
    [{ group: true }, '49 such events'],
    [{ group: true, key: true }, '32 such events'],
    [{ group: true, key: true, writes: 1 }, '24 such events, with 1 write each'],
    [{ writes: 2 }, '32 such events, with 2 writes each'],
  ])('says how many events with %o fit into a page, and is right', async (kind, room) => {
    const most = Number.parseInt(room, 10)
    for (const size of [most + 1, 1000])
      expect(await refusalOf(size, kind)).toContain(`so a page has room for ${room}. Make each page smaller.`)
    expect(await refusalOf(most, kind)).toBe('')
  })

  it('advises pages only to a handler that has none', async () => {
    const kind = { group: true, key: true }
    expect(await refusalOf(40, kind, [undefined])).toContain(
      '40 for events + 40 for their groups + 40 for their keys + 1 for the ledger = 121 actions. A transaction can have at most 100, so a page has room for 32 such events. Commit one page at a time',
    )
    expect(await refusalOf(40, kind, ['last', undefined])).toMatch(/32 such events. Make each page smaller.$/)
  })
})
