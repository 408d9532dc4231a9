import { PutItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { hashedId } from '../../../../src/event/hashed-id.ts'
import { stopListed } from '../../../../src/ops/dead-letters/discard-listed.ts'
import { createResumption } from '../../../../src/ops/holds/resumption.ts'
import { type DiscardRelatedOptions, discard, type OutboxSystem, redrive, replay } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import {
  asks,
  atEachRequest,
  followedBy,
  precededBy,
  readsIndex,
  refused,
  unanswered,
} from '../../../support/faults/wire.ts'
import { openFanOut } from '../../../support/setups/fan-out.ts'
import { openWiredShop, openWorkingShop, WHY } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const stop = (system: OutboxSystem, ids: readonly string[], options: Partial<DiscardRelatedOptions> = {}) =>
  stopListed(system, { ids }, { ...WHY, onEstimate: () => true, ...options }, createResumption())

const stopUnfinished: typeof stop = (system, ids, options) =>
  stopListed(system, { ids }, { ...WHY, onEstimate: () => true, ...options }, createResumption(), 'unfinished')

/** Two groups are held by a dead letter, with wanted and unwanted events behind it. The handler is fixed by now. */
async function openHeld() {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
  const ids: string[] = []
  for (const group of ['g', 'h']) {
    const [dead, first, , second = ''] = await shop.order(
      ['dead', 'first', 'kept', 'second'].map((key) => `${key}-${group}`),
      group,
    )
    ids.push(dead, first, second)
  }
  shop.fix()
  return { shop, ids }
}

describe('a list of events in held groups', () => {
  const KEPT = ['pay kept-g', 'pay kept-h']

  it('is stopped before the groups resume, however fast the consumer is', async () => {
    const { shop, ids } = await openHeld()
    const queued = await shop.write({ key: 'queued', group: 'g' })
    await shop.relayPending()
    shop.operator.always((request) => !readsIndex(request), followedBy(shop.run))
    const { summary } = await stop(shop.system, [...ids, queued])
    expect(summary).toMatchObject({ stopped: true, rows: 7, woken: 2 })
    await shop.run(HOUR)
    expect(shop.done.sort()).toEqual(KEPT)
  })

  it.for(['a lost response', 'an error', 'Ctrl-C', 'a crash'] as const)(
    'can be discarded again after %s at any request',
    async (fault) => {
      await atEachRequest(
        openHeld,
        ({ shop }) => shop.operator,
        ({ shop, ids }) => stop(shop.system, ids),
        async ({ shop, ids }, match, where) => {
          const interrupt = new AbortController()
          const crash = Promise.withResolvers<void>()
          let isAlive = true
          const die = (): void => {
            isAlive = false
            crash.resolve()
          }
          const faults = {
            'a lost response': unanswered,
            'an error': refused('AccessDeniedException'),
            'Ctrl-C': followedBy(() => interrupt.abort()),
            'a crash': followedBy(die),
          }
          shop.operator.once(match, faults[fault])
          const [dynamo, sqs] = [
            shop.operator.tap(shop.direct.dynamo, () => isAlive),
            shop.operator.tap(shop.direct.sqs, () => isAlive),
          ]
          const first = stop({ ...shop.direct, dynamo, sqs }, ids, { signal: interrupt.signal })
          await Promise.race([first.catch(() => {}), crash.promise])
          await shop.run(HOUR)
          expect((await stop(shop.direct, ids)).summary.stopped, where).toBe(true)
          await shop.run(HOUR)
          expect(shop.done.sort(), where).toEqual(KEPT)
          expect(await shop.listed(), where).toEqual([])
        },
        readsIndex,
      )
    },
  )
})

it.for([true, false])('a plain discard by ids that fails halfway leaves no group held (hold: %s)', async (holds) => {
  const shop = openWiredShop(holds ? { handler: { onDeadLetter: 'hold' } } : {})
  const [gone] = await shop.order(['gone'], 'g')
  const [stays] = await shop.order(['stays'], 'h')
  shop.fix()
  await shop.order(['next'], 'g')
  const isWrite = (action: string): boolean => /^(UpdateItem|TransactWrite)/.test(action)
  shop.operator.always((one) => isWrite(one.action) && asks(one.action, stays)(one), refused('AccessDeniedException'))

  const discarding = discard(shop.system, { ...WHY, select: { ids: [gone, stays] } })
  await expect(discarding).rejects.toMatchObject({ name: 'AccessDeniedException' })

  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay next'])
  expect(await shop.listed()).toEqual(['stays dead'])
})

it.for([false, true])('a discard resumes a group that became held while it ran (fails halfway: %s)', async (fails) => {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold', maxAttempts: 2 } })
  shop.failOnly('pay gone', 'pay other')
  const [gone] = await shop.order(['gone', 'next'], 'g')
  const [other] = await shop.order(['other'], 'h')
  const writes =
    (id: string): ReturnType<typeof asks> =>
    (one) =>
      asks('UpdateItem', id)(one) || asks('TransactWrite', id)(one)

  let meanwhile: readonly string[] = []
  const lastAttempt = async (): Promise<void> => {
    await shop.run(HOUR)
    meanwhile = await shop.listed()
  }
  shop.operator.once(writes(gone), precededBy(lastAttempt))
  if (fails) shop.operator.always(writes(other), refused('AccessDeniedException'))

  const discarding = discard(shop.system, { ...WHY, retrying: true, select: { ids: [gone, other] } })
  const result = await discarding.catch((error: unknown) => error)
  await shop.run(HOUR)

  expect(meanwhile).toEqual(expect.arrayContaining(['gone dead', 'next parked']))
  expect(shop.done).toEqual(['pay next'])
  expect(result).toMatchObject(fails ? { name: 'AccessDeniedException' } : { done: 2, woken: 1 })
})

describe('a list without its follow-up events', () => {
  it('is stopped if it is dead, parked or queued, and its groups continue', async () => {
    const { shop, ids } = await openHeld()
    const queued = await shop.write({ key: 'queued' })
    await shop.relayPending()

    const { summary } = await stopUnfinished(shop.system, [...ids, queued])
    expect(summary).toMatchObject({ stopped: true, counts: { 'c/pay': { dead: 2, parked: 4, 'not started': 1 } } })

    await shop.run(HOUR)
    expect(shop.done.sort()).toEqual(['pay kept-g', 'pay kept-h'])
  })

  it('is stopped while a page runs, and keeps the dead and the queued events of earlier pages', async () => {
    const shop = openWiredShop()
    let stopped: Awaited<ReturnType<typeof stop>> | undefined
    shop.handle = async ({ event, ctx }) => {
      if (event.key === 'page-0') throw new Error('refused')
      if (event.key !== 'root') return

      const page: number = ctx.cursor ?? 0
      if (page === 1) await shop.run()
      if (page === 2) stopped = await stopUnfinished(shop.system, [event.id])
      const events = [{ source: 'shop', type: 'order.placed', key: `page-${page}`, data: {} }]
      await ctx.commit([], { events, next: page < 3 && page + 1 })
    }

    await shop.order(['root'])
    await shop.run(HOUR)

    expect(stopped?.summary).toMatchObject({ stopped: true, effects: 0, rows: 1, running: 1 })
    expect(shop.runs.filter((run) => run !== 'pay root')).toEqual(['pay page-0', 'pay page-1'])
    expect(await shop.listed()).toEqual(['page-0 dead'])
  })

  it('is stopped in one handler, although the event also goes to unknown ones', async () => {
    const shop = openWiredShop({ consumers: ['c', 'unknown'] })
    const ids = await shop.order(['a'])
    const system = { ...shop.system, consumers: shop.system.consumers.slice(0, 1) }

    expect((await stopUnfinished(system, ids, { dryRun: true })).summary.stopped).toBe(false)
    expect((await stop(system, ids, { handler: 'c/pay', dryRun: true })).summary.stopped).toBe(false)
    expect((await stopUnfinished(system, ids, { handler: 'c/typo' })).summary.stopped).toBe(false)
    expect((await stopUnfinished(system, ids, { handler: 'c/pay' })).summary).toMatchObject({ stopped: true, rows: 1 })
  })
})

it('finds 250 queued events with one scan, and stops them after an interruption', async () => {
  const shop = await openWorkingShop()
  const ids = []
  for (let n = 0; n < 250; n++) ids.push(await shop.write({ key: String(n) }))
  await shop.relayPending()
  const interrupt = new AbortController()
  shop.operator.once(
    asks('TransactWrite'),
    followedBy(() => interrupt.abort()),
  )
  const { summary } = await stop(shop.system, ids, { signal: interrupt.signal })
  expect(summary).toMatchObject({ stopped: false, aborted: true, rows: 100 })
  expect(shop.operator.requests.filter(asks('Scan', shop.system.outboxTable, '"Segment":0'))).toHaveLength(1)
  expect((await stop(shop.system, ids)).summary).toMatchObject({ stopped: true, rows: 150 })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay first'])
})

it.for([true, false])('counts a follow-up event once if the list names it too (dry run: %s)', async (dryRun) => {
  const world = openFanOut({ pages: 1, perPage: 3 })
  const id = await world.start()
  const mail = world.shop.outboxRows.items().find(({ pk }) => pk?.S === 'K#mail/a/0')?.['id']?.S ?? ''
  expect(await stop(world.shop.system, [mail, id, mail], { dryRun })).toMatchObject({
    summary: { stopped: true, effects: 2, rows: 3, handled: [id] },
    followUps: { 'mail.due': 2 },
  })
})

it('names an event as handled even if its replay has failed since', async () => {
  const shop = openWiredShop()
  shop.failOnly('pay never')
  const ids = await shop.order(['once', 'never'])
  shop.failOnly('pay once', 'pay never')
  shop.skip(MINUTE)
  await replay(shop.system, { source: 'shop', handlers: ['c/pay'], onEstimate: () => true, ...WHY })
  await shop.run(MINUTE)
  expect(await shop.listed()).toContain('once dead')
  expect((await stop(shop.system, ids, { dryRun: true })).summary.handled).toEqual([ids[0]])
})

it('discards a dead letter that exists only in the DLQ', async () => {
  const shop = openWiredShop()
  const ids = [shop.clock.id(), shop.clock.id(), shop.clock.id()]
  for (const id of ids) {
    const MessageBody = JSON.stringify({ specversion: '1.0', id, source: 'other', type: 'order.placed', data: {} })
    shop.deadLetters.accept({ MessageBody, MessageGroupId: id, MessageDeduplicationId: id })
  }
  expect((await stop(shop.system, ids)).summary.missing).toBeUndefined()
  expect(await shop.listed()).toEqual([])
})

describe('finding the events of a list', () => {
  /** The consumer knows its handler, and three events wait in the outbox. */
  async function openPending() {
    const shop = await openWorkingShop()
    const ids = [
      await shop.write({ key: 'a' }),
      await shop.write({ key: 'b' }),
      await shop.write({ key: 'c' }),
    ] as const
    /** Gives the row of an event another id, and adds fields to its body. */
    const rewrite = async (key: string, id: string, fields = {}): Promise<void> => {
      const row = shop.outboxRows.items().find(({ pk }) => pk?.S === `K#shop/${key}`)
      const body = { S: JSON.stringify({ ...JSON.parse(row?.['body']?.S ?? ''), id, ...fields }) }
      const Item = { ...row, id: { S: id }, body }
      await shop.direct.dynamo.send(new PutItemCommand({ TableName: shop.direct.outboxTable, Item }))
    }
    return { shop, ids, rewrite }
  }

  it('refuses an id that two rows have, before any write', async () => {
    const { shop, ids, rewrite } = await openPending()
    await rewrite('b', ids[0])
    const before = shop.rows.items()
    await expect(stop(shop.system, ids)).rejects.toThrow(`2 events have the id ${ids[0]}`)
    expect(shop.rows.items()).toEqual(before)
  })

  it('spares an event that has taken the key of a listed one since the scan', async () => {
    const { shop, ids, rewrite } = await openPending()
    const reuse = precededBy(() => rewrite('a', shop.clock.id()))
    shop.operator.once(asks('GetItem', 'K#shop/a'), reuse)
    expect((await stop(shop.system, ids)).summary.missing).toEqual([ids[0]])
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay first', 'pay a'])
  })

  it('does not take an earlier event with the same hashed id for the listed one', async () => {
    const { shop, ids, rewrite } = await openPending()
    const id = hashedId('shop', 'a')
    await rewrite('a', id, { life: String(shop.clock.now()) })
    await shop.run()
    shop.skip(HOUR)
    await rewrite('a', id, { life: String(shop.clock.now()) })
    const { summary } = await stop(shop.system, [id, ids[1], ids[2]], { dryRun: true })
    expect(summary.counts).toEqual({ 'c/pay': { 'not started': 1 } })
  })

  it('reaches a second consumer if the ledger row of the first does not name its event', async () => {
    const shop = await openWorkingShop({ consumers: ['c', 'd'] })
    const id = await shop.write({ key: 'a' })
    await shop.relayPending()
    const before = await stop(shop.system, [id], { handler: 'c/pay' })
    expect(before.summary.rows).toBe(1)
    const { pk, sk } = shop.rows.items().find((row) => row['pk']?.S?.includes(id)) ?? {}
    const forget = { UpdateExpression: 'REMOVE #event', ExpressionAttributeNames: { '#event': 'event' } }
    const Key = { pk, sk } as never
    await shop.direct.dynamo.send(new UpdateItemCommand({ TableName: shop.ledgerTable, Key, ...forget }))
    expect((await stop(shop.system, [id])).summary.counts).toEqual({ 'd/pay': { 'not started': 1 } })
  })

  it('reports no id as missing after Ctrl-C', async () => {
    const { shop, ids } = await openPending()
    const interrupt = new AbortController()
    shop.operator.once(
      asks('ReceiveMessage'),
      followedBy(() => interrupt.abort()),
    )
    const stopping = stop(shop.system, [...ids, shop.clock.id()], { signal: interrupt.signal })
    await expect(stopping).rejects.toMatchObject({ name: 'AbortError' })
  })
})

describe('a list of events for workers', () => {
  /** `handled` is finished, `dead` is a dead letter, and the others wait. */
  async function openWorkers() {
    const world = openWiredWorkers()
    const handlers = ['pay', 'mail'].map((name) =>
      world.handler(name, ({ data }) => data === 'dead' && Promise.reject(new Error('refused')), { maxAttempts: 1 }),
    )
    const run = async (): Promise<string[]> => {
      const worker = world.start(handlers)
      await world.drain()
      await worker.stop()
      return world.runs.splice(0).sort()
    }
    const early = await world.write({ data: 'handled' }, { data: 'dead' })
    await run()
    const late = await world.write({ data: 'a', group: 'g' }, { data: 'kept', group: 'g' }, { data: 'b' })
    const ids = [...early.events, ...late.events].map(({ id = '' }) => id).toSpliced(3, 1)
    return { ...world, run, ids }
  }

  it.for([true, false])('is stopped in all handlers (scan allowed: %s)', async (mayScan) => {
    const { system, ids, run, answered, isDead } = await openWorkers()
    const { summary } = await answered(stop(system, ids, { onEstimate: () => mayScan }))
    expect(summary).toMatchObject({ stopped: true, handled: [ids[0]] })
    expect(isDead('dead')).toBe(false)
    expect(await run()).toEqual(['mail kept', 'pay kept'])
  })

  it.for([
    ['pay', 'mail', 'unfinished', stopUnfinished],
    ['mail', 'pay', 'unfinished', stopUnfinished],
    ['mail', 'pay', 'related', stop],
  ] as const)('is discarded for %s, and stays a dead letter of %s (%s)', async ([discarded, kept, , stopSome]) => {
    const { system, ids, run, answered, isDead } = await openWorkers()

    const { summary } = await answered(stopSome(system, ids.slice(1, 2), { handler: `shop/${discarded}` }))
    expect(summary).toMatchObject({ stopped: true, rows: 1 })
    expect(isDead('dead')).toBe(true)

    await answered(redrive(system, { ...WHY, select: { all: true } }))
    expect((await run()).filter((one) => one.endsWith('dead'))).toEqual([`${kept} dead`])
  })

  it('is stopped in one handler', async () => {
    const { system, ids, run, answered } = await openWorkers()
    const { summary } = await answered(stop(system, ids.toSpliced(1, 1), { handler: 'shop/pay' }))
    expect(summary).toMatchObject({ stopped: true, rows: 2 })
    expect(await run()).toEqual(['mail a', 'mail b', 'mail kept', 'pay kept'])
  })
})
