import { randomBytes } from 'node:crypto'
import { describe, expect, it, vi } from 'vitest'
import { type HandleFunction, on, permanentError } from '../../../src/consumer/index.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { isIndexMissing } from '../../../src/ledger/operations/list-open.ts'
import { readPartition } from '../../../src/ledger/store/dynamo-reads.ts'
import { toTombstone, transact } from '../../../src/ledger/store/dynamo-transactions.ts'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { DAY } from '../../support/durations.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'
import { HELD_MS } from '../../support/setups/consumer-kit.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

const EVENT = { group: 'ada', n: 1 }

function setup(table?: Parameters<typeof createFailureKit>[1], maxAttempts = 2) {
  const state = { isBroken: true, effects: 0 }
  const pay = vi.fn<HandleFunction>(async (_, ctx) => {
    if (state.isBroken) throw new Error('no card for ada@example.com')
    await ctx.commit([])
    state.effects += 1
  })
  const kit = createFailureKit({ handlers: [on('order.placed', 'pay', pay, { maxAttempts })] }, table)
  if (table !== undefined) kit.deploy({ outbox: kit.newLedger().committer })
  return { kit, state, pay, key: kit.key(EVENT) }
}

describeOnBoth('failure tracking in the ledger', 'ledgerTable', (open) => {
  it('lists an event as retrying from its first failure until it is handled', async () => {
    const { kit, pay, key } = setup(await open(), 8)
    const since = kit.clock.now()
    await kit.send(EVENT)
    await kit.drain(20_000)
    const event = { source: 'test', type: 'order.placed', group: 'ada', sequence: 1 }
    expect(await kit.list('retrying')).toMatchObject([
      { ...key, state: 'retrying', since, event, row: { attempts: 3 } },
    ])
    pay.mockResolvedValue(undefined)
    await kit.drain()
    expect(await kit.list('retrying')).toEqual([])
    expect((await readPartition(kit.table, key.id))[0]).not.toHaveProperty('openShard')
  })

  it('lets a dead letter be redriven after 60 days', async () => {
    const { kit, state, key } = setup(await open())
    await kit.send(EVENT)
    await kit.drain()
    await kit.clock.advance(60 * DAY)
    kit.sqs.deadLetters.purge()
    expect(await kit.list('dead')).toMatchObject([{ ...key, state: 'dead', parts: 1, row: { expires: NEVER_EXPIRES } }])
    state.isBroken = false
    await kit.sendLetter(key, 1)
    await kit.sendLetter(key, 1)
    await kit.drain()
    expect(state.effects).toEqual(1)
    expect(await kit.list('dead')).toEqual([])
    expect(await kit.letters(key)).toEqual([])
    expect((await kit.rowOf(key))?.expires).toBe(Math.floor((kit.clock.now() + 30 * DAY) / 1000))
  })

  it('splits a dead letter with an incompressible 1 MiB body across three items', async () => {
    const { kit } = setup(await open())
    const body = Buffer.from(randomBytes(1_048_576).map((byte) => 32 + (byte % 95))).toString()
    kit.sqs.queue.accept({ MessageBody: body, MessageGroupId: 'g' })
    await kit.drain()
    const key = { id: String(kit.lines.at(-1)?.fields.eventId), name: 'shop/-' }
    expect(await kit.list('dead')).toMatchObject([{ ...key, parts: 3 }])
    expect((await kit.letters(key))[0]?.letter()?.body === body).toBe(true)
    await kit.discard(key)
    expect(await kit.letters(key)).toEqual([])
  })

  it('stores no payload or error message for an event erased by `forget`', async () => {
    const { kit, key } = setup(await open())
    await transact(kit.table, toTombstone(key.id, kit.clock.now()))
    await kit.send(EVENT)
    await kit.invoke()
    expect(JSON.stringify(await readPartition(kit.table, key.id))).not.toContain('example.com')
    await kit.drain()
    expect(kit.left()).toEqual(0)
    expect(kit.deadLetters()).toEqual([])
    expect(await kit.letters(key)).toEqual([])
    expect(await kit.rowOf(key)).toMatchObject({ status: 'done', closed: 'forgotten' })
  })

  it('lists dead letters in sequence order, with filters and pagination', async () => {
    const fail = () => Promise.reject(permanentError('no'))
    const kit = createFailureKit(
      { handlers: ['pay', 'pay2'].map((name) => on('order.placed', name, fail)) },
      await open(),
    )
    await kit.send(...['a', 'b', 'c'].flatMap((group) => [10, 9].map((n) => ({ group, n }))))
    await kit.drain()
    const all = await kit.list('dead', { handler: 'shop', pageSize: 3 })
    expect(all.map(({ event }) => event?.sequence)).toEqual(Array(6).fill([9, 10]).flat())
    expect(await kit.list('dead', { after: all[4]?.cursor })).toEqual(all.slice(5))
    expect(await kit.list('dead', { handler: 'shop/pay' })).toEqual(all.filter(({ name }) => name === 'shop/pay'))
    expect(await kit.list('dead', { group: { source: 'test', group: 'b' } })).toEqual(
      all.filter(({ event }) => event?.group === 'b'),
    )
  })
})

describe('dead letters', () => {
  it('a frozen process that resumes after its event was dead-lettered cannot commit', async () => {
    const { kit, state, pay } = setup(undefined, 1)
    const wake = Promise.withResolvers<void>()
    pay.mockImplementation(async (_, ctx) => {
      await wake.promise
      await ctx.commit([])
      state.effects += 1
    })
    await kit.send(EVENT)
    const frozen: Promise<unknown>[] = []
    for (const runs of [1, 2]) {
      frozen.push(kit.invoke().catch(() => {}))
      await expect.poll(() => pay).toHaveBeenCalledTimes(runs)
      await kit.clock.advance(HELD_MS)
    }
    expect(await kit.list('retrying')).toMatchObject([{ row: { failure: expect.stringContaining('crashed') } }])
    const { queue } = kit.options
    const deadLetter: typeof queue.deadLetter = async (copy) => {
      const sent = await queue.deadLetter(copy)
      wake.resolve()
      await Promise.all(frozen)
      return sent
    }
    kit.deploy({ queue: { ...queue, deadLetter } })
    await kit.drain()
    expect(state.effects).toBe(0)
    await kit.redriveAll()
    await kit.drain()
    expect(state.effects).toBe(1)
  })

  it('a successfully redriven dead letter is removed even if the process crashes right after the commit', async () => {
    const { kit, state, key } = setup()
    await kit.send(EVENT)
    await kit.drain()
    state.isBroken = false
    kit.wire.around = (_, send) => (state.effects > 0 ? Promise.reject(new Error('gone')) : send())
    await kit.redriveAll()
    await kit.invoke()
    expect(await kit.list('dead')).toMatchObject([{ state: 'handled', row: { expires: NEVER_EXPIRES } }])
    kit.wire.around = (_, send) => send()
    await kit.drain()
    expect(state.effects).toEqual(1)
    expect(await kit.list('dead')).toEqual([])
    expect(await kit.letters(key)).toEqual([])
  })

  it('no dead letter is stored if `forget` erases the event just before it is dead-lettered', async () => {
    const { kit, key } = setup()
    kit.wire.around = async (action, send) => {
      if (action === 'TransactWriteItems') await transact(kit.table, toTombstone(key.id, kit.clock.now()))
      return send()
    }
    await kit.send(EVENT)
    await kit.drain()
    expect(kit.left()).toEqual(0)
    expect(kit.deadLetters()).toEqual([])
    expect(await kit.letters(key)).toEqual([])
    expect(JSON.stringify(await readPartition(kit.table, key.id))).not.toContain('example.com')
  })

  it('discarding a redriven dead letter stops its retries', async () => {
    const { kit, state, key } = setup()
    await kit.send(EVENT)
    await kit.drain()
    await kit.redriveAll()
    await kit.invoke()
    expect(await kit.list('dead')).toMatchObject([{ state: 'retrying' }])
    await kit.discard(key)
    state.isBroken = false
    await kit.drain()
    expect(state.effects).toEqual(0)
    expect(kit.left()).toEqual(0)
  })

  it('an unparsable message can be redriven after a `decode` function is deployed', async () => {
    const { kit, state } = setup()
    kit.sqs.queue.accept({ MessageBody: 'order 7', MessageGroupId: 'g' })
    await kit.drain()
    state.isBroken = false
    kit.deploy({ decode: (id) => ({ id, source: 'old', type: 'order.placed', data: null }) })
    await kit.redriveAll()
    await kit.drain()
    expect(state.effects).toEqual(1)
    expect(await kit.list('dead')).toEqual([])
  })

  it('a newly added handler runs once if a dead letter is both replayed and redriven', async () => {
    const { kit } = setup()
    const event = { ...EVENT, type: 'order.paid' }
    await kit.send(event)
    await kit.drain()
    const ship = vi.fn()
    kit.deploy({ handlers: [on('order.paid', 'ship', ship)] })
    await kit.send({ ...event, rerun: { round: 0, handlers: ['shop/ship'] } })
    await kit.redriveAll()
    await kit.drain()
    expect(ship.mock.calls.length).toEqual(1)
    expect(await kit.list('dead')).toEqual([])
  })

  it('a DLQ redrive works even if the ledger table has no GSI', async () => {
    const fake = createFakeDynamo()
    const { index: _, ...plain } = LEDGER_TABLE
    fake.createTable(createTableInput('old', plain))
    const { kit, pay } = setup({ client: fake.client, tableName: 'old' })
    await kit.send(EVENT)
    await kit.drain()
    pay.mockResolvedValue(undefined)
    await kit.redriveAll()
    await kit.drain()
    expect(pay.mock.calls.length).toEqual(3)
    expect(kit.counts.get('handled')).toEqual(1)
    expect(kit.left()).toEqual(0)
    expect(await kit.list('dead').catch(isIndexMissing)).toBe(true)
  })
})
