import { describe, expect, it } from 'vitest'
import { discard, forget, listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { transactionCanceled } from '../../../support/faults/faults.ts'
import { asks, atEachRequest, precededBy, readsIndex, refused, unanswered } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, entriesRefused, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { ...ANN, select: { all: true } } as const
const RENAME = { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge' }

describe('a failed redrive', () => {
  describe.each([
    ['the messages of a batch', entriesRefused],
    ['the whole request', refused()],
  ])('in which SQS rejects %s', (_, fault) => {
    it.each([
      ['stored in the ledger and the DLQ', false],
      ['stored only in the DLQ', true],
    ])("does not lose a renamed handler's dead letters %s", async (_, withoutLetters) => {
      const shop = openWiredShop({ withoutLetters, handler: CONTINUE })
      await shop.order([1, 2], 'g')
      shop.fix()
      shop.deploy({ names: ['charge'] })
      shop.operator.once(asks('SendMessage'), fault)
      const first = await redrive(shop.system, RENAME).catch(() => ({ done: 0 }))
      await shop.run(HOUR)
      expect([first.done, shop.done]).toEqual([0, []])
      expect(await shop.listed()).toHaveLength(2)
      expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 2, kept: 0 })
      await shop.run()
      expect(shop.done).toEqual(['charge 1', 'charge 2'])
      expect(await shop.listed()).toEqual([])
    })

    it('does not lose a malformed dead letter that has no event id', async () => {
      const shop = openWiredShop()
      shop.send('not an event')
      await shop.run()
      shop.operator.once(asks('SendMessage'), fault)
      await redrive(shop.system, ALL).catch(() => {})
      shop.deadLetters.purge()
      expect(await shop.listed()).toHaveLength(1)
    })
  })
})

describe('a dead letter whose ledger row is missing', () => {
  async function withoutRow() {
    const shop = openWiredShop()
    const [id] = await shop.order([1], 'g')
    shop.rows.delete(id, 'c/pay')
    shop.fix()
    return { shop, id }
  }

  it.each([
    { all: true },
    { handler: 'c/pay' },
    { handler: 'c' },
    { source: 'shop', group: 'g' },
    { failure: 'unknown' },
  ] as const)('is skipped by a redrive with the filter %j', async (select) => {
    const { shop } = await withoutRow()
    expect(await redrive(shop.system, { ...ANN, select, dryRun: true })).toMatchObject({ planned: 0, kept: 1 })
    expect(await redrive(shop.system, { ...ANN, select })).toMatchObject({ done: 0, kept: 1 })
    await shop.run(HOUR)
    expect(shop.done).toEqual([])
    expect(await shop.listed()).toEqual(['1 unknown'])
  })

  it('is skipped by a redrive to a renamed handler', async () => {
    const { shop } = await withoutRow()
    shop.deploy({ names: ['charge'] })
    expect(await redrive(shop.system, RENAME)).toMatchObject({ done: 0, kept: 1 })
    await shop.run(HOUR)
    expect(shop.done).toEqual([])
  })

  it('runs only once if an operator redrives it twice by id', async () => {
    const { shop, id } = await withoutRow()
    for (const _ of [1, 2]) await redrive(shop.system, { ...ANN, select: { ids: [id] } })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
    expect(await shop.listed()).toEqual([])
  })

  it('does not run after a discard, even if its DLQ message is moved back to the queue', async () => {
    const { shop, id } = await withoutRow()
    shop.operator.once(asks('DeleteMessage'), entriesRefused)
    await discard(shop.system, { ...WHY, select: { ids: [id] } })
    expect(shop.moveCopies()).toBe(1)
    await shop.run(HOUR)
    expect(shop.done).toEqual([])
  })
})

/** Sets up two dead letters in one group, and then makes the handler succeed. */
async function twoDead(options?: Parameters<typeof openWiredShop>[0]) {
  const shop = openWiredShop({ handler: CONTINUE, ...options })
  const ids = await shop.order([1, 2], 'g')
  shop.fix()
  shop.runs.length = 0
  return Object.assign(shop, { ids })
}

const copies = ({ deadLetters }: WiredShop): number => deadLetters.depth().visible + deadLetters.depth().invisible

describe.each([
  ['fails', refused()],
  ['loses its response', unanswered],
])('when one AWS request %s,', (_, fault) => {
  it.each([
    ['dead letters', {}, ALL],
    ['dead letters that are stored only in the DLQ', { withoutLetters: true }, ALL],
    ['dead letters to a renamed handler', {}, RENAME],
  ])('rerunning `redrive` sends the remaining %s', (_, options, select) => {
    const name = select === RENAME ? 'charge' : 'pay'
    return atEachRequest(
      async () => {
        const shop = await twoDead(options)
        shop.deploy({ names: [name] })
        return shop
      },
      (shop) => shop.operator,
      (shop) => redrive(shop.system, select),
      async (shop, match, where) => {
        shop.operator.once(match, fault)
        const first = await redrive(shop.system, select).catch(() => undefined)
        await shop.run(10 * MINUTE)
        expect(shop.runs.length, where).toBeGreaterThanOrEqual(first?.done ?? 0)
        expect(shop.runs.length + copies(shop), where).toBeGreaterThanOrEqual(2)
        await redrive(shop.system, select)
        await shop.run(HOUR)
        expect(shop.runs, where).toEqual([`${name} 1`, `${name} 2`])
        expect(await shop.listed(), where).toEqual([])
        expect(copies(shop), where).toEqual(0)
      },
      readsIndex,
    )
  })

  it.each([
    ['`redrive`', 'pay', (shop: WiredShop) => redrive(shop.system, ALL), [1, 2]],
    ['`redrive` to a renamed handler', 'charge', (shop: WiredShop) => redrive(shop.system, RENAME), [1, 2]],
    ['`discard`', 'pay', (shop: WiredShop) => discard(shop.system, { ...ALL, ...WHY }), [2]],
  ])('rerunning %s releases a held group in order', (_, name, command, keys) =>
    atEachRequest(
      async () => {
        const shop = openWiredShop({ names: ['pay', 'ship'] })
        shop.failOnly('pay 1')
        await shop.order([1, 2], 'g')
        shop.fix()
        shop.deploy({ names: [name, 'ship'] })
        return shop
      },
      (shop) => shop.operator,
      command,
      async (shop, match, where) => {
        shop.operator.once(match, fault)
        await command(shop).catch(() => {})
        await shop.run(5 * MINUTE)
        await command(shop)
        await shop.run(HOUR)
        expect(shop.done, where).toEqual(['ship 1', ...keys.map((key) => `${name} ${key}`), 'ship 2'])
        expect(await shop.listed(), where).toEqual([])
      },
      readsIndex,
    ),
  )

  it.each([
    ['stored in the ledger and the DLQ', false],
    ['stored only in the DLQ', true],
  ])('rerunning `discard` removes the remaining dead letters %s', (_, withoutLetters) =>
    atEachRequest(
      () => twoDead({ withoutLetters }),
      (shop) => shop.operator,
      (shop) => discard(shop.system, { ...ALL, ...WHY }),
      async (shop, match, where) => {
        shop.operator.once(match, fault)
        const first = await discard(shop.system, { ...ALL, ...WHY }).catch(() => undefined)
        shop.skip(10 * MINUTE)
        const left = await shop.listed()
        expect(left.length, where).toBeLessThanOrEqual(Math.min(copies(shop), 2 - (first?.done ?? 0)))
        await discard(shop.system, { ...ALL, ...WHY })
        expect(await shop.listed(), where).toEqual([])
        expect(copies(shop), where).toEqual(0)
        expect(
          shop.rows.items().filter(({ closed }) => closed?.S === 'discarded'),
          where,
        ).toHaveLength(2)
      },
      readsIndex,
    ),
  )
})

describe('while a redrive is in progress,', () => {
  const during = (other: (shop: Awaited<ReturnType<typeof twoDead>>) => Promise<unknown>, runs: readonly string[][]) =>
    atEachRequest(
      twoDead,
      (shop) => shop.operator,
      (shop) => redrive(shop.system, ALL),
      async (shop, match, where) => {
        shop.operator.once(
          match,
          precededBy(() => other(shop)),
        )
        await redrive(shop.system, ALL)
        await shop.run(HOUR)
        expect(runs, where).toContainEqual(shop.runs)
        expect(await shop.listed(), where).toEqual([])
      },
      readsIndex,
    )

  it('discarding one of the dead letters keeps that event from running', () =>
    during((shop) => discard(shop.direct, { ...WHY, select: { ids: [shop.ids[0]] } }), [['pay 2']]))

  it('erasing one of the dead letters with `forget` keeps that event from running', () =>
    during((shop) => forget(shop.direct, { id: shop.ids[0] }, { ...ANN, undelivered: true }), [['pay 2']]))

  it('starting a second redrive does not make any event run twice', () =>
    during((shop) => redrive(shop.direct, ALL).then(() => shop.run()), [['pay 1', 'pay 2']]))
})

describe('a redrive', () => {
  it.each([
    ['from the DLQ', false],
    ['after a DLQ purge', true],
  ])("%s holds back the rest of a group if SQS rejects the group's first event", async (_, gone) => {
    const shop = await twoDead()
    if (gone) shop.deadLetters.purge()
    shop.operator.once(asks('SendMessage', 'secret-1'), entriesRefused)
    expect(await redrive(shop.system, { ...ALL, perSecond: 1 })).toMatchObject({ done: 0, kept: 2 })
    expect(shop.queue.depth().visible).toEqual(0)
    expect(copies(shop)).toEqual(gone ? 0 : 2)
  })

  it('keeps a group in order when its first dead letter is missing from the DLQ', async () => {
    const shop = await twoDead()
    shop.deadLetters.delete(shop.deadLetters.receive(1)[0]?.handle ?? '')
    await redrive(shop.system, ALL)
    await shop.run()
    expect(shop.runs).toEqual(['pay 1', 'pay 2'])
  })

  it('skips a dead letter that an interrupted `forget` has started to erase', async () => {
    const shop = await twoDead()
    shop.operator.once(asks('TransactWriteItems', 'c/pay'), refused())
    await expect(forget(shop.system, { id: shop.ids[1] }, ANN)).rejects.toThrow()
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 1, kept: 1 })
    await shop.run()
    expect(shop.runs).toEqual(['pay 1'])
  })

  it('deletes DLQ messages left over from an earlier redrive, without rerunning their events', async () => {
    const shop = await twoDead()
    const end = shop.operator.always(asks('DeleteMessage'), entriesRefused)
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 2, leftover: 2 })
    end()
    await shop.run(HOUR)
    expect(await redrive(shop.system, { ...ALL, dryRun: true })).toMatchObject({ planned: 0, leftover: 2 })
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 0, cleared: 2 })
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1', 'pay 2'])
    expect(copies(shop)).toEqual(0)
  })

  it('skips a dead letter that failed again after a concurrent redrive', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.operator.once(
      asks('ReceiveMessage'),
      precededBy(() => redrive(shop.direct, ALL).then(() => shop.run())),
    )
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 0 })
    await shop.run(HOUR)
    expect(shop.runs.length).toEqual(2)
    expect(await shop.listed()).toEqual(['1 dead'])
    expect(copies(shop)).toEqual(1)
  })

  it('reports correctly whether it sent a 1 MiB dead letter when DynamoDB cancels a transaction', () =>
    atEachRequest(
      async () => {
        const shop = openWiredShop({ decode: (data) => ({ id: '7', source: 'crm', type: 'order.placed', data }) })
        shop.send('x'.repeat(1_048_576))
        await shop.run(HOUR)
        shop.fix()
        return shop
      },
      (shop) => shop.operator,
      (shop) => redrive(shop.system, ALL),
      async (shop, match, where) => {
        shop.operator.once(match, () => Promise.reject(transactionCanceled('ConditionalCheckFailed')))
        const { done } = await redrive(shop.system, ALL)
        await shop.run(HOUR)
        expect(shop.done.length, where).toEqual(done)
        expect(copies(shop), where).toEqual(1 - done)
      },
      (request) => !asks('TransactWriteItems')(request),
    ))

  it('reports that it may have missed DLQ messages when GetQueueAttributes fails', async () => {
    const shop = openWiredShop({ withoutLetters: true })
    await shop.order([...Array(11).keys()], 'g')
    shop.operator.always(asks('GetQueueAttributes'), refused())
    expect((await redrive(shop.system, { ...ALL, dryRun: true })).hidden).toBeGreaterThan(0)
  })

  it('does not reset the attempt count of an already redriven event that is retrying', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 2, backoff: { firstSeconds: 600 } } })
    await shop.order([1])
    await shop.run(HOUR)
    await redrive(shop.system, ALL)
    await shop.run(6 * MINUTE)
    await redrive(shop.system, ALL)
    await shop.run(2 * HOUR)
    expect(shop.runs.length).toEqual(4)
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it('delivers a dead letter whose handler was renamed and then renamed back', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.deploy({ names: ['charge'] })
    await redrive(shop.system, RENAME)
    await shop.run(HOUR)
    shop.fix()
    shop.deploy()
    await redrive(shop.system, { ...ANN, select: { handler: 'c/charge' }, as: 'c/pay' })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
    expect(await shop.listed()).toEqual([])
  })

  it('skips dead letters of a consumer whose queue is not configured', async () => {
    const shop = await twoDead({ consumers: ['c', 'd'] })
    const system = { ...shop.system, consumers: shop.system.consumers.slice(0, 1), ledgerTables: ['ledger-d'] }
    expect(await discard(system, { ...ALL, ...WHY })).toMatchObject({ done: 2, kept: 2 })
    expect(await redrive(system, ALL)).toMatchObject({ done: 0, kept: 2 })
    expect(await shop.listed()).toEqual(['1 dead', '2 dead'])
  })
})

describe('a dead letter stored only in the DLQ', () => {
  const NOTHING = { ...ANN, select: { handler: 'c/other' } }
  const letters = ({ rows }: WiredShop): number => rows.items().filter(({ data }) => data !== undefined).length

  it('is copied to the ledger by a real redrive, but not by read-only commands', async () => {
    const shop = await twoDead({ withoutLetters: true })
    await redrive(shop.system, { ...NOTHING, dryRun: true })
    await listDeadLetters(shop.system)
    expect(letters(shop)).toBe(0)
    await redrive(shop.system, NOTHING)
    expect(letters(shop)).toBe(2)
  })

  it('is not copied to the ledger if the event is concurrently erased or finished', async () => {
    for (const end of [
      (shop: WiredShop, id: string) => forget(shop.direct, { id }, ANN),
      (shop: WiredShop, id: string) => shop.rows.put({ ...shop.rows.get(id, 'c/pay'), status: { S: 'done' } }),
    ]) {
      const shop = await twoDead({ withoutLetters: true })
      shop.operator.once(
        asks('TransactWriteItems', shop.ids[0]),
        precededBy(() => end(shop, shop.ids[0])),
      )
      await redrive(shop.system, NOTHING)
      expect(letters(shop)).toBe(1)
    }
  })

  it('is not copied to the ledger if its ledger row is missing or no longer dead', async () => {
    const shop = await twoDead({ withoutLetters: true })
    shop.rows.delete(shop.ids[0], 'c/pay')
    shop.rows.put({ ...shop.rows.get(shop.ids[1], 'c/pay'), status: { S: 'running' } })
    await redrive(shop.system, NOTHING)
    expect(letters(shop)).toEqual(0)
    expect(copies(shop)).toEqual(2)
  })

  it('is deleted instead of redriven if `forget` has erased the event', async () => {
    const shop = await twoDead({ withoutLetters: true })
    shop.operator.once(asks('DeleteMessage'), entriesRefused)
    await forget(shop.system, { id: shop.ids[0] }, ANN)
    shop.rows.delete(shop.ids[0], 'c/pay')
    await redrive(shop.system, ALL)
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 2'])
    expect(copies(shop)).toEqual(0)
  })
})

describe('discarding a dead letter', () => {
  it('prevents the handler from committing if the redriven event is already running', async () => {
    const shop = await twoDead()
    const [id] = shop.ids
    shop.handle = async ({ event, ctx }) => {
      await discard(shop.direct, { ...WHY, select: { ids: [id] } })
      await ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', key: `after ${event.key}`, data: {} }] })
    }
    shop.operator.always(asks('DeleteMessage'), entriesRefused)
    await redrive(shop.system, { ...ANN, select: { ids: [id] } })
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1'])
    expect(shop.inTables('after 1')).toEqual([])
  })

  it('changes nothing if the redriven event is handled while the command runs', async () => {
    const shop = await twoDead()
    const select = { ids: [shop.ids[0]] }
    await redrive(shop.system, { ...ANN, select })
    shop.operator.once(asks('TransactWriteItems'), precededBy(shop.run))
    expect(await discard(shop.system, { ...WHY, select })).toMatchObject({ done: 0 })
    expect(shop.rows.get(shop.ids[0], 'c/pay')?.['closed']?.S).toBeUndefined()
  })

  it('deletes the payload from the ledger and sets a 30-day TTL on the row', async () => {
    const shop = await twoDead()
    shop.skip(40 * DAY)
    await discard(shop.system, { ...ALL, ...WHY })
    const days = (sk: string) =>
      Math.round((Number(shop.rows.get(shop.ids[0], sk)?.['expires']?.N) * 1000 - shop.clock.now()) / DAY)
    expect(days('c/pay')).toEqual(30)
    expect(Math.abs(days('! letter c/pay 0'))).toEqual(0)
    expect(shop.rows.items().filter(({ data, openShard }) => data ?? openShard)).toEqual([])
  })
})
