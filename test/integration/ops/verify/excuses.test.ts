import type { SQSClient } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { discard, pause, redrive, resume } from '../../../../src/ops/index.ts'
import { isOvertaken } from '../../../../src/ops/verify/look-up.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { deny, through } from '../../../support/faults/through.ts'
import {
  ANN,
  createRecorder,
  LATER,
  startLossySystem,
  startSystemWithVerifier,
} from '../../../support/setups/lossy-system.ts'

const ALL = { select: { all: true }, ...ANN } as const
const PAY = { name: 'shop/pay' }

describe('when a handler is paused, `verify`', () => {
  /** Sets up a handler that pauses itself for `seconds` on each of its next `pauses.left` runs. */
  async function openPausing(seconds: number) {
    const pauses = { left: 0 }
    const pay = on('order.placed', 'pay', () => {
      if (pauses.left-- > 0) throw retryLater({ seconds, all: true })
    })
    const world = await startLossySystem({ shop: { handlers: [pay] } })
    await world.deliver({})
    return { ...world, pauses }
  }

  it.for([
    ['four hours', 4 * HOUR],
    ['30 minutes', 30 * MINUTE],
  ] as const)('reports a lost event on time despite a one-second pause every %s', async ([, gap]) => {
    const world = await openPausing(1)
    const id = await world.lose({})
    const start = world.clock.now()
    while (world.clock.now() + gap < start + LATER) {
      world.skip(gap - MINUTE)
      world.pauses.left = 1
      await world.write({})
      await world.run(MINUTE)
    }
    expect(await world.check()).toMatchObject({ events: [] })
    world.skip(start + LATER - world.clock.now())
    expect(await world.check()).toMatchObject({ events: [{ id }] })
  })

  it('does not report queued events as lost while the handler keeps renewing its pause', async () => {
    const world = await openPausing(3600)
    world.pauses.left = 100
    for (const group of ['g', 'h']) await world.deliver({ group })
    await world.run(12 * HOUR)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 2 })
  })

  it('still reports an event as lost if it was already overdue when the pause began', async () => {
    const world = await startSystemWithVerifier()
    const id = await world.lose({})
    world.skip(5 * HOUR)
    await world.lose({})
    world.skip(2 * HOUR)
    await pause(world.system, { ...PAY, ...ANN })
    world.skip(DAY)
    for (const afterSeconds of [0, 21_600])
      expect(await world.check({ afterSeconds })).toMatchObject({ events: [{ id }], waiting: 1 })
    expect(await world.check({ afterSeconds: 8 * 3600 })).toMatchObject({ ok: true, waiting: 2 })
    await resume(world.system, PAY)
    expect(await world.check()).toMatchObject({ events: [{ id }], waiting: 1 })
  })

  it.for(['is resumed', 'runs out'])(
    'does not report a queued event as lost if a second pause begins soon after the first %s',
    async (end) => {
      const world = await startSystemWithVerifier()
      await pause(world.system, { ...PAY, ...ANN, ...(end === 'runs out' && { until: world.clock.now() + DAY }) })
      world.skip(MINUTE)
      await world.deliver({})
      world.skip(DAY)
      if (end === 'is resumed') await resume(world.system, PAY)
      world.skip(HOUR)
      await pause(world.system, { ...PAY, ...ANN })
      world.skip(DAY)
      expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
    },
  )

  it('does not report an event as lost if it was queued behind a retry before the pause', async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
    retrying.add('pay 1')
    await world.deliver({ key: '1', group: 'g' })
    await world.write({ type: 'parcel.lost', group: 'g' })
    await world.run(LATER)
    await pause(world.system, { name: 'shop/track', ...ANN })
    retrying.clear()
    await world.run(LATER)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  })
})

describe('when a later event of the same group has already run, `verify`', () => {
  it.for([
    ['reports the earlier event as lost on a FIFO queue', undefined, true],
    ['reports the earlier event as lost even if the two events are on different Scan pages', { Limit: 1 }, true],
    ['does not report the earlier event on a standard queue', undefined, false],
  ] as const)('%s', async ([, paging, fifo]) => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } }, { fifo })
    const id = await world.lose({ group: 'g' })
    world.skip(HOUR)
    await world.deliver({ group: 'g' })
    await pause(world.system, { ...PAY, ...ANN })
    world.skip(LATER - HOUR)
    const { dynamo: whole } = world.system
    const dynamo = paging ? through(whole, ({ name }, send) => send(name === 'Scan' ? paging : {})) : whole
    expect(await world.check({}, { ...world.system, dynamo })).toMatchObject({
      young: 1,
      events: fifo ? [{ id }] : [],
    })
  })

  it('reads ahead at most 100 rows at a time, and still finds that event at the end of a long group', async () => {
    const world = await startSystemWithVerifier()
    const id = await world.lose({ group: 'g' })
    world.skip(HOUR)
    for (let n = 0; n < 100; n += 1) await world.lose({ group: 'g' })
    await world.deliver({ group: 'g' })
    await pause(world.system, { ...PAY, ...ANN })
    world.skip(LATER - HOUR)
    const sizes: number[] = []
    const dynamo = through(world.system.dynamo, async ({ name }, send) => {
      const response = await send(name === 'Scan' ? { Limit: 1 } : {})
      sizes.push(Object(response).Items?.length ?? 0)
      return response
    })
    expect(await world.check({}, { ...world.system, dynamo })).toMatchObject({ events: [{ id }] })
    expect(Math.max(...sizes)).toBe(100)
  })

  it('reports the earlier event as lost even if the ledger still shows it as retrying', async () => {
    const world = await startSystemWithVerifier()
    world.retrying.add('pay 1')
    const ids = [await world.deliver({ key: '1', group: 'g' })]
    world.queue.purge()
    world.skip(MINUTE)
    await world.deliver({ key: '2', group: 'g' })
    ids.push(await world.lose({ key: '3', group: 'g' }))
    const events = ids.map((id) => ({ id }))
    expect(await world.check({ afterSeconds: 0, repair: ANN, outOfOrder: true })).toMatchObject({ events, repaired: 2 })
    await world.run(MINUTE)
    expect(await world.check({ afterSeconds: 0 })).toMatchObject({ ok: true, waiting: 2 })
  })

  it('does not report an event that has a lower sequence number but was written last', async () => {
    const world = await startSystemWithVerifier()
    await world.deliver({ group: 'g', sequence: 9 })
    await pause(world.system, { ...PAY, ...ANN })
    world.skip(MINUTE)
    await world.deliver({ group: 'g', sequence: 1 })
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  })

  it('does not report an earlier event that `discard` has only just unblocked', async () => {
    const { handler, refusing } = createRecorder()
    const handlers = [handler('pay', undefined, { onDeadLetter: 'hold' }), handler('mail')]
    const world = await startLossySystem({ shop: { handlers } })
    refusing.add('pay 1')
    for (const key of ['1', '2', '3']) await world.deliver({ key, group: 'g' })
    world.skip(LATER)
    await discard(world.system, ALL)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  })

  it.for([
    ['reports an earlier, retrying event as lost if it has been idle since then', {}, {}, true],
    ['does not report an earlier, retrying event whose outbox row was redriven', { wasRedriven: true }, {}, false],
    ['does not report an earlier, retrying event that has had another attempt since then', {}, { changed: 6 }, false],
    ['does not report an earlier, retrying event that is being replayed', {}, { round: 3 }, false],
  ] as const)('%s', ([, event, change, expected]) => {
    const handlerRecords = [
      { name: 'shop/pay', row: { status: 'failed', due: 9, round: 0, changed: 4, ...change } as never },
    ]
    expect(isOvertaken({ sequence: 1, ...event }, { handlerRecords }, { sequence: 2, first: 1, at: 5 })).toBe(expected)
  })

  it('does not report an earlier event that is a redriven dead letter', async () => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    for (const key of ['1', '2']) await world.deliver({ key, group: 'g' })
    await pause(world.system, { ...PAY, ...ANN })
    world.skip(MINUTE)
    await redrive(world.system, ALL)
    await world.run(LATER)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  })
})

describe.for([
  ['a redriven dead letter', 'a redriven letter'],
  ['the first event of a just-unblocked group', 'the first event of a just-unblocked group'],
])('after a queue purge has deleted %s,', ([, kind]) => {
  it.for(['repair', 'redrive'])('a %s that SQS denies does not hide the loss from `verify`', async (action) => {
    const { handler, refusing, runs } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay', undefined, { onDeadLetter: 'hold' })] } })
    refusing.add('pay 1')
    for (const key of ['1', '2']) await world.deliver({ key, group: 'g' })
    refusing.clear()
    await (kind === 'a redriven letter' ? redrive : discard)(world.system, ALL)
    world.queue.purge()
    world.skip(LATER)
    const send = (command: { readonly input: object }) =>
      JSON.stringify(command.input).includes('MessageBody')
        ? Promise.reject(awsError('AccessDenied', { $metadata: { httpStatusCode: 403 } }))
        : world.system.sqs.send(command as never)
    const denied = { ...world.system, sqs: { send } as unknown as SQSClient }
    await expect(action === 'repair' ? world.check({ repair: ANN }, denied) : redrive(denied, ALL)).rejects.toThrow()
    expect(await world.check({ repair: ANN })).toMatchObject({ ok: false, unaccounted: 1, repaired: 1 })
    await world.run(MINUTE)
    expect(runs.at(-1)).toBe('pay 2')
  })
})

describe('`verify --repair` for a paused handler', () => {
  it('does not resend dead letters, events blocked by them, or events acknowledged as lost', async () => {
    const { handler, refusing } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay', undefined, { onDeadLetter: 'hold' })] } })
    refusing.add('pay 1')
    for (const key of ['1', '2']) await world.deliver({ key, group: 'g' })
    await world.lose({})
    await world.check({ afterSeconds: 0, accept: ANN })
    await pause(world.system, { ...PAY, ...ANN })
    const result = await world.check({ afterSeconds: 0, repair: ANN })
    expect(result.repaired).toEqual(0)
    expect(result.resent).toEqual(undefined)
    expect(world.queue.depth().visible).toEqual(0)
  })

  it('resends a redriven event lost in a queue purge, even after its outbox row has expired', async () => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    await world.expire(await world.deliver({ key: '1' }))
    world.refusing.clear()
    await pause(world.system, { ...PAY, ...ANN })
    await redrive(world.system, ALL)
    world.queue.purge()
    expect(await world.check({ accept: ANN })).toMatchObject({ noted: { count: 0 } })
    expect(await world.check({ repair: ANN })).toMatchObject({ ok: true, repaired: 0, resent: 1 })
    await resume(world.system, PAY)
    await world.run(MINUTE)
    expect(world.runs).toEqual(['pay first', 'pay 1'])
  })

  it('does not resend a redriven dead letter that an operator has acknowledged as lost', async () => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    await world.expire(await world.deliver({ key: '1' }))
    await redrive(world.system, ALL)
    world.queue.purge()
    world.skip(MINUTE)
    expect(await world.check({ afterSeconds: 0, accept: ANN })).toMatchObject({ noted: { count: 1 } })
    await pause(world.system, { ...PAY, ...ANN })
    expect(await world.check({ afterSeconds: 0, repair: ANN })).toMatchObject({ waiting: 1, repaired: 0 })
    expect(world.queue.depth().visible).toBe(0)
  })

  it.for(['succeeds', 'dies again'])(
    'does not cause a duplicate run of a redriven event that later %s',
    async (end) => {
      const world = await startSystemWithVerifier()
      world.refusing.add('pay 1')
      await world.deliver({ key: '1', group: 'g' })
      world.refusing.clear()
      world.retrying.add('pay 1')
      await redrive(world.system, ALL)
      await world.run()
      await pause(world.system, { ...PAY, ...ANN })
      expect(await world.check({ afterSeconds: 0, repair: ANN })).toMatchObject({ resent: 1 })
      await resume(world.system, PAY)
      world.retrying.clear()
      if (end === 'dies again') world.refusing.add('pay 1')
      await world.run(LATER)
      expect(world.runs).toEqual(end === 'succeeds' ? ['pay first', 'pay 1'] : ['pay first'])
      expect(world.deadLetters.depth().visible).toBe(end === 'succeeds' ? 0 : 1)
    },
  )

  it('stops without permission to read queue attributes or update the ledger', async () => {
    const world = await startSystemWithVerifier()
    await pause(world.system, { ...PAY, ...ANN })
    await world.lose({ group: 'g' })
    const repair = { afterSeconds: 0, repair: ANN }
    const sqs = { send: () => Promise.reject(awsError('AccessDenied')) } as unknown as SQSClient
    await expect(world.check({ ...repair, dryRun: true }, { ...world.system, sqs })).rejects.toThrow(
      'Missing permission: sqs:GetQueueAttributes',
    )
    const dynamo = deny(world.system.dynamo, (input) => input.includes('UpdateExpression'))
    await expect(world.check(repair, { ...world.system, dynamo })).rejects.toMatchObject({
      name: 'AccessDeniedException',
    })
  })

  it('warns in a dry run if resending would grow the queue to 60,000 messages', async () => {
    const world = await startSystemWithVerifier()
    await pause(world.system, { ...PAY, ...ANN })
    await world.lose({})
    const planWith = (inFlight: number) => {
      const send = async () => ({ Attributes: { ApproximateNumberOfMessagesNotVisible: String(inFlight) } })
      const system = { ...world.system, sqs: { send } as unknown as SQSClient }
      return world.check({ afterSeconds: 0, repair: ANN, dryRun: true }, system)
    }
    expect(await planWith(59_998)).not.toHaveProperty('warnings')
    expect(await planWith(59_999)).toMatchObject({ ok: true, warnings: [expect.stringContaining('add 1 message to')] })
  })
})
