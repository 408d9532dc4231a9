import { DeleteItemCommand, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { on, permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { hashedId } from '../../../../src/event/hashed-id.ts'
import { stateOf } from '../../../../src/ledger/format/state.ts'
import { readRows } from '../../../../src/ledger/store/dynamo-reads.ts'
import { discard, forget, listDeadLetters, type RedriveOutcome, redrive, replay } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, atEachRequest, precededBy, refused, unanswered } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, entriesRefused, fail, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const ALL = { ...WHY, select: { all: true } } as const
const HOLD = { handler: { onDeadLetter: 'hold' } } as const
const named = (...ids: string[]) => ({ ...WHY, select: { ids } })
const upTo = (last: number): number[] => Array.from({ length: last }, (_, n) => n + 1)
/** Returns the system without its outbox table, so that commands skip the many queries for dead outbox rows. */
const messagesOf = ({ system: { outboxTable: _, ...system } }: WiredShop) => system
const ledgerOf = ({ direct }: WiredShop) => ({ client: direct.dynamo, tableName: 'ledger-c', clock: direct.clock })
const rowOf = async (shop: WiredShop, id: string, name = 'c/pay') => (await readRows(ledgerOf(shop), [{ id, name }]))[0]
const purge = ({ queue }: WiredShop): void => {
  for (let [one] = queue.receive(1); one !== undefined; [one] = queue.receive(1)) queue.delete(one.handle ?? '')
}
const dropRow = (shop: WiredShop, id: string): Promise<unknown> =>
  shop.direct.dynamo.send(new DeleteItemCommand({ TableName: 'ledger-c', Key: { pk: { S: id }, sk: { S: 'c/pay' } } }))

describe('`discard`', () => {
  it.each<[title: string, options: { withoutLetters?: boolean }]>([
    ['stored in the ledger and the DLQ', {}],
    ['stored only in the DLQ', { withoutLetters: true }],
  ])('--all skips newly redriven dead letters that are %s', async (_, options) => {
    const shop = openWiredShop(options)
    const ids = await shop.order(upTo(10))
    shop.fix()
    // If the ledger stores no messages, discard can find a redriven event only through its DLQ message. So make
    // deleting that message fail.
    const restore = options.withoutLetters && shop.operator.always(asks('DeleteMessage'), entriesRefused)
    await redrive(shop.system, named(...ids.slice(1)))
    if (restore) restore()
    const { items } = await listDeadLetters(shop.system)
    expect(items.filter(({ state = 'dead', redriven }) => state === 'dead' && redriven)).toHaveLength(9)

    const counts = { left: 9, kept: 0, counts: { 'c/pay': { dead: 1 } }, spared: { 'c/pay': { redriven: 9 } } }
    expect(await discard(shop.system, { ...ALL, dryRun: true })).toMatchObject({ ...counts, planned: 1 })
    expect(await discard(shop.system, ALL)).toMatchObject({ ...counts, done: 1 })
    await shop.run()
    expect(shop.done).toHaveLength(9)
    expect(await shop.listed()).toEqual([])
  })

  it('--all skips a redriven dead letter that is still retrying', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 2 } })
    await shop.order([1])
    await shop.run(MINUTE)
    await redrive(shop.system, ALL)
    await shop.run()
    expect(await discard(shop.system, ALL)).toMatchObject({ done: 0, left: 1, spared: { 'c/pay': { retrying: 1 } } })
    await shop.run(MINUTE)
    expect(await discard(shop.system, ALL)).toMatchObject({ done: 1, left: 0 })
  })

  it.for(['with the `retrying` option', 'by its id'])(
    'drops a redriven dead letter that is selected %s',
    async (how) => {
      const shop = openWiredShop()
      const [id] = await shop.order([1])
      shop.fix()
      await redrive(shop.system, ALL)
      const options = how === 'by its id' ? named(id) : { ...ALL, retrying: true }
      expect(await discard(shop.system, options)).toMatchObject({ done: 1, counts: { 'c/pay': { redriven: 1 } } })
      await shop.run()
      expect(shop.done).toEqual([])
    },
  )

  it.for([
    ['stored in the ledger and the DLQ', 'a letter'],
    ['stored only in the DLQ', 'only a copy'],
    ['whose ledger row is missing', 'a letter without a row'],
  ] as const)('--all skips a concurrently redriven dead letter %s', async ([, kind]) => {
    const shop = openWiredShop({ withoutLetters: kind === 'only a copy' })
    const [id] = await shop.order([1])
    if (kind === 'a letter without a row') await dropRow(shop, id)
    shop.fix()
    const other = async () => {
      // While the discard is suspended, let the DLQ message's visibility timeout expire so that the redrive can receive
      // it.
      shop.skip(3 * MINUTE)
      expect(await redrive(shop.direct, named(id))).toMatchObject({ done: 1 })
    }
    shop.operator.once(asks('TransactWrite'), precededBy(other))
    expect(await discard(shop.system, ALL)).toMatchObject({ done: 0, left: 1 })
    await shop.run()
    expect(shop.done).toEqual(['pay 1'])
  })

  it('by error message skips a dead letter that concurrently fails again with a different error', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    const other = async () => {
      shop.handle = () => Promise.reject(new Error('another cause'))
      await redrive(shop.direct, named(id))
      await shop.run()
    }
    shop.operator.once(asks('TransactWrite'), precededBy(other))
    expect(await discard(shop.system, { ...WHY, select: { failure: 'refused' } })).toMatchObject({ done: 0 })
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it('--parked also drops the events that wait behind the dead letter', async () => {
    const shop = openWiredShop(HOLD)
    await shop.order(upTo(50), 'g')
    shop.deploy({ names: ['mail'] })
    const options = { ...WHY, select: { handler: 'c/pay' } }
    expect(await discard(shop.system, { ...options, dryRun: true })).toMatchObject({
      planned: 1,
      left: 49,
      spared: { 'c/pay': { parked: 49 } },
    })
    const counts = { 'c/pay': { dead: 1, parked: 49 } }
    expect(await discard(shop.system, { ...options, parked: true, dryRun: true })).toMatchObject({
      planned: 50,
      counts,
    })
    expect(await discard(shop.system, { ...options, parked: true })).toMatchObject({ done: 50, counts })
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual([])
    expect(shop.rows.items().filter(({ expires }) => Number(expires?.N) > 1e11)).toEqual([])
    await expect(discard(shop.system, { ...options, parked: 'no' as never })).rejects.toThrow('parked must be true or')
  })
})

describe('`redrive`', () => {
  it('marks a dead letter as redriven before sending the SQS message', async () => {
    const shop = openWiredShop(HOLD)
    const [id] = await shop.order([1, 2], 'g')
    shop.fix()
    const before = await rowOf(shop, id)
    const check = async () => {
      const row = await rowOf(shop, id)
      expect(stateOf(row)).toEqual('redriven')
      expect(row?.round).toEqual(0)
      expect(row?.token === before?.token).toEqual(false)
      await shop.order([3], 'g')
      expect(shop.done, 'the group is still held').toEqual([])
    }
    shop.operator.once(asks('SendMessage'), precededBy(check))
    await redrive(shop.system, named(id))
    await shop.run()
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('sends nothing to SQS if marking the dead letter as redriven in the ledger fails', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.operator.once(asks('TransactWrite'), refused('AccessDeniedException'))
    await expect(redrive(shop.system, ALL)).rejects.toThrow()
    expect(shop.queue.receive(1)).toEqual([])
  })

  it('does not leave a dead letter marked as redriven if SQS rejects the message', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    const [, , sent] = await shop.order([1, 2, 3], 'g')
    await redrive(shop.system, { ...named(sent), outOfOrder: true })
    shop.operator.once(asks('SendMessage'), entriesRefused)
    expect(await redrive(shop.system, { ...ALL, outOfOrder: true })).toMatchObject({ done: 0, kept: 3 })
    expect((await listDeadLetters(shop.system)).items.map(({ redriven }) => redriven)).toEqual([
      undefined,
      undefined,
      true,
    ])
  })

  it('can resend a dead letter after a queue purge lost the first redrive', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.fix()
    await redrive(shop.system, ALL)
    purge(shop)
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 1, counts: { 'c/pay': { redriven: 1 } } })
    await shop.run()
    expect(shop.done).toEqual(['pay 1'])
  })

  it('succeeds even before the consumer has sent the event to the DLQ', async () => {
    const shop = openWiredShop()
    shop.consumer.once(
      asks('SendMessage'),
      precededBy(async () => {
        shop.fix()
        expect(await redrive(shop.direct, ALL)).toMatchObject({ done: 1 })
        expect((await listDeadLetters(shop.direct)).items).toMatchObject([{ state: 'dead', redriven: true }])
      }),
    )
    await shop.order([1], 'g')
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
    expect(await shop.listed()).toEqual([])
  })

  it('sends nothing if a concurrent discard wins the race', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    shop.operator.once(
      asks('TransactWrite'),
      precededBy(() => discard(shop.direct, named(id))),
    )
    expect(await redrive(shop.system, named(id))).toMatchObject({ done: 0, left: 1 })
    expect(stateOf(await rowOf(shop, id))).toEqual('discarded')
    expect(shop.queue.receive(1)).toEqual([])
  })
})

describe('`discard` of an event with two handlers', () => {
  const open = async () => {
    const shop = openWiredShop({
      handlers: [
        on('order.placed', 'pay', ({ key }) => key === '2' && Promise.reject(permanentError('no')), CONTINUE),
        on('order.placed', 'mail', ({ key }) => key === '1' && Promise.reject(permanentError('no'))),
      ],
    })
    const [, id] = await shop.order([1, 2], 'g')
    return { shop, id }
  }

  it('by default drops the event only for the handler that failed', async () => {
    const { shop, id } = await open()
    expect(await discard(shop.system, named(id))).toMatchObject({ done: 1, counts: { 'c/pay': { dead: 1 } } })
    for (const select of [{ ids: [id] }, { ids: [id], handler: 'c' }])
      expect(await discard(shop.system, { ...WHY, select })).toMatchObject({
        done: 0,
        spared: { 'c/mail': { parked: 1 } },
      })
    expect(stateOf(await rowOf(shop, id, 'c/mail'))).toBe('parked')
  })

  it.for<[title: string, options: { handler?: string; parked?: boolean }]>([
    ['the `handler` filter names that handler', { handler: 'c/mail' }],
    ['the `parked` option is set', { parked: true }],
  ])(
    'drops the event for the handler that is blocked by an earlier dead letter if %s',
    async ([, { handler, parked }]) => {
      const { shop, id } = await open()
      await discard(shop.system, named(id))
      const options = { ...WHY, select: { ids: [id], ...(handler && { handler }) }, ...(parked && { parked }) }
      expect(await discard(shop.system, options)).toMatchObject({ done: 1, counts: { 'c/mail': { parked: 1 } } })
    },
  )

  it('drops the event by id alone if it has not failed but waits behind a dead letter', async () => {
    const shop = openWiredShop({ ...HOLD, names: ['pay', 'mail'] })
    const [, id] = await shop.order([1, 2], 'g')
    await discard(shop.system, { ...WHY, select: { ids: [id], handler: 'c/pay' } })
    expect(await discard(shop.system, named(id))).toMatchObject({ done: 1, counts: { 'c/mail': { parked: 1 } } })
  })
})

describe('discarding a dead letter', () => {
  const REPLAY = { ...ANN, source: 'shop', handlers: ['c/pay'], onEstimate: () => true }

  it('also cancels a replay of the same event that is already in the queue', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    shop.fix()
    shop.skip(MINUTE)
    expect(await replay(shop.system, REPLAY)).toMatchObject({ replayed: 1 })
    await discard(shop.system, named(id))
    await shop.run()
    expect(shop.done).toEqual([])
  })

  it('that a failed replay created does not cancel a newer replay', async () => {
    const shop = openWiredShop()
    shop.fix()
    const [id] = await shop.order([1])
    shop.handle = fail
    shop.skip(MINUTE)
    await replay(shop.system, REPLAY)
    await shop.run()
    shop.fix()
    shop.skip(MINUTE)
    await replay(shop.system, { ...REPLAY, again: true })
    shop.skip(MINUTE)
    await discard(shop.system, named(id))
    await shop.run()
    expect(shop.done).toEqual(['pay 1', 'pay 1'])
  })

  it('does not block a later event with the same id, which older releases derived from the key', async () => {
    const shop = openWiredShop()
    const id = hashedId('shop', '1')
    await shop.write({ key: '1' })
    const [row] = shop.outboxRows.items()
    /** Stores the event anew as the first release did, with its creation time as `life`. */
    const writeHashed = (): Promise<unknown> => {
      const body = JSON.stringify({ ...JSON.parse(row?.['body']?.S ?? ''), id, life: String(shop.clock.now()) })
      const Item = { ...row, id: { S: id }, body: { S: body } }
      return shop.direct.dynamo.send(new PutItemCommand({ TableName: shop.direct.outboxTable, Item }))
    }
    await writeHashed()
    await shop.run(HOUR)
    const dead = await rowOf(shop, id)

    await writeHashed()
    await shop.relayPending()
    shop.skip(MINUTE)
    expect(await discard(messagesOf(shop), named(id))).toMatchObject({ done: 1 })
    expect((await rowOf(shop, id))?.round).toBe((dead?.round ?? 0) + 1)
    shop.fix()
    await shop.run()
    expect(shop.runs).toEqual(['pay 1', 'pay 1'])
    expect(shop.done).toEqual(['pay 1'])
  })

  it.for([
    ['', 'c'],
    [', even if the consumer is configured under another name', 'TheConstruct'],
  ] as const)('that SQS moved to the DLQ stops `replay --missing` from resending it%s', async ([, name]) => {
    const shop = openWiredShop()
    shop.fix()
    await shop.order([1])
    await shop.write({ key: '2' })
    await shop.relayPending()
    for (const { body, groupId, handle = '' } of shop.queue.receive(1)) {
      shop.deadLetters.accept({ MessageBody: body, MessageGroupId: groupId, MessageDeduplicationId: 'moved' })
      shop.queue.delete(handle)
    }
    const system = { ...shop.system, consumers: shop.system.consumers.map((one) => ({ ...one, name })) }
    shop.operator.once(asks('TransactWrite'), refused())
    await expect(discard(system, ALL), 'the message stays until the row is written').rejects.toThrow()
    expect(await discard(system, ALL)).toMatchObject({ done: 1, counts: { sqs: { dead: 1 } } })
    shop.skip(HOUR)
    expect(await replay(shop.system, { ...REPLAY, missing: true })).toMatchObject({ replayed: 0 })
    await shop.run()
    expect(shop.done).toEqual(['pay 1'])
  })
})

describe('a group that is blocked by a dead letter', () => {
  const open = async () => {
    const shop = openWiredShop(HOLD)
    const [id] = await shop.order([1, 2, 3], 'g')
    shop.fix()
    return { shop, id }
  }
  type World = Awaited<ReturnType<typeof open>>
  const COMMANDS: Record<string, (world: World) => Promise<unknown>> = {
    '`discard` by event id': ({ shop, id }) => discard(messagesOf(shop), named(id)),
    '`discard` by error message': ({ shop }) => discard(messagesOf(shop), { ...WHY, select: { failure: 'refused' } }),
    '`discard` by group': ({ shop }) => discard(messagesOf(shop), { ...WHY, select: { handler: 'c', group: 'g' } }),
    '`forget`': ({ shop, id }) => forget(shop.system, { id }, ANN),
  }

  it.for(Object.entries(COMMANDS))('is unblocked by rerunning an interrupted %s', async ([, act]) => {
    for (const fault of [refused(), unanswered])
      await atEachRequest(
        open,
        ({ shop }) => shop.operator,
        act,
        async (world, match, where) => {
          world.shop.operator.once(match, fault)
          await act(world).catch(() => {})
          world.shop.skip(3 * MINUTE)
          await act(world)
          await world.shop.run(MINUTE)
          expect(world.shop.done, where).toEqual(['pay 2', 'pay 3'])
          expect(await world.shop.listed(), where).toEqual([])
        },
      )
  })

  it('is not unblocked by unrelated commands after an interrupted `discard`', async () => {
    const { shop, id } = await open()
    shop.operator.once(asks('SendMessage'), entriesRefused)
    await expect(discard(shop.system, named(id))).rejects.toThrow('its next event was not sent to queue c.fifo')
    await discard(shop.system, { ...WHY, select: { group: 'other' } })
    await discard(shop.system, { ...WHY, select: { ids: [id], handler: 'c/mail' } })
    await discard(shop.system, { ...ALL, dryRun: true })
    await redrive(shop.system, { ...ANN, select: { failure: 'refused' } })
    await shop.run(MINUTE)
    expect(shop.done).toEqual([])
    expect(await discard(shop.system, ALL)).toMatchObject({ done: 0, woken: 1 })
  })
})

describe('redrive to a renamed handler', () => {
  const open = async () => {
    const shop = openWiredShop(HOLD)
    const [id] = await shop.order([1, 2, 3], 'g')
    await shop.order([4], 'other')
    shop.fix()
    shop.deploy({ names: ['charge'] })
    return { shop, id }
  }
  type World = Awaited<ReturnType<typeof open>>
  const move = (select: object) => ({ ...ANN, select: { handler: 'c/pay', ...select }, as: 'c/charge' })
  const IN_ORDER = ['charge 1', 'charge 2', 'charge 3']

  it('also moves the events that wait behind the dead letter', async () => {
    const { shop, id } = await open()
    const counts = { 'c/pay': { dead: 1, parked: 2 } }
    expect(await redrive(shop.system, { ...move({ ids: [id] }), dryRun: true })).toMatchObject({ planned: 3, counts })
    expect(await redrive(shop.system, move({ ids: [id] }))).toMatchObject({ done: 3, counts })
    purge(shop)
    const { items } = await listDeadLetters(shop.system, { select: { group: 'g' } })
    expect(items).toMatchObject(['1', '2', '3'].map((key) => ({ key, handler: 'c/charge', state: 'parked' })))
    expect(await discard(shop.system, { ...WHY, select: { group: 'g' }, dryRun: true })).toMatchObject({ planned: 0 })
    await redrive(shop.system, { ...ANN, select: { handler: 'c/charge' } })
    await shop.run()
    expect(shop.done).toEqual(IN_ORDER)
    expect(await shop.listed()).toEqual(['4 dead'])
  })

  it('leaves the group blocked if the dead letter fails again under the new handler name', async () => {
    const { shop, id } = await open()
    shop.handle = fail
    await redrive(shop.system, move({ ids: [id] }))
    await shop.run()
    expect(await shop.listed()).toEqual(['1 dead', '2 parked', '3 parked', '4 dead'])
    shop.fix()
    await redrive(shop.system, named(id))
    await shop.run()
    expect(shop.done).toEqual(IN_ORDER)
  })

  it('leaves no dead letter if the event is handled before the command finishes', async () => {
    const { shop, id } = await open()
    shop.operator.once(
      asks('TransactWrite', 'movedTo'),
      precededBy(() => shop.run()),
    )
    await redrive(shop.system, move({ ids: [id] }))
    await shop.run()
    expect(shop.done).toEqual(IN_ORDER)
    expect(await shop.listed()).toEqual(['4 dead'])
  })

  it.for([
    ['event id', 'id'],
    ['error message', 'failure'],
  ] as const)(
    'can be interrupted and rerun without duplicating or reordering events, if they are selected by %s',
    async ([, by]) => {
      const act = ({ shop, id }: World) =>
        redrive(messagesOf(shop), move(by === 'id' ? { ids: [id] } : { failure: 'secret-1' }))
      for (const fault of [refused(), unanswered])
        await atEachRequest(
          open,
          ({ shop }) => shop.operator,
          act,
          async (world, match, where) => {
            world.shop.operator.once(match, fault)
            await act(world).catch(() => {})
            await world.shop.run(3 * MINUTE)
            await act(world)
            // The message may be waiting for the old handler, which delays its group.
            await world.shop.run(15 * MINUTE)
            expect(world.shop.done, where).toEqual(IN_ORDER)
            expect(await world.shop.listed(), where).toEqual(['4 dead'])
          },
        )
    },
  )
})

describe('`redrive` into a group stalled by `retryLater`', () => {
  const open = async () => {
    const shop = openWiredShop({ handler: CONTINUE, names: ['place', 'ship'] })
    let isFixed = false
    shop.handle = (run) => {
      const step = `${run.handler} ${run.event.key}`
      if (['place 1', 'place 9'].includes(step) && !isFixed) fail(run)
      if (step === 'ship 2' && !shop.done.includes('place 1')) throw retryLater()
    }
    const [placed, shipped] = await shop.order([1, 2], 'g')
    await shop.order([9], 'other')
    isFixed = true
    return { shop, placed, shipped }
  }

  it.for([
    ['a dry run', true],
    ['a real run', false],
  ] as const)('warns in %s that the redriven event will be stuck behind the postponed event', async ([, dryRun]) => {
    const { shop, placed, shipped } = await open()
    for (const select of [{ ids: [placed] }, { all: true } as const]) {
      const warned: object[] = []
      const onOutcome = ({ id, queuedBehind }: RedriveOutcome) =>
        void (queuedBehind && warned.push({ id, queuedBehind }))
      await redrive(shop.system, { ...ANN, select, dryRun, outOfOrder: true, onOutcome })
      expect(warned).toEqual([{ id: placed, queuedBehind: { id: shipped, handler: 'c/ship' } }])
    }
  })

  it.for([
    ['a-mail', true],
    ['z-mail', true],
    ['a-mail', false],
  ] as const)('looks past %s, which waits for its rate limit (`ship` waits too: %s)', async ([limited, waits]) => {
    const rateLimit = { name: 'provider', runs: 1, perSeconds: 60 }
    const shop = openWiredShop({
      handlers: [
        on('order.placed', 'place', ({ key }) => (key === '1' ? Promise.reject(new Error('no')) : undefined), {
          maxAttempts: 1,
          ...CONTINUE,
        }),
        on('order.placed', limited, () => {}, { rateLimit }),
        on('order.placed', 'ship', ({ key }) => (waits && key === '2' ? Promise.reject(retryLater()) : undefined)),
      ],
    })
    const [placed, shipped] = await shop.order([1, 2], 'g')
    expect(stateOf(await rowOf(shop, shipped, `c/${limited}`))).toBe('waiting')

    const outcomes: RedriveOutcome[] = []
    await redrive(shop.system, {
      ...named(placed),
      dryRun: true,
      outOfOrder: true,
      onOutcome: (one) => outcomes.push(one),
    })
    expect(outcomes.map(({ queuedBehind }) => queuedBehind)).toEqual([
      waits ? { id: shipped, handler: 'c/ship' } : undefined,
    ])
  })

  it('delivers the redriven event first once the postponed event is discarded and replayed', async () => {
    const { shop, placed, shipped } = await open()
    await redrive(shop.system, { ...named(placed), outOfOrder: true })
    await shop.run(HOUR)
    expect(shop.done).not.toContain('place 1')
    await discard(shop.system, { ...WHY, select: { ids: [shipped], handler: 'c/ship' }, retrying: true })
    shop.skip(1000)
    await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/ship'], withDiscarded: true })
    await shop.run(10 * MINUTE)
    expect(shop.done.filter((step) => ['place 1', 'ship 2'].includes(step))).toEqual(['place 1', 'ship 2'])
  })
})
