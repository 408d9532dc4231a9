import { describe, expect, it } from 'vitest'
import type { HandlerContext } from '../../../src/consumer/index.ts'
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
})
