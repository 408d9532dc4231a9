import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import type { SQSClient } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { discard, forget, listDeadLetters, pause, redrive, replay } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { createVerifyContext } from '../../../../src/ops/verify/context.ts'
import { findingsOf } from '../../../../src/ops/verify/findings.ts'
import { beginPass, continuePass } from '../../../../src/ops/verify/pass.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { ANN, createRecorder, LATER, startLossySystem } from '../../../support/setups/lossy-system.ts'

const lost = (id: string, ...handlers: string[]) => ({ id, consumer: 'shop', handlers })
const ALL = { select: { all: true }, by: 'ann' } as const

it("`replay` lists a handler as an event's recipient only if it subscribes to the event's type", async () => {
  const { handler } = createRecorder()
  const world = await startLossySystem({
    shop: { handlers: [handler('lend', 'lent'), handler('take-back', 'returned')] },
  })
  for (const type of ['lent', 'returned']) await world.deliver({ type, group: 'g' })
  const sent: string[] = []
  const selection = { force: true, source: 'shop', group: 'g', handlers: ['shop/lend', 'shop/take-back'], ...ANN }
  // Use a clock that really waits. The system's default test clock skips sleeps, so each send would time out
  // immediately.
  const system = { ...world.system, clock: world.clock }
  await replay(system, { ...selection, onSent: ({ handler, state }) => void sent.push(`${handler} ${state}`) })
  expect(sent).toEqual(['shop/lend handled', 'shop/take-back handled'])
})

it.each([
  ["the operator selected the event's type explicitly", {}, { type: 'lent' }],
  ['a custom decoder may change the type', { decodeFirst: true, decode: () => undefined }, {}],
])("`replay` lists a handler of another event type as an event's recipient if %s", async (_, reading, selected) => {
  const { handler } = createRecorder()
  const handlers = [handler('lend', 'lent'), handler('take-back', 'returned')]
  const world = await startLossySystem({ shop: { handlers, ...reading } })
  await world.deliver({ type: 'lent', group: 'g' })
  const sent: string[] = []
  const selection = {
    force: true,
    source: 'shop',
    group: 'g',
    handlers: ['shop/take-back'],
    dryRun: true,
    ...selected,
    ...ANN,
  }
  await replay({ ...world.system, clock: world.clock }, { ...selection, onSent: (one) => void sent.push(one.handler) })
  expect(sent).toEqual(['shop/take-back'])
})

describe('`verify --repair`', () => {
  it("warns about ordering if another of the consumer's handlers has already handled a later event", async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({
      shop: { handlers: [handler('lend', 'lent'), handler('take-back', 'returned')] },
      mail: { handlers: [handler('thank', 'returned')] },
    })
    await world.deliver({ type: 'returned', group: 'in-order' })
    for (const group of ['in-order', 'overtaken']) await world.lose({ type: 'lent', group })
    await world.deliver({ type: 'returned', group: 'overtaken' })
    const overtaken = [
      {
        consumer: 'shop',
        source: 'shop',
        group: 'overtaken',
        handlers: ['shop/lend', 'shop/take-back'],
        late: ['shop/lend'],
      },
    ]
    expect((await world.check({ afterSeconds: 0 })).overtaken).toMatchObject(overtaken)
    world.skip(LATER)
    expect((await world.check()).overtaken).toMatchObject(overtaken)
  })

  it('omits a handler from the ordering warning if it has already handled the lost event', async () => {
    const { handler, refusing } = createRecorder()
    const lend = [handler('lend', 'lent'), handler('lend', 'renewed')]
    const takeBack = [handler('take-back', 'returned'), handler('take-back', 'renewed')]
    const log = [handler('log', 'lent'), handler('log', 'returned')]
    const world = await startLossySystem({ shop: { handlers: [...lend, ...takeBack, ...log] } })
    refusing.add('lend 1')
    await world.deliver({ type: 'lent', group: 'g', key: '1' })
    await world.deliver({ type: 'returned', group: 'g' })
    await redrive(world.system, ALL)
    world.queue.purge()
    world.skip(LATER)
    expect((await world.check()).overtaken).toMatchObject([
      { consumer: 'shop', source: 'shop', group: 'g', handlers: ['shop/lend', 'shop/take-back'], late: ['shop/lend'] },
    ])
  })

  it('sends lost events to a renamed handler, without repeating events handled before the rename', async () => {
    const { handler, runs } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    await world.deliver({ key: 'old' })
    world.release({ handlers: [handler('charge')] })
    for (const key of ['1', '2']) await world.lose({ key, group: 'g' })
    await world.deliver({ key: '3', group: 'g' })
    await world.deliver({ key: 'h1', group: 'h' })
    await world.lose({ key: 'h2', group: 'h' })
    world.skip(LATER)
    const overtaken = [{ consumer: 'shop', source: 'shop', group: 'g', handlers: ['shop/charge'] }]
    expect(await world.check()).toMatchObject({ unaccounted: 3, overtaken })
    expect(world.queue.depth().visible).toBe(0)
    runs.length = 0
    const repair = () => world.check({ repair: ANN, outOfOrder: true })
    const twice = await Promise.all([repair(), repair()])
    expect(twice).toMatchObject([{ ok: false, repaired: 3 }, { repaired: 3 }])
    await world.run(MINUTE)
    expect(runs.filter((run) => run !== 'charge h2')).toEqual(['charge 1', 'charge 2'])
    expect(runs).toHaveLength(3)
    // The ledger rows record which consumer version handled the repaired events, so `verify` does not expect a handler
    // that is added later to run them.
    world.release({ handlers: [handler('charge'), handler('index')] })
    await world.deliver({})
    expect(await world.check()).toMatchObject({ ok: true })
  })

  it('resends an event only to the handlers that have not finished it', async () => {
    const { handler, runs, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('mail')] } })
    retrying.add('mail 1')
    await world.deliver({ key: '1' })
    world.queue.purge()
    retrying.clear()
    world.release({ handlers: [handler('charge'), handler('mail')] })
    world.skip(4 * HOUR + LATER)
    await world.check({ repair: ANN })
    world.queue.purge()
    await world.check({ repair: ANN })
    await world.run(MINUTE)
    expect(runs).toEqual(['pay 1', 'mail 1'])
  })

  it('resends an event to a consumer that has never run', async () => {
    const { handler, runs } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    await world.lose({ key: '1' })
    world.skip(LATER)
    const system = { ...world.system, consumers: world.system.consumers.map((one) => ({ ...one, name: 'Shop' })) }
    await world.check({ repair: ANN }, system)
    await world.run(MINUTE)
    expect(runs).toEqual(['pay 1'])
    expect(await world.check({}, system)).toMatchObject({ ok: true, checked: 1 })
  })

  it('sends nothing to a handler that has been removed from the deployment', async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('mail')] } })
    retrying.add('mail 1')
    await world.deliver({ key: '1' })
    world.release({ handlers: [handler('pay')] })
    await world.run(4 * HOUR + LATER)
    const consumers = world.system.consumers.map((one) => ({ ...one, handlers: ['shop/pay'] }))
    expect(await world.check({ repair: ANN }, { ...world.system, consumers })).toMatchObject({
      repaired: 0,
      unrepaired: { removed: 1 },
      notes: [expect.stringContaining('shop/mail is not in')],
    })
    expect(world.queue.depth().visible).toBe(0)
  })

  it('does not resend an event that `forget` erases during the repair', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.deliver({})
    await world.lose({ key: '1' })
    world.skip(LATER)
    let isCounted = false
    const dynamo = world.dynamoWith(
      () => isCounted && forget(world.system, { source: 'shop', key: '1' }, { by: 'ann', undelivered: true }),
    )
    const onProgress = (): void => {
      isCounted = true
    }
    const result = await world.check({ repair: ANN, onProgress }, { ...world.system, dynamo })
    expect(result).toMatchObject({ repaired: 0, unrepaired: { gone: 1 } })
    expect(world.queue.depth().visible).toBe(0)
  })

  it.for([
    ['InvalidMessageContents', true],
    ['InternalError', false],
  ] as const)(
    "does not send a group's later events after SQS rejects the first with %s",
    async ([Code, SenderFault]) => {
      const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
      for (const key of ['1', '2']) await world.lose({ key, group: 'g' })
      world.skip(LATER)
      let requests = 0
      const send = async (command: { readonly input: { readonly Entries: { readonly Id: string }[] } }) =>
        'Entries' in command.input && ++requests === 1
          ? { Failed: command.input.Entries.map(({ Id }) => ({ Id, Code, SenderFault })) }
          : world.system.sqs.send(command as never)
      const repairing = world.check({ repair: ANN }, { ...world.system, sqs: { send } as unknown as SQSClient })
      if (SenderFault) expect(await repairing).toMatchObject({ repaired: 0, unrepaired: { refused: 2 } })
      else await expect(repairing).rejects.toThrow(/did not accept an event.*Run the repair again/)
      expect(world.queue.depth().visible).toBe(0)
    },
  )
})

describe.for(['is kept', 'has expired'])("when a dead letter's outbox row %s,", (row) => {
  async function openHeld(onDeadLetter: 'hold' | 'continue') {
    const recorder = createRecorder()
    const handlers = ['pay', 'mail'].map((name) => recorder.handler(name, undefined, { onDeadLetter }))
    const world = await startLossySystem({ shop: { handlers } })
    recorder.refusing.add('pay 1').add('mail 1')
    const ids: string[] = []
    for (const key of ['1', '2', '3']) ids.push(await world.deliver({ key, group: 'g' }))
    recorder.refusing.clear()
    recorder.runs.length = 0
    world.skip(LATER)
    if (row === 'has expired') await world.expire(ids[0] ?? '')
    const paid = () => recorder.runs.filter((run) => run.startsWith('pay'))
    return { ...world, ...recorder, ids, paid }
  }

  it('`verify --repair` resends the event if it was redriven and then lost in a queue purge', async () => {
    const world = await openHeld('continue')
    expect(await world.check()).toMatchObject({ ok: true })
    await redrive(world.system, { ...ALL, outOfOrder: true })
    world.queue.purge()
    expect(await world.check()).toMatchObject({ ok: true })
    world.skip(LATER)
    const events = [lost(world.ids[0] ?? '', 'shop/mail', 'shop/pay')]
    const overtaken = [{ group: 'g', handlers: ['shop/mail', 'shop/pay'] }]
    expect(await world.check({ repair: ANN })).toMatchObject({
      checked: 3,
      unaccounted: 1,
      events,
      repaired: 1,
      overtaken,
    })
    await world.run(MINUTE)
    expect(world.runs.sort()).toEqual(['mail 1', 'pay 1'])
    expect(await world.check()).toMatchObject({ ok: true })
    expect((await listDeadLetters(world.system)).items).toEqual([])
  })

  it('`verify` reports a redriven event that is lost again after an operator acknowledged the first loss', async () => {
    const world = await openHeld('hold')
    for (const round of [1, 2]) {
      await redrive(world.system, { ...ALL, select: { ids: world.ids.slice(0, 1) } })
      world.queue.purge()
      world.skip(LATER)
      if (round === 1) expect(await world.check({ accept: ANN })).toMatchObject({ noted: { count: 1 } })
      expect(await world.check()).toMatchObject({ unaccounted: round - 1 })
    }
    expect((await world.check()).overtaken).toMatchObject([{ group: 'g' }])
    await pause(world.system, { name: 'shop', ...ANN })
    expect(await world.check({ repair: ANN })).toMatchObject({ repaired: 1 })
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ ok: true })
  })

  it('`verify --repair` unblocks the group if the queue is purged right after `discard`', async () => {
    const world = await openHeld('hold')
    if (row === 'has expired') await world.expire(world.ids[1] ?? '')
    expect(await world.check()).toMatchObject({ ok: true })
    await discard(world.system, { ...ALL, reason: 'test' })
    world.queue.purge()
    expect(await world.check()).toMatchObject({ ok: true })
    world.skip(LATER)
    const events = [lost(world.ids[1] ?? '', 'shop/pay')]
    expect(await world.check({ repair: ANN })).toMatchObject({ unaccounted: 1, events })
    await world.run(MINUTE)
    expect(world.paid()).toEqual(['pay 2', 'pay 3'])
    expect(await world.check()).toMatchObject({ ok: true })
  })

  it('`verify` reports the redriven event as lost if the queue is purged between retries', async () => {
    const world = await openHeld('continue')
    world.retrying.add('pay 1')
    await redrive(world.system, { ...ALL, outOfOrder: true })
    await world.run()
    world.queue.purge()
    world.retrying.clear()
    world.skip(4 * HOUR + LATER)
    expect((await world.check({ repair: ANN })).events).toMatchObject([{ id: world.ids[0] }])
    await world.run(MINUTE)
    expect(world.runs.sort()).toEqual(['mail 1', 'pay 1'])
  })
})

it('`verify` remembers the accepted losses of a group whose handler name is split between two consumers', async () => {
  const { handler, refusing } = createRecorder()
  const types = ['order.placed', 'parcel.lost']
  const handlers = types.map((type) => handler('pay', type, { onDeadLetter: 'continue' }))
  const world = await startLossySystem({ shop: { handlers }, parcels: { handlers: [handler('other', 'unused')] } })
  const ids: string[] = []
  for (const type of types) {
    refusing.add(`pay ${type}`)
    ids.push(await world.deliver({ type, key: type, group: 'g' }))
  }
  for (const id of ids) await world.expire(id)

  // The handler of the second type moves to `parcels`. Neither redriven event arrives.
  const consumers = world.system.consumers.map((consumer, n) => ({
    ...consumer,
    ledgerTable: world.ledger.tableName,
    handlers: ['shop/pay'],
    takes: { 'shop/pay': types.slice(n, n + 1) },
  }))
  const split = { ...world.system, consumers }
  await redrive(split, { ...ALL, outOfOrder: true })
  world.skip(LATER)

  const events = [{ consumer: 'shop' }, { consumer: 'parcels' }]
  expect(await world.check({ accept: ANN }, split)).toMatchObject({ noted: { count: 2, events } })
  expect(await world.check({}, split)).toMatchObject({ unaccounted: 0, accepted: 2 })
})

it('`verify` stops reporting a resent event as lost once it waits behind a dead letter', async () => {
  const { handler, retrying, refusing } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay', undefined, { onDeadLetter: 'hold' })] } })
  retrying.add('pay 1')
  refusing.add('pay 2')
  await world.deliver({ key: '1', group: 'g' })
  world.queue.purge()
  await world.deliver({ key: '2', group: 'g' })
  world.skip(4 * HOUR + LATER)
  expect(await world.check({ repair: ANN, outOfOrder: true })).toMatchObject({ repaired: 1 })
  await world.run(LATER)
  expect(await world.check()).toMatchObject({ ok: true, waiting: 0 })
})

it("`verify --repair` resends an older release's dead letter that was redriven and then lost", async () => {
  const { handler, runs, refusing } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay')], withoutLetters: true } })
  refusing.add('pay 1')
  const id = await world.deliver({ key: '1' })
  refusing.clear()
  await redrive(world.system, ALL)
  world.queue.purge()
  world.skip(LATER)
  expect(await world.check({ repair: ANN })).toMatchObject({ events: [lost(id, 'shop/pay')], repaired: 1 })
  await world.run(MINUTE)
  expect(runs).toEqual(['pay 1'])
})

it('`verify` resumes its table scan from a checkpoint in the middle of a group', async () => {
  const world = await startLossySystem({
    shop: { handlers: [createRecorder().handler('pay'), createRecorder().handler('x', 'other')] },
  })
  await world.deliver({})
  await pause(world.system, { name: 'shop/pay', ...ANN })
  await world.lose({ group: 'g' })
  await world.lose({ group: 'g', type: 'other' })
  await world.lose({ type: 'other' })
  const { dynamo, outboxTable: TableName } = world.system
  const second = (await world.scan(TableName)).find(({ pk, type }) => pk?.S === 'G#shop/g' && type?.S === 'other')
  const copy = (n: number) => ({ ...second, sk: { S: String(Number(second?.sk?.S) + n).padStart(16, '0') } })
  await Promise.all(
    Array.from({ length: 510 }, (_, n) => dynamo.send(new PutItemCommand({ TableName, Item: copy(n + 1) }))),
  )
  world.skip(LATER)
  const system = checkSystem('test', world.system)
  let [pass, steps] = [beginPass(world.clock.now()), 0]
  for (; !pass.whole; steps += 1) {
    const stop = new AbortController()
    await continuePass(await createVerifyContext(system, {}), pass, {
      signal: stop.signal,
      onProgress: () => stop.abort(),
    })
    pass = JSON.parse(JSON.stringify(pass))
  }
  expect(steps).toBe(2)
  expect(findingsOf(pass.tally)).toMatchObject({ checked: 514, waiting: 512, unaccounted: 1 })
})
