import { DeleteItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { forget, pause, replay, resume, verify } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { ANN, createRecorder, LATER, startLossySystem } from '../../../support/setups/lossy-system.ts'

const CLEAN = { ok: true, unaccounted: 0, events: [], waiting: 0, unknown: 0, skipped: {} }
const lost = (id: string, ...handlers: string[]) => ({ id, consumer: 'shop', handlers })

describe('`verify`', () => {
  it('reports the events of a purged queue as lost once they are six hours old', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({
      shop: { handlers: [handler('pay'), handler('mail'), handler('track', 'parcel.lost')] },
      stats: { handlers: [handler('count')] },
    })
    await world.deliver({ key: 'handled' })
    const id = await world.lose({ key: 'lost' })
    await world.run()
    expect(await world.check()).toEqual({ ...CLEAN, checked: 4, waiting: 4, young: 4 })
    world.skip(LATER)
    const before = await world.scan(world.ledger.tableName)
    const events = [{ ...lost(id, 'shop/mail', 'shop/pay'), key: 'lost' }]
    expect(await world.check()).toEqual({ ...CLEAN, ok: false, checked: 4, unaccounted: 1, events })
    expect(await world.scan(world.ledger.tableName)).toEqual(before)
    world.skip(4 * DAY)
    expect(await world.check()).toMatchObject({ events })
  })

  it('reports lost events even while another old message is still retrying in the queue', async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    for (let n = 0; n < 10; n++) await world.lose({ key: `${n}` })
    retrying.add('pay old')
    await world.write({ key: 'old' })
    await world.run(LATER)
    expect(await world.check()).toMatchObject({ checked: 11, unaccounted: 10, waiting: 1 })
  })

  it('reports no lost events after a canary deployment, a handler rename or a backfill', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    await world.deliver({ key: '1' })
    world.skip(MINUTE)
    world.release({ handlers: [handler('charge'), handler('index')] })
    await world.deliver({ key: '2' })
    world.release({ handlers: [handler('pay')] })
    await world.deliver({ key: '3' })
    world.skip(MINUTE)
    world.release({ handlers: [handler('charge'), handler('index')] })
    await world.deliver({ key: '4' })
    world.skip(LATER)
    const skipped = { 'shop/charge': 1, 'shop/index': 1 }
    const notes = Object.keys(skipped).map((name) =>
      expect.stringContaining(`shop/pay took some events in place of ${name}.`),
    )
    expect(await world.check()).toEqual({ ...CLEAN, checked: 4, skipped, notes })

    await replay(
      { ...world.system, clock: world.clock },
      { force: true, source: 'shop', handlers: ['shop/index'], by: 'ann', onEstimate: () => true },
    )
    await world.run(MINUTE)
    expect(await world.check()).toEqual({ ...CLEAN, checked: 4, notes: notes.slice(0, 1) })
  })

  it('checks each event against the routes that applied when the event was sent', async () => {
    const { handler } = createRecorder()
    const wide = { handlers: [handler('pay'), handler('track', 'parcel.lost')] }
    const narrow = { handlers: [handler('pay')] }
    const world = await startLossySystem({ shop: narrow, stats: { handlers: [handler('count', 'parcel.lost')] } })
    await world.deliver({ type: 'parcel.lost', key: 'before' })
    world.release(wide)
    await world.deliver({ key: 'first' })
    const id = await world.lose({ type: 'parcel.lost', key: 'lost' })
    world.deployRoutes(narrow)
    await world.run(LATER)
    expect(await world.check()).toMatchObject({ checked: 4, events: [lost(id, 'shop/track')] })
  })

  it("reports a removed handler's unfinished events as lost, but not its finished ones", async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('mail')] } })
    await world.deliver({ key: 'done' })
    retrying.add('mail open')
    const id = await world.deliver({ key: 'open' })
    world.release({ handlers: [handler('pay')] })
    await world.run(4 * HOUR + LATER)
    expect(await world.check()).toMatchObject({ checked: 2, events: [lost(id, 'shop/mail')] })
  })

  it('reports a lost event even if its consumer has never run', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    const id = await world.lose({})
    world.skip(LATER)
    const unchecked = [
      'which handlers of shop should get its events: it has never stored its handlers. It has not run yet, or may not write to its ledger',
    ]
    expect(await world.check()).toMatchObject({ ok: false, events: [lost(id)], unchecked })
  })

  it("reports an incomplete check if the ledger lacks the consumer's handler list", async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    await world.deliver({})
    const TableName = world.ledger.tableName
    for (const { pk, sk } of await world.scan(TableName))
      if (pk?.S === 'manifests' && sk)
        await world.system.dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
    world.skip(LATER)
    expect(await world.check()).toMatchObject({
      ok: false,
      unaccounted: 0,
      unchecked: [expect.stringContaining('never')],
    })
    world.deploy({ handlers: [handler('charge')] })
    await world.deliver({})
    const unchecked = [expect.stringContaining('the version that took them')]
    expect(await world.check()).toMatchObject({ ok: false, unaccounted: 0, unchecked })
  })

  it('does not report an event whose type the consumer ignored', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
    world.deploy({ handlers: [handler('pay')], ignore: ['parcel.lost'] })
    await world.deliver({ type: 'parcel.lost' })
    world.skip(LATER)
    expect(await world.check()).toEqual({ ...CLEAN, checked: 1 })
    world.deploy()
    await world.deliver({})
    const id = await world.lose({ type: 'parcel.lost' })
    world.skip(LATER)
    const events = [lost(id, 'shop/track')]
    expect(await world.check()).toMatchObject({ checked: 3, events, unknownBecause: { ignored: 1 } })
  })

  it('does not report an event that was dead-lettered because its handler was removed', async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
    retrying.add('track 1')
    await world.deliver({ type: 'parcel.lost', key: '1' })
    world.deploy({ handlers: [handler('pay')] })
    await world.run(4 * HOUR + LATER)
    expect(await world.check()).toEqual({ ...CLEAN, checked: 1 })
  })
})

describe('when an event is delayed, `verify`', () => {
  it.for([
    ['waiting on a FIFO queue', true, 0],
    ['lost on a standard queue', false, 1],
  ] as const)('reports an event behind a retry in its group as %s', async ([, fifo, unaccounted]) => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } }, { fifo })
    retrying.add('pay 1')
    await world.deliver({ key: '1', group: 'g' })
    await world.write({ key: '2', group: 'g' })
    await world.relayPending()
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ unaccounted, waiting: 2 - unaccounted })
    // The retry is overdue.
    world.skip(4 * HOUR)
    expect(await world.check()).toMatchObject({ unaccounted: 2, waiting: 0 })
  })

  it("reports an event behind a retry as waiting, even if the retrying event's outbox row has expired", async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    const id = await world.lose({ key: '1', group: 'g' })
    retrying.add('pay 2')
    const second = await world.deliver({ key: '2', group: 'g' })
    await world.write({ key: '3', group: 'g' })
    await world.run(LATER)
    await world.expire(second)
    expect(await world.check()).toMatchObject({ events: [lost(id, 'shop/pay')], waiting: 1 })
  })

  it("reports a paused handler's events as waiting until six hours after the pause ends", async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
    await world.deliver({})
    await pause(world.system, { name: 'shop/pay', ...ANN })
    await world.write({ group: 'g' })
    await world.write({ group: 'g', type: 'parcel.lost' })
    const id = await world.lose({ type: 'parcel.lost' })
    world.skip(DAY)
    expect(await world.check()).toMatchObject({ waiting: 2, events: [lost(id, 'shop/track')] })
    await resume(world.system, { name: 'shop/pay' })
    expect(await world.check()).toMatchObject({ waiting: 2 })
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ waiting: 0, unaccounted: 3 })
  })

  it('reports the event as lost if its paused handler is no longer deployed', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('mail')] } })
    await pause(world.system, { name: 'shop/mail', ...ANN })
    const id = await world.deliver({})
    world.release({ handlers: [handler('pay')] })
    await world.run(DAY)
    expect(await world.check()).toMatchObject({ waiting: 0, events: [lost(id, 'shop/mail')] })
  })

  it("reports a paused consumer's event as lost two days before its outbox row expires", async () => {
    const { handler, runs } = createRecorder()
    // The messages outlive these rows, so that the events can still run at the end.
    const relay = { keepRelayedSeconds: 7 * 86_400 }
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } }, { relay })
    await pause(world.system, { name: 'shop', ...ANN })
    const id = await world.deliver({ key: '1', group: 'g' })
    world.skip(DAY)
    await world.deliver({ key: '2', group: 'g' })
    world.skip(4 * DAY - HOUR)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 2 })
    world.skip(2 * HOUR)
    const events = [lost(id, 'shop/pay')]
    expect(await world.check()).toMatchObject({ waiting: 1, events })
    expect(await world.check({ accept: ANN })).toMatchObject({ ok: true, accepted: 1, noted: { count: 1, events } })
    await world.run(MINUTE)
    expect(await world.check()).toEqual({ ...CLEAN, checked: 2, waiting: 1, accepted: 1 })
    await resume(world.system, { name: 'shop' })
    await world.run(HOUR)
    expect(runs).toEqual(['pay 1', 'pay 2'])
  })
})

describe('when an event is hard to trace, `verify`', () => {
  it('reports the event as unknown if its destination is unrecognized, excluded or unrecorded', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({
      shop: { handlers: [handler('pay')] },
      stats: { handlers: [handler('count')] },
    })
    await world.lose({ key: '1' })
    await world.lose({ key: '2' })
    const Key = { pk: { S: 'K#shop/2' }, sk: { S: '-' } }
    const { dynamo, outboxTable: TableName, consumers } = world.system
    await dynamo.send(new UpdateItemCommand({ TableName, Key, UpdateExpression: 'REMOVE sent' }))
    await world.write({ key: 'later', deliverAt: world.clock.now() + DAY })
    await world.run(LATER)
    expect(await world.check({ except: ['shop'] })).toEqual({
      ...CLEAN,
      checked: 2,
      unknown: 2,
      unknownBecause: { except: 1, 'not-recorded': 1 },
    })
    expect(await world.check({}, { ...world.system, consumers: consumers.slice(1) })).toMatchObject({
      ok: true,
      checked: 1,
      unknownBecause: { 'other-destination': 1, 'not-recorded': 1 },
    })
    expect(await world.check({ except: ['shop'] }, { ...world.system, workerSources: ['shop'] })).toMatchObject({
      unknown: 1,
    })
  })

  it('reports the event as unknown if its ledger rows may have expired', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.deliver({})
    await world.write({ key: 'late' })
    const { dynamo, outboxTable: TableName } = world.system
    const accepted = { UpdateExpression: 'SET accepted = :one', ExpressionAttributeValues: { ':one': { SS: ['bus'] } } }
    await dynamo.send(
      new UpdateItemCommand({ TableName, Key: { pk: { S: 'K#shop/late' }, sk: { S: '-' } }, ...accepted }),
    )
    world.skip(35 * DAY)
    await world.relayPending()
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ ok: true, checked: 2, unknownBecause: { 'too-old': 2 } })
  })

  it('reports the event as unknown if a custom decoder may change its type', async () => {
    const decoding = { decodeFirst: true, decode: () => undefined }
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')], ...decoding } })
    await world.deliver({})
    await world.lose({})
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ ok: true, checked: 2, unknownBecause: { decoded: 2 } })
  })

  it('skips the event if `forget` has erased it', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.lose({ key: '1' })
    await forget(world.system, { source: 'shop', key: '1' }, { undelivered: true, by: 'ann' })
    world.skip(LATER)
    expect(await world.check()).toEqual({ ...CLEAN, checked: 0 })
  })

  it("still reports a lost event after a deployment has replaced its consumer's queue", async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.deliver({})
    const id = await world.lose({})
    world.skip(LATER)
    const consumers = world.system.consumers.map((one) => ({ ...one, queueUrl: one.queueUrl.replace('shop.', 'new.') }))
    expect(await world.check({}, { ...world.system, consumers })).toMatchObject({ events: [lost(id, 'shop/pay')] })
  })

  it.for([
    [
      'Query',
      {
        ok: false,
        unaccounted: 0,
        unknown: 2,
        unchecked: ['events of shop', 'handlers of workers', 'losses of earlier days'].map((what) =>
          expect.stringMatching(`${what}: that needs dynamodb:Query`),
        ),
      },
    ],
    ['BatchGetItem', { unaccounted: 1, unknown: 0, checked: 2 }],
  ] as const)('does not report success when IAM denies dynamodb:%s', async ([action, expected]) => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.deliver({})
    await world.lose({})
    world.skip(LATER)
    const dynamo = world.dynamoWith((name) => {
      if (name === action) throw Object.assign(new Error('no'), { name: 'AccessDeniedException' })
    })
    expect(await world.check({}, { ...world.system, dynamo })).toMatchObject(expected)
  })

  it('does not report success if it did not scan the outbox table', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.deliver({})
    const { outboxTable: _, ...without } = world.system
    const results = [
      await world.check({ signal: AbortSignal.abort() }),
      await world.check({ onEstimate: () => false }),
      await world.check({}, without),
    ]
    for (const result of results)
      expect(result).toMatchObject({ ok: false, checked: 0, unchecked: [expect.any(String)] })
  })
})

it.for([
  ['a call without the `onEstimate` callback', {}, /onEstimate/],
  ['a negative `afterSeconds` option', { afterSeconds: -1 }, /afterSeconds must be a whole number/],
  [
    'an unknown consumer in the `except` option',
    { except: ['shp'] },
    /except must be a list of the system's consumers: shop/,
  ],
  ['an `except` option that is not a list', { except: 'shop' }, /except must be a list/],
  ['a `repair` option that is not an object', { repair: true }, /repair needs an object/],
  ['a `repair` option with an empty operator name', { repair: { by: '' } }, /by must be your name/],
  ['an `accept` option without a reason', { accept: { by: 'ann' } }, /accept.reason must be set/],
  ['the `repair` and `accept` options together', { repair: ANN, accept: ANN }, /cannot be combined/],
  ['an unknown option', { after: 1 }, /"after" is not an option/],
] as const)('`verify` rejects %s', async ([, options, message]) => {
  const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
  await expect(verify(world.system, options as never)).rejects.toThrow(message)
})
