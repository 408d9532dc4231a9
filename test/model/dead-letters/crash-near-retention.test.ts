import { setImmediate as turn } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, type Run, type WiredShop } from '../../support/setups/wired-shop.ts'

const TIMEOUT = 15 * MINUTE
const keysUpTo = (count: number): string[] => Array.from({ length: count }, (_, n) => String(n + 1))

/** Queues the events of one group, and lets `days` pass without a consumer. */
async function openBacklog(events: number, days: number, options?: Parameters<typeof openWiredShop>[0]) {
  const handler = { onDeadLetter: 'continue', ...(options?.handler ?? { maxAttempts: 8 }) } as const
  const shop = openWiredShop({ timeoutMs: TIMEOUT, ...options, handler })
  for (const key of keysUpTo(events)) await shop.write({ key, group: 'g' })
  await shop.relayPending()
  shop.skip(days * DAY)
  return shop
}

const crash = (shop: WiredShop): Promise<never> => shop.crash()

function hang(shop: WiredShop): Promise<never> {
  shop.skip(TIMEOUT)
  return shop.crash()
}

/** Returns a handler whose concurrent calls all hang until the same timeout. */
function hangTogether(shop: WiredShop): () => Promise<never> {
  let isHanging = false
  return async () => {
    if (isHanging) return new Promise(() => {})
    isHanging = true
    await turn()
    isHanging = false
    return hang(shop)
  }
}

/** Lets the handler's timeout and its grace period pass, and never returns. */
async function ignoreTimeout(shop: WiredShop, timeoutMs: number): Promise<never> {
  await turn()
  shop.skip(timeoutMs)
  await turn()
  shop.skip(2000)
  return new Promise(() => {})
}

/** Receives the next batch as a function does that fails before it calls the consumer. */
function receiveInVain({ queue }: WiredShop): void {
  for (const { handle = '' } of queue.receive(10)) queue.changeVisibility(handle, 0)
}

/** Commits the next of `pages` pages, each of which takes `ms`. */
async function commitPage(shop: WiredShop, { ctx }: Run, pages: number, ms: number): Promise<void> {
  const page = Number(ctx.cursor ?? 1)
  shop.skip(ms)
  await ctx.commit([], page < pages ? { next: page + 1 } : {})
}

/** Fixes the handler, and redrives all dead letters. Returns the keys that this has handled. */
async function recover(shop: WiredShop): Promise<string[]> {
  const before = shop.done.length
  shop.fix()
  await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })
  await shop.run(HOUR)
  expect(await shop.listed()).toEqual([])
  return shop.done.slice(before).map((run) => run.replace('pay ', ''))
}

describe.each([
  ['crashes', crash],
  ['hangs', hang],
])('an event whose handler %s', (_, fault) => {
  const daily = { maxAttempts: 30, backoff: { firstSeconds: 3600, capSeconds: 86_400 } }

  it('becomes a dead letter before it expires, although it is retried only once a day', async () => {
    const shop = await openBacklog(3, 0, { handler: daily })
    shop.handle = ({ event }) => event.key === '1' && fault(shop)

    await shop.run(13.25 * DAY)
    expect(await shop.listed()).toEqual([])
    await shop.run(2 * HOUR)
    expect(await shop.listed()).toEqual(['1 dead'])
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(await recover(shop)).toEqual(['1'])
  })

  it("becomes a dead letter before it expires, and holds its group with `'hold'`", async () => {
    const shop = await openBacklog(3, 0, { handler: { ...daily, onDeadLetter: 'hold' } })
    shop.handle = ({ event }) => event.key === '1' && fault(shop)

    await shop.run(15 * DAY)
    expect(shop.done).toEqual([])
    expect(await recover(shop)).toEqual(['1', '2', '3'])
  })

  it('becomes a dead letter if the consumer returns after 13 days, and the backoff is an hour', async () => {
    const shop = await openBacklog(3, 13, {
      handler: { maxAttempts: 8, backoff: { firstSeconds: 3600, capSeconds: 86_400 } },
    })
    shop.handle = ({ event }) => event.key === '1' && fault(shop)

    await shop.run(2 * DAY)
    expect(await shop.listed()).toEqual(['1 dead'])
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
  })

  it('is handled in order if the fault ends while retries remain', async () => {
    const shop = await openBacklog(3, 0, { handler: daily })
    shop.handle = ({ event }) => event.key === '1' && fault(shop)

    await shop.run(12 * DAY)
    shop.fix()
    await shop.run(3 * DAY)
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })
})

describe('a backlog of one group near the end of the retention period', () => {
  it.each([
    ['the default backoff', {}],
    ['no backoff', { backoff: { firstSeconds: 0, capSeconds: 0 } }],
  ])('loses none of 100 events that hang, with %s', async (_, options) => {
    const shop = await openBacklog(100, 13.3, { handler: { maxAttempts: 100, ...options } })
    shop.handle = () => hang(shop)

    await shop.run(DAY)
    expect(await recover(shop)).toEqual(keysUpTo(100))
  })

  it.each([1, 8])(
    'loses none of 100 events that ignore their `timeoutSeconds`, with %i attempts',
    async (maxAttempts) => {
      const handler = { maxAttempts, timeoutSeconds: 300 }
      const shop = await openBacklog(100, 13.8, { handler, canExit: true })
      shop.handle = () => ignoreTimeout(shop, 300_000)

      await shop.run(DAY)
      expect(shop.runs).toHaveLength(10)
      expect(await recover(shop)).toEqual(keysUpTo(100))
    },
  )

  it('loses none of 100 events that hang after their commit', async () => {
    const shop = await openBacklog(100, 13.3)
    shop.handle = ({ ctx }) => ctx.commit([]).then(() => hang(shop))

    await shop.run(DAY)
    await recover(shop)
    expect(shop.runs).toEqual(expect.arrayContaining(keysUpTo(100).map((key) => `pay ${key}`)))
    expect(shop.runs).toHaveLength(100)
  })

  it('still calls the handler for the events behind one that fails its last attempt at once', async () => {
    const shop = await openBacklog(3, 13.9, { handler: { maxAttempts: 1 } })
    receiveInVain(shop)
    shop.failOnly('pay 1')

    await shop.run(DAY)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it('loses none of the 99 events behind a long job in pages, and a redrive continues that job', async () => {
    const shop = await openBacklog(100, 13.98)
    shop.handle = (run) => (run.event.key === '1' ? commitPage(shop, run, 5000, 2000) : shop.skip(500))

    // Each batch runs in a new process, which knows nothing of earlier slow calls.
    while (await shop.deliver()) shop.deploy()
    const pages = shop.runs.filter((run) => run === 'pay 1').length
    const handled = shop.done.filter((run) => run !== 'pay 1')
    expect(handled).toEqual(
      keysUpTo(100)
        .slice(10)
        .map((key) => `pay ${key}`),
    )

    const cursors: unknown[] = []
    shop.handle = ({ ctx }) => cursors.push(ctx.cursor) && ctx.commit([])
    await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })
    await shop.run(HOUR)
    expect(cursors).toEqual([pages + 1, ...Array(9).fill(undefined)])
    expect(await shop.listed()).toEqual([])
  })

  it('loses none of 100 events that each take most of an invocation', async () => {
    const shop = await openBacklog(100, 13.72)
    shop.handle = () => shop.skip(10 * MINUTE)

    await shop.run(DAY)
    await recover(shop)
    expect(shop.done.toSorted()).toEqual(
      keysUpTo(100)
        .map((key) => `pay ${key}`)
        .sort(),
    )
  })

  it('hands parked events that are too slow for their message over to a new one', async () => {
    const shop = await openBacklog(40, 0, { handler: { onDeadLetter: 'hold' } })
    await shop.run()
    await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })
    shop.skip(13.9 * DAY)
    shop.handle = () => shop.skip(10 * MINUTE)

    await shop.run(DAY)
    expect(await shop.listed()).toEqual([])
    expect(shop.done).toEqual(keysUpTo(40).map((key) => `pay ${key}`))
  })

  it('is handled in order by a fast handler, also if a broken function has received it before', async () => {
    const shop = await openBacklog(30, 13.99)
    receiveInVain(shop)
    shop.handle = () => shop.skip(500)

    await shop.run(DAY)
    expect(shop.done).toEqual(keysUpTo(30).map((key) => `pay ${key}`))
  })

  it('does not dead-letter events that were handled before a crash', async () => {
    const shop = await openBacklog(4, 13.9)
    shop.handle = ({ event }) => event.key === '3' && crash(shop)

    await shop.run(DAY)
    expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual(['3 dead', '4 dead'])
  })

  it('still retries a crashed event and finishes a job in pages before the last 2 %', async () => {
    const shop = await openBacklog(3, 13.6)
    shop.handle = (run) => {
      if (shop.runs.length === 1) return crash(shop)
      return run.event.key === '2' && commitPage(shop, run, 20, MINUTE)
    }

    await shop.run(DAY)
    expect(shop.done).toEqual(['pay 1', ...Array(20).fill('pay 2'), 'pay 3'])
    expect(await shop.listed()).toEqual([])
  })
})

describe('the last delivery before the end of the retention period', () => {
  it.each([
    ['a first delivery finishes a job in pages', false, 20, []],
    ['a redelivery ends a job after one page, however short', true, 1, ['1 dead']],
  ])('%s', async (_, isRedelivered, pages, listed) => {
    const shop = await openBacklog(2, 13.9)
    if (isRedelivered) receiveInVain(shop)
    shop.handle = (run) => run.event.key === '1' && commitPage(shop, run, 20, 100)

    await shop.run(DAY)
    expect(shop.runs).toEqual([...Array(pages).fill('pay 1'), 'pay 2'])
    expect(await shop.listed()).toEqual(listed)
  })

  it('is not assumed if the message is older than the configured retention', async () => {
    const shop = await openBacklog(1, 5)
    shop.deploy({ retentionSeconds: 4 * 86_400 })
    shop.handle = () => shop.runs.length === 1 && crash(shop)

    await shop.run(DAY)
    expect(shop.done).toEqual(['pay 1'])
  })

  it('spares a younger event of a slow group', async () => {
    const shop = await openBacklog(2, 13.9)
    await shop.write({ key: 'young', group: 'g' })
    await shop.relayPending()
    receiveInVain(shop)
    shop.handle = () => shop.skip(2000)

    await shop.run(DAY)
    expect(shop.done).toEqual(['pay 1', 'pay young'])
    expect(await shop.listed()).toEqual(['2 dead'])
  })

  it('ignores a slow call that began before the last 2 %', async () => {
    const shop = await openBacklog(2, 13.719)
    receiveInVain(shop)
    shop.handle = () => shop.skip(2 * MINUTE)

    await shop.run(DAY)
    expect(shop.done).toEqual(['pay 1', 'pay 2'])
  })

  it('keeps the reason why a message cannot be parsed', async () => {
    const shop = await openBacklog(1, 0)
    shop.send('{', 'shop/g')
    shop.skip(13.9 * DAY)
    receiveInVain(shop)
    shop.handle = () => shop.skip(2000)

    await shop.run(DAY)
    const { items } = await listDeadLetters(shop.direct)
    expect(JSON.stringify(items)).toContain('JSON')
    expect(JSON.stringify(items)).not.toContain('waited so long')
  })

  it('does not retry a crashed event for the sake of a younger one that was claimed early', async () => {
    const shop = await openBacklog(1, 1)
    await shop.write({ key: '2', group: 'g' })
    await shop.relayPending()
    const Item = { pk: { S: 'receipt' }, sk: { S: '-' } }
    shop.handle = ({ ctx }) => ctx.commit([{ Put: { TableName: shop.ledgerTable, Item } }])
    shop.consumer.once(asks('TransactWriteItems', '"done"'), () => turn().then(() => crash(shop)))
    await shop.deliver()
    expect(shop.rows.items().filter(({ status }) => status?.S === 'running')).toHaveLength(2)

    shop.skip(12.9 * DAY)
    await shop.run(DAY)
    expect(shop.runs).toEqual(['pay 1', 'pay 2'])
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it.each([
    ['a standard queue', { fifo: false }, () => undefined],
    ['five groups', {}, (key: string) => `g${Number(key) % 5}`],
    ['two handlers', { names: ['pay', 'ship'] }, () => 'g'],
  ])('loses none of 40 events that hang, with %s', async (_, options, groupOf) => {
    const shop = await openBacklog(0, 0, options)
    for (const key of keysUpTo(40)) await shop.write({ key, group: groupOf(key) })
    await shop.relayPending()
    shop.skip(13.9 * DAY)
    shop.handle = hangTogether(shop)

    await shop.run(DAY)
    expect(await recover(shop)).toEqual(expect.arrayContaining(keysUpTo(40)))
  })
})
