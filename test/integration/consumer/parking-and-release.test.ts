import { randomBytes } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { createLedger, on, permanentError } from '../../../src/consumer/index.ts'
import { createHoldReader } from '../../../src/ledger/dead-letters/hold-reader.ts'
import { readHold } from '../../../src/ledger/store/dynamo-reads.ts'
import { readLedgerEntry } from '../../../src/ledger/store/ledger-entries.ts'
import { discard, discardRelated, forget, listDeadLetters, redrive, replay, showEvent } from '../../../src/ops/index.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { asks, atEachRequest, followedBy, precededBy, refused, unanswered } from '../../support/faults/wire.ts'
import { lastingItems, runsOf, sharedBodies, writeLarge } from '../../support/setups/held-shop.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const NAMES = ['mail', 'ship', 'bill']
const numbered = (count: number): string[] => upTo(count).map((n) => `h${n}`)

/** Event 1 has died in the first handler, and the others are parked with a shared body. The handler is fixed. */
async function openHeld(events: number, names = NAMES, options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop({ names, ...options })
  shop.failOnly(`${names[0]} 1`)
  const ids = await writeLarge(shop, upTo(events))
  await shop.run(MINUTE)
  shop.fix()
  shop.done.length = 0
  const byId = (key: number) => ({ ...WHY, select: { ids: ids.slice(key - 1, key) } })
  return Object.assign(shop, { ids, byId, release: () => redrive(shop.system, byId(1)) })
}

async function expectNothingLeft(shop: WiredShop, where?: string): Promise<void> {
  await shop.run(2 * HOUR)
  expect(lastingItems(shop), where).toEqual([])
  expect(shop.queue.depth(), where).toMatchObject({ visible: 0, invisible: 0 })
}

describe('the cost of a hold', () => {
  it('counts the size of a parked event once, however many handlers it has', async () => {
    /** The kilobytes that parking and releasing one event write. An update costs the larger of the item's sizes. */
    const kilobytesFor = async (bytes: number): Promise<number> => {
      const shop = await openHeld(1, numbered(10))
      let total = 0
      shop.rows.onChange(({ before = {}, after = {} }) => {
        total += Math.ceil(Math.max(itemSize(before), itemSize(after)) / 1024)
      })
      await writeLarge(shop, [2], bytes)
      await shop.run()
      await shop.release()
      await expectNothingLeft(shop)
      return total
    }
    // Once to store it, and once to delete it.
    expect((await kilobytesFor(30_000)) - (await kilobytesFor(10))).toBeLessThanOrEqual(2 * 31)
  })

  it.each(['the first handler', 'all handlers'])('grows linearly with the handlers, if %s failed', async (failed) => {
    const requestsFor = async (names: readonly string[]): Promise<number> => {
      const shop = openWiredShop({ names })
      shop.failOnly(...runsOf(failed === 'all handlers' ? names : ['h1'], 1, 1))
      const [id] = await shop.order(upTo(4), 'g')
      shop.fix()
      await redrive(shop.system, { ...ANN, select: { ids: [id] } })
      await expectNothingLeft(shop)
      expect(shop.done.slice(names.length)).toEqual(runsOf(names, 2, 4))
      return shop.consumer.requests.length
    }
    expect((await requestsFor(numbered(40))) / (await requestsFor(numbered(4)))).toBeLessThanOrEqual(11)
  })

  it('is one transaction for parking a batch, and little more than one request for each run', async () => {
    const shop = await openHeld(1)
    shop.consumer.requests.length = 0
    await shop.order(upTo(11, 2), 'g')
    expect(shop.consumer.requests.filter(asks('TransactWriteItems')).length).toBeLessThanOrEqual(2)

    await shop.order(upTo(41, 12), 'g')
    await shop.release()
    shop.consumer.requests.length = 0
    await shop.run()
    expect(shop.done).toEqual(['mail 1', ...runsOf(NAMES, 2, 41)])
    expect(shop.consumer.requests.length).toBeLessThan(1.4 * shop.done.length)
  })

  describe('whose head waits for a namesake', () => {
    /** `ship` has a dead letter and stays. `mail` moves to the second queue. */
    async function openSplit(dead = 'ship 1', handler = {}, staying = ['ship']) {
      const shop = openWiredShop({ consumers: ['c', 'd'], names: ['ship', 'mail'], handler })
      const ledger = createLedger({
        client: shop.consumer.tap(shop.direct.dynamo),
        tableName: shop.ledgerTable,
        clock: shop.clock,
      })
      const deploy = (first: string[], second: string[]): void => {
        const handlers = second.map((name) =>
          on('order.placed', name, ({ key }) => void shop.done.push(`${name} ${key}`)),
        )
        shop.deploy({ names: first, each: { d: { name: 'c', ledger, handlers } } })
      }
      deploy([...staying, 'mail'], ['other'])
      shop.failOnly(dead)
      const [id] = await shop.order([1, 2], 'g')
      deploy(staying, ['mail'])
      const consumers = shop.system.consumers.map((one, n) => ({
        ...one,
        ledgerTable: shop.ledgerTable,
        handlers: [n === 0 ? 'c/ship' : 'c/mail'],
      }))
      const doneBy = (name: string): string[] => shop.done.filter((run) => run.startsWith(name))
      const options = { ...ANN, select: { ids: [id] }, outOfOrder: dead !== 'ship 1' }
      const system = { ...shop.system, consumers }
      return { shop, system, deploy, doneBy, release: () => redrive(system, options) }
    }

    it('is the same for each new event', async () => {
      const { shop, doneBy, release } = await openSplit()
      const requests: number[] = []
      for (const key of upTo(42, 3)) {
        shop.consumer.requests.length = 0
        await shop.order([key], 'g')
        requests.push(shop.consumer.requests.length)
      }
      expect(new Set(requests.slice(3)).size).toBe(1)
      expect(doneBy('mail')).toEqual(runsOf(['mail'], 1, 42))

      shop.fix()
      await release()
      await expectNothingLeft(shop)
      expect(doneBy('ship')).toEqual(runsOf(['ship'], 1, 42))
    })

    it('runs the parked events of a second handler first, once that has moved too', async () => {
      const { shop, deploy, doneBy } = await openSplit('ship 1', {}, ['ship', 'bill'])
      for (const key of [3, 4]) await shop.order([key], 'g')
      deploy(['ship'], ['mail', 'bill'])
      await shop.order([5], 'g')
      await shop.run(MINUTE)
      expect(doneBy('bill')).toEqual(runsOf(['bill'], 1, 5))
    })

    it('runs a passed position that `redrive --as` gives to the namesake', async () => {
      const { shop, system, deploy, doneBy } = await openSplit('ship 1', {}, ['ship', 'bill'])
      deploy(['ship'], ['mail', 'post'])
      for (const key of [3, 4]) await shop.order([key], 'g')
      await shop.run(MINUTE)
      const consumers = system.consumers.map((one, n) => ({
        ...one,
        handlers: n === 0 ? ['c/ship'] : ['c/mail', 'c/post'],
      }))
      // `other` has finished these events in that consumer, and `post` could be its new name too.
      await redrive(
        { ...system, consumers },
        { ...ANN, select: { handler: 'c/bill' }, as: 'c/post', outOfOrder: true, force: true },
      )
      await shop.run(MINUTE)
      expect(doneBy('post')).toContain('post 2')
    })

    it('is released in both consumers by a redrive of the group', async () => {
      const { shop, system, doneBy } = await openSplit()
      shop.fix()
      await redrive(system, { ...ANN, select: { all: true } })
      await expectNothingLeft(shop)
      expect([doneBy('ship'), doneBy('mail')]).toEqual([runsOf(['ship'], 1, 2), runsOf(['mail'], 1, 2)])
    })

    it.each([
      [{}, ['mail 1', 'mail 2']],
      [{ onDeadLetter: 'continue' }, ['mail 2', 'mail 1']],
    ])('skips no event of the moved handler that a replaced one has finished there, with %j', async (handler, runs) => {
      const { shop, doneBy, release } = await openSplit('mail 1', handler)
      shop.fix()
      await release()
      await expectNothingLeft(shop)
      expect([doneBy('other'), doneBy('mail')]).toEqual([['other 1', 'other 2'], runs])
    })
  })
})

describe('parking a batch', () => {
  it("stays below a transaction's 4 MB", async () => {
    const shop = openWiredShop({
      handler: { onDeadLetter: 'hold' },
      decode: ([key = '']) => ({ id: key, key, source: 'old', type: 'order.placed', data: null }),
    })
    shop.send('1', 'g')
    await shop.run()
    for (const key of upTo(7, 2)) shop.send(`${key}${randomBytes(720_000).toString('base64')}`, 'g')
    await shop.deliver()
    expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
    expect(await shop.listed()).toEqual(['1 dead', ...upTo(7, 2).map((key) => `${key} parked`)])
  })

  it('takes no later event along if it has failed for an earlier handler', async () => {
    const shop = await openHeld(1, ['mail', 'ship'])
    await writeLarge(shop, [2, 3])
    shop.consumer.once(asks('TransactWriteItems'), refused('AccessDeniedException'))
    await shop.run(HOUR)
    await shop.release()
    await expectNothingLeft(shop)
    expect(shop.done.filter((run) => run.startsWith('mail'))).toEqual(runsOf(['mail'], 1, 3))
  })

  it('strands no event if the dead letter is discarded just before the write', async () => {
    const shop = await openHeld(1, ['mail'])
    const parked = Promise.withResolvers<void>()
    const foundEmpty = Promise.withResolvers<void>()
    let discarding: Promise<unknown> | undefined
    // The command finds nothing to wake, and trims the hold only after the event is parked.
    shop.operator.once(
      asks('TransactWriteItems', '"#head"'),
      precededBy(() => {
        foundEmpty.resolve()
        return parked.promise
      }),
    )
    shop.consumer.once(asks('TransactWriteItems'), async (send) => {
      discarding = discard(shop.system, shop.byId(1))
      await foundEmpty.promise
      return send().finally(parked.resolve)
    })
    await shop.order([2], 'g')
    await discarding
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['mail 2'])
  })
})

describe('a parked event that dies during a release', () => {
  it('runs in its other handlers, and holds the later events', async () => {
    const shop = await openHeld(3)
    shop.failOnly('ship 2')
    await shop.release()
    await shop.run()
    expect(shop.done).toEqual(['mail 1', 'mail 2', 'bill 2'])
    expect(await shop.listed()).toEqual(['2 dead', '3 parked', '3 parked', '3 parked'])
    expect(sharedBodies(shop)).toHaveLength(1)

    shop.fix()
    await redrive(shop.system, shop.byId(2))
    await expectNothingLeft(shop)
    expect(shop.done.slice(3)).toEqual(['ship 2', ...runsOf(NAMES, 3, 3)])
  })

  it('is retried in its other handlers', async () => {
    const shop = await openHeld(3, NAMES, { handler: { maxAttempts: 2 } })
    shop.handle = (run) => run.event.key === '2' && (run.handler === 'mail' || run.ctx.attempt === 1) && fail(run)
    await shop.release()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['mail 1', 'ship 2', 'bill 2'])
  })

  it('leaves the next event parked, although its failed commit has claimed that one early', async () => {
    const shop = await openHeld(4, ['pay'])
    const Put = { TableName: shop.ledgerTable, Item: { pk: { S: 'x' }, sk: { S: 'x' } } }
    shop.handle = async ({ event, ctx }) => {
      if (event.key !== '3') return
      await ctx.commit([{ Put: { ...Put, ConditionExpression: 'attribute_exists(pk)' } }]).catch(() => {})
      throw permanentError('no')
    }
    await shop.release()
    await shop.run()
    expect(shop.consumer.requests.filter(asks('BatchExecuteStatement', shop.ids[3] ?? ''))).toHaveLength(2)
    expect(await shop.listed()).toEqual(['3 dead', '4 parked'])
    expect(shop.rows.get(shop.ids[3] ?? '', 'c/pay')).toMatchObject({ runs: { N: '0' }, attempts: { N: '0' } })
  })
})

describe('a release that has read ahead', () => {
  it('does not run an event that is discarded or erased meanwhile, and does not pause', async () => {
    const shop = await openHeld(8)
    shop.handle = async ({ handler, event }) => {
      if (`${handler} ${event.key}` !== 'mail 3') return
      await discard(shop.direct, { ...shop.byId(4), parked: true })
      await forget(shop.direct, { id: shop.ids[5] ?? '' }, { ...ANN, undelivered: true })
    }
    await shop.release()
    await shop.deliver()
    expect(shop.done).toEqual(['mail 1', ...runsOf(NAMES, 2, 8).filter((run) => !/[46]/.test(run))])
    await expectNothingLeft(shop)
  })

  it('keeps the order if `redrive --as` renames a position at any moment', () => {
    const open = async () => {
      const shop = await openHeld(4, ['ship', 'mail'])
      shop.deploy({ names: ['ship', 'mail', 'post'] })
      await shop.release()
      return shop
    }
    return atEachRequest(
      open,
      (shop) => shop.consumer,
      (shop) => shop.deliver(),
      async (shop, match, where) => {
        const rename = { ...ANN, as: 'c/post', select: { handler: 'c/mail' }, outOfOrder: true }
        shop.consumer.once(
          match,
          precededBy(() => redrive(shop.direct, rename)),
        )
        await expectNothingLeft(shop, where)
        const keys = shop.done.map((run) => Number(run.split(' ')[1]))
        expect(keys, where).toEqual(keys.toSorted())
        expect([...new Set(shop.done.map((run) => run.replace('post', 'mail')))], where).toEqual([
          'ship 1',
          ...runsOf(['ship', 'mail'], 2, 4),
        ])
      },
    )
  })

  it("drops its pages once the hold's token has changed", async () => {
    const shop = await openHeld(2, ['mail'])
    const table = { client: shop.direct.dynamo, tableName: shop.ledgerTable, clock: shop.clock }
    const { hold: id = '' } = (await readLedgerEntry(table, { id: shop.ids[1] ?? '', name: 'c/mail' }))?.row ?? {}
    const reader = createHoldReader(table)
    const firstName = async () => {
      const hold = await readHold(table, id)
      return (await reader.at(hold, hold.head)).key?.name
    }
    expect(await firstName()).toBe('c/mail')
    await redrive(shop.direct, { ...ANN, as: 'c/post', select: { handler: 'c/mail' } })
    expect(await firstName()).toBe('c/post')
  })

  it('runs replayed events at both of their positions', async () => {
    const shop = openWiredShop({ names: ['mail', 'ship'] })
    const [id = ''] = await writeLarge(shop, [1, 2, 3])
    await shop.relayPending()
    shop.skip(MINUTE)
    await replay(shop.system, { ...ANN, source: 'shop', group: 'g', consumer: 'c', handlers: ['c/ship'], force: true })
    shop.failOnly('mail 1')
    await shop.run(MINUTE)
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { ids: [id] } })
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['ship 1', 'mail 1', ...runsOf(['mail', 'ship'], 2, 3), ...runsOf(['ship'], 1, 3)])
  })

  it('reads and deletes large events in small pages', async () => {
    const shop = await openHeld(1)
    await writeLarge(shop, upTo(9, 2), 270_000)
    await shop.run()
    await shop.release()
    const readBytes: number[] = []
    shop.consumer.always(asks('BatchGetItem'), async (send) => {
      const answer = await send()
      const items: object[] = Object(answer).Responses[shop.ledgerTable]
      readBytes.push(items.reduce((sum, item) => sum + itemSize(item as never), 0))
      return answer
    })
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['mail 1', ...runsOf(NAMES, 2, 9)])
    expect(Math.max(...readBytes)).toBeLessThan(2 ** 20)
  })
})

describe('a shared body', () => {
  it('is what the commands show and send for each handler', async () => {
    const shop = await openHeld(2)
    expect(sharedBodies(shop)).toHaveLength(1)
    for (const { pk, sk } of shop.outboxRows.items()) shop.outboxRows.delete(pk?.S ?? '', sk?.S)

    const { items } = await listDeadLetters(shop.system, { data: true })
    expect(items.filter((item) => JSON.stringify(item).includes('secret-2!'))).toHaveLength(3)
    expect(JSON.stringify(await showEvent(shop.system, { id: shop.ids[1] ?? '' }, { data: true }))).toContain(
      'secret-2!',
    )
    await redrive(shop.system, { ...ANN, select: { all: true } })
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['mail 1', ...runsOf(NAMES, 2, 2)])
  })

  it('stays until its last handler is discarded', async () => {
    const shop = await openHeld(2)
    for (const name of NAMES.toReversed()) {
      expect(sharedBodies(shop)).toHaveLength(1)
      await discard(shop.system, { ...WHY, parked: true, select: { ...shop.byId(2).select, handler: `c/${name}` } })
    }
    expect(sharedBodies(shop)).toEqual([])
  })

  it('is deleted by `discard --related`', async () => {
    const shop = await openHeld(2)
    await discardRelated(shop.system, { id: shop.ids[1] ?? '' }, WHY)
    expect(sharedBodies(shop)).toEqual([])
  })

  it('is erased by `forget`, even if that is interrupted at any request and repeated', () => {
    const erase = (shop: Awaited<ReturnType<typeof openHeld>>) =>
      forget(shop.system, { id: shop.ids[1] ?? '' }, { ...ANN, undelivered: true })
    return atEachRequest(
      () => openHeld(2),
      (shop) => shop.operator,
      erase,
      async (shop, match, where) => {
        shop.operator.once(match, refused())
        await erase(shop).catch(() => erase(shop))
        expect(shop.inTables('secret-2'), where).toEqual([])
      },
      (request) => !asks('TransactWriteItems')(request),
    )
  })

  it.each([
    ['fails', () => refused()],
    ['loses its response', () => unanswered],
    ['is followed by a crash', (shop: WiredShop) => followedBy(shop.crash)],
  ])('reaches all handlers in order, and is deleted, even if any one request %s', (_, fault) => {
    const play = async (shop: Awaited<ReturnType<typeof openHeld>>): Promise<void> => {
      await shop.run(HOUR)
      await shop.release()
      await shop.run(HOUR)
    }
    const open = async () => {
      const shop = await openHeld(1, ['mail', 'ship'], { handler: { maxAttempts: 1 } })
      await writeLarge(shop, [2, 3, 4])
      shop.handle = ({ ctx }) => ctx.commit([])
      return shop
    }
    return atEachRequest(
      open,
      (shop) => shop.consumer,
      play,
      async (shop, match, where) => {
        const handled: string[] = []
        shop.rows.onChange(({ before, after }) => {
          if (after?.['status']?.S === 'done' && before?.['status']?.S !== 'done')
            handled.push(`${after.sk?.S?.slice(2)} ${after['event']?.M?.['key']?.S}`)
        })
        shop.consumer.once(match, fault(shop))
        await play(shop)
        await expectNothingLeft(shop, where)
        // If parking fails for one handler, the next handler of the same event is parked before it.
        expect(handled.toSorted(), where).toEqual(['mail 1', ...runsOf(['mail', 'ship'], 2, 4)].sort())
        expect(handled.map((run) => run.at(-1)).join(''), where).toBe('1223344')
      },
    )
  })
})
