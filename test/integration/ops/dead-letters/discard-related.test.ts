import { describe, expect, it } from 'vitest'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { manifestKey } from '../../../../src/ledger/format/items.ts'
import { walkAllEffects } from '../../../../src/ops/find/effects.ts'
import {
  discard,
  discardRelated,
  forget,
  listDeadLetters,
  redrive,
  showEvent,
  verify,
} from '../../../../src/ops/index.ts'
import { readFromAllLedgers } from '../../../../src/ops/store/read-event.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { readRecipients } from '../../../../src/ops/wiring/recipients.ts'
import { DAY, HOUR } from '../../../support/durations.ts'
import { asks, atEachRequest, precededBy, readsIndex, refused, unanswered } from '../../../support/faults/wire.ts'
import { declared, openFanOut } from '../../../support/setups/fan-out.ts'
import { ANN, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const broken = (): never => {
  throw new Error('the provider is down')
}
const later = (): never => {
  throw retryLater({ seconds: 600 })
}
const of = (campaign: string, keys: readonly string[]) => keys.filter((key) => key.startsWith(campaign))

/**
 * Sets up two campaigns whose mail events share one group. The first mail is a dead letter, and all the others are
 * parked behind it.
 */
async function openHeld() {
  const world = openFanOut({ pages: 1, send: { onDeadLetter: 'hold' }, mail: () => ({ group: 'g' }) })
  world.onSend = broken
  const id = await world.start()
  await world.start('b')
  await world.shop.run()
  world.onSend = () => {}
  return Object.assign(world, { id })
}

describe('stopping a fan-out with `discardRelated`', () => {
  it("discards the given event's unfinished follow-up events, and no others", async () => {
    const world = openFanOut({ mail: (n) => ({ group: `g${n % 2}`, source: 'https://mail.example/a' }) })
    const { shop } = world
    world.onSend = (key) => ['a/0', 'a/1'].includes(key) || later()
    const id = await world.start()
    await world.start('b')
    await shop.run()
    const pending = await world.start('c')
    const planned = await world.stop(id, { dryRun: true })
    expect(planned).toMatchObject({ stopped: true, effects: 20, rows: 18, types: { 'mail.due': 18 } })
    expect(planned.counts).toEqual({ 'c/send': { 'not started': 16, waiting: 2 } })
    expect(await world.stop(id)).toEqual(planned)
    expect(await world.stop(pending)).toMatchObject({ stopped: true, rows: 20 })
    expect(await world.stop(id)).toMatchObject({ stopped: true, rows: 0 })
    world.started.length = 0
    world.onSend = () => {}
    await shop.run(HOUR)
    expect(world.started.length).toEqual(20)
    expect(of('b', world.started).length).toEqual(20)
    expect(await world.totals(id)).toMatchObject({
      unfinished: 0,
      handlers: { 'c/send': { discarded: 18, handled: 2 } },
    })
  })

  it('keeps a scheduled event marked as discarded until 30 days after its due time', async () => {
    const world = openFanOut({ pages: 1, mail: () => ({ deliverAt: new Date(world.shop.clock.now() + 200 * DAY) }) })
    const id = await world.start()
    expect(await world.totals(id)).toMatchObject({ unfinished: 5, outbox: { scheduled: 5 } })
    await world.stop(id)
    const rows = world.shop.rows.items().filter(({ sk }) => sk?.S === 'c/send')
    const days = rows.map(({ expires }) => Math.round((Number(expires?.N) * 1000 - world.shop.clock.now()) / DAY))
    expect(days).toEqual(Array(5).fill(230))
  })

  it('also discards follow-up events that are committed while the command runs', async () => {
    const world = openFanOut()
    const { shop } = world
    world.beforePage = (page) => page === 1 && later()
    const id = await world.start()
    expect(await world.totals(id)).toMatchObject({ effects: 5, writing: ['c/fan'] })
    world.beforePage = (page) => page === 3 && later()
    const goOn = async () => {
      shop.skip(HOUR)
      await shop.deliver()
    }
    shop.operator.once(asks('TransactWrite'), precededBy(goOn))
    expect(await world.stop(id)).toMatchObject({ stopped: true, effects: 15, rows: 16 })
    world.beforePage = () => {}
    await shop.run(HOUR)
    expect(world.started).toEqual([])
    expect((await world.totals(id))?.effects).toEqual(15)
  })

  it('prevents a running fan-out handler from committing its next page', async () => {
    const world = openFanOut()
    const results: unknown[] = []
    const id = await world.shop.write({ key: 'a' })
    world.beforePage = async (page) => page === 2 && results.push(await world.stop(id))
    await world.shop.run(HOUR)
    expect(results).toMatchObject([{ stopped: true, running: 1, effects: 10 }])
    expect(world.started).toEqual([])
    expect((await world.totals(id))?.effects).toEqual(10)
  })

  it("spares an unrelated event that has the fan-out's correlation id", async () => {
    const world = openFanOut({ pages: 1 })
    const id = await world.start()
    await world.shop.write({ type: 'mail.due', key: 'reset', headers: { correlationid: id, causationid: id } })
    await world.stop(id)
    await world.shop.run()
    expect(world.started).toEqual(['reset'])
  })

  it('never releases the events behind a dead letter, even if the command is interrupted and rerun', async () => {
    await atEachRequest(
      openHeld,
      ({ shop }) => shop.operator,
      (world) => world.stop(world.id),
      async (world, match, where) => {
        world.shop.operator.once(match, unanswered)
        await world.stop(world.id).catch(() => {})
        await world.shop.run(HOUR)
        expect((await world.stop(world.id)).stopped, where).toBe(true)
        await world.shop.run(HOUR)
        expect(of('a', world.started), where).toEqual(['a/0'])
        expect(of('b', world.started).length, where).toEqual(5)
        expect(await world.shop.listed(), where).toEqual([])
      },
      (request) => readsIndex(request) || asks('BatchGet')(request),
    )
  })

  it.each([
    ['a dead letter', 'dead'],
    ['a redriven dead letter', 'redriven'],
  ])('keeps events waiting behind %s if the command fails partway', async (_, state) => {
    const world = openFanOut({ pages: 1, perPage: 30, send: { onDeadLetter: 'hold' }, mail: () => ({ group: 'g' }) })
    const { shop } = world
    world.onSend = broken
    const id = await world.start()
    await shop.run()
    const [head] = (await listDeadLetters(shop.direct)).items.filter(({ key }) => key === 'a/0')
    if (state === 'redriven') await redrive(shop.direct, { select: { ids: [head?.id ?? ''] }, ...ANN })
    const [last] = (await listDeadLetters(shop.direct)).items.filter(({ key }) => key === 'a/29')
    shop.operator.once(asks('TransactWrite', last?.id ?? ''), refused('AccessDeniedException'))
    await expect(world.stop(id)).rejects.toThrow()
    await world.start('b')
    await shop.run(HOUR)
    expect(new Set(world.started)).toEqual(new Set(['a/0']))
  })

  it('discards events only for the selected handler', async () => {
    const world = openFanOut({ audit: true })
    const result = await world.stop(await world.start(), { handler: 'c/send' })
    expect(result).toMatchObject({ stopped: true, rows: 20, spared: { 'c/audit': { 'not started': 20 } } })
    await world.shop.run()
    expect(world.started.length).toEqual(0)
    expect(world.audited.length).toEqual(20)
  })

  it('returns `stopped: false` if the `handler` option excludes the fan-out handler itself', async () => {
    const world = openFanOut()
    world.beforePage = (page) => page === 1 && later()
    const id = await world.start()
    const failure = (text: string) => ({ stopped: false, problems: [expect.stringContaining(text)] })
    expect(await world.stop(id, { handler: 'c/sned' })).toMatchObject(failure('has the name c/sned'))
    expect(await world.stop(id, { handler: 'c/send' })).toMatchObject(failure('c/fan was not selected'))
  })

  it('returns `stopped: false` if an event went to an unknown destination, such as an event bus', async () => {
    const world = openFanOut()
    const first = await world.shop.write({ key: 'first' })
    await world.shop.relayPending()
    expect(await world.stop(first, { onEstimate: () => true })).toMatchObject({
      stopped: false,
      unchecked: [expect.stringContaining('never stored')],
    })
    const id = await world.start()
    await world.shop.relayPending()
    for (const row of world.shop.outboxRows.items().filter(({ type }) => type?.S === 'mail.due'))
      world.shop.outboxRows.put({ ...row, sent: { S: `${row['sent']?.S} 1234567` } })
    expect(await world.stop(id)).toMatchObject({
      stopped: false,
      rows: 20,
      unchecked: [expect.stringContaining('bus')],
    })
  })

  it('does not cause `verify` to report the discarded events as lost', async () => {
    const world = openFanOut({ pages: 1 })
    const id = await world.start()
    await world.shop.relayPending()
    await world.stop(id)
    const { remains } = await forget(world.shop.system, { source: 'mail', key: 'a/3' }, WHY)
    expect(remains).toContainEqual(
      expect.objectContaining({ where: 'queue', text: expect.stringContaining('without a run') }),
    )
    await world.shop.run(DAY)
    expect(await verify(world.shop.system, { onEstimate: () => true })).toMatchObject({ ok: true })
  })

  it('lets `forget` report a discarded event that a handler crash left in the queue', async () => {
    const world = openFanOut({ pages: 1, perPage: 1 })
    const { shop } = world
    const id = await world.start()
    world.onSend = () => shop.crash()
    await shop.relayPending()
    await shop.deliver()
    expect(await world.stop(id)).toMatchObject({ running: 1 })
    const { remains } = await forget(shop.system, { source: 'mail', key: 'a/0' }, WHY)
    expect(remains).toContainEqual(
      expect.objectContaining({ where: 'queue', text: expect.stringContaining('without a run') }),
    )
  })

  it('also discards a queued follow-up event that `forget` has already erased', async () => {
    const world = openFanOut({ pages: 1 })
    const id = await world.start()
    await world.shop.relayPending()
    await forget(world.shop.system, { source: 'mail', key: 'a/3' }, WHY)
    expect(await world.stop(id)).toMatchObject({ stopped: true, rows: 5 })
    await world.shop.run()
    expect(world.started).toEqual([])
  })

  it('also discards an indirect follow-up event that is committed while the command runs', async () => {
    const sent: unknown[] = []
    const writes = (from: string, type: string, isPaged: boolean) =>
      on(from, type, (_, ctx) =>
        ctx.cursor ? later() : ctx.commit([], { events: [{ source: 's', type, data: {} }], next: isPaged && 1 }),
      )
    const send = on('mail', 'send', ({ id }) => void sent.push(id))
    const shop = openWiredShop({
      handlers: [writes('order.placed', 'list', false), writes('list', 'mail', true), send],
    })
    const id = await shop.write({ key: 'a' })
    await shop.relayPending()
    await shop.deliver()
    await shop.relayPending()
    shop.operator.once(asks('TransactWrite'), precededBy(shop.deliver))
    expect(await discardRelated(shop.system, { id }, WHY)).toMatchObject({ stopped: true, effects: 2, rows: 2 })
    await shop.run(HOUR)
    expect(sent).toEqual([])
  })

  it('also discards queued events for a newly deployed handler', async () => {
    const world = openFanOut({ pages: 1 })
    const { shop } = world
    world.onSend = later
    const id = await world.start()
    await shop.run()
    shop.skip(1000)
    shop.deploy({
      handlers: [on(['mail.due', 'order.placed'], 'text', ({ key = '' }) => void world.audited.push(key))],
    })
    await shop.order(['other'])
    expect(await world.stop(id)).toMatchObject({ stopped: true })
    await shop.run(HOUR)
    expect(world.audited).toEqual(['other'])
  })

  it('works even if no outbox table is configured', async () => {
    const world = openFanOut({ pages: 1 })
    const { shop } = world
    const id = await world.start()
    await shop.relayPending()
    const { outboxTable: _, ...withoutOutbox } = shop.system
    expect(await discardRelated(withoutOutbox, { id }, WHY)).toMatchObject({ stopped: true, rows: 5 })
    await shop.run()
    expect(world.started).toEqual([])
  })

  it("returns `stopped: false` if it cannot look up an event's destinations", async () => {
    const world = openFanOut({ pages: 1, mail: () => ({ type: 'for.others' }) })
    const id = await world.start()
    const { outboxTable: _, ...withoutOutbox } = world.shop.system
    expect(await discardRelated(withoutOutbox, { id }, WHY)).toMatchObject({
      stopped: false,
      unchecked: [expect.stringContaining('where some events were sent')],
    })
  })

  it('also discards follow-up events that a polling worker would handle', async () => {
    const world = openWiredWorkers()
    const mails = [1, 2, 3].map((n) => ({ source: 'shop', type: 'mail.due', group: 'g', data: n }))
    const fan = world.handler('fan', (_, ctx) => ctx.commit([], { events: mails }))
    const started: unknown[] = []
    const send = on('mail.due', 'send', ({ data }) => started.push(data) && later())
    const worker = world.start([fan, send], { outbox: world.outbox })
    await world.write({ key: 'a' })
    await world.until(() => started.length === 1)
    await world.pass(1000)
    const result = await world.answered(discardRelated(world.system, { source: 'shop', key: 'a' }, WHY))
    expect(result.stopped).toEqual(true)
    expect(result.counts).toEqual({ 'shop/send': { waiting: 1, 'not started': 2 } })
    await world.drain()
    await worker.stop()
    expect(started).toEqual([1])
  })

  it('returns `stopped: false` if an older release of the relay did not record where it sent the events', async () => {
    const { shop, start, stop } = openFanOut({ pages: 1 })
    const id = await start()
    await shop.relayPending()
    for (const { sent: _, ...row } of shop.outboxRows.items()) shop.outboxRows.put(row)
    expect(await stop(id)).toMatchObject({ stopped: false, rows: 5 })
  })

  it("returns `stopped: false` if the event's polling worker has never run", async () => {
    const world = openWiredWorkers()
    await world.write({ key: 'a' })
    const result = await world.answered(discardRelated(world.system, { source: 'shop', key: 'a' }, WHY))
    expect(result).toMatchObject({ stopped: false, rows: 0 })
  })

  it("refuses if IAM denies reading a consumer's handler list", async () => {
    const shop = openWiredShop({
      consumers: ['c', 'other'],
      each: { other: { ignore: ['order.placed'], handlers: [on('user.added', 'greet', () => {})] } },
    })
    await shop.order(['first'])
    await shop.write({ key: 'a' })
    const { consumers } = declared(shop.system, [{ name: 'other', handlers: [on('user.added', 'greet', () => {})] }])
    shop.operator.always(asks('Query', 'ledger-other', manifestKey('').pk), refused('AccessDeniedException'))
    await expect(discardRelated({ ...shop.system, consumers }, { source: 'shop', key: 'a' }, WHY)).rejects.toThrow(
      'Missing permission: dynamodb:Query',
    )
  })

  it("keeps a newly deployed handler from running the fan-out's redelivered events", async () => {
    const { shop, start, handlers: before } = openFanOut({ pages: 1, mail: () => ({ group: 'g' }) })
    const id = await start()
    await shop.run()
    const texted: unknown[] = []
    const handlers = [...before, on('mail.due', 'text', ({ key }) => void texted.push(key))]
    shop.deploy({ handlers })
    const result = await discardRelated(declared(shop.system, [{ name: 'c', handlers }]), { id }, WHY)
    for (const row of shop.outboxRows.items()) if (row['body'] !== undefined) shop.send(row['body'].S ?? '')
    await shop.run()
    expect(result.stopped).toEqual(true)
    expect(result.rows).toEqual(5)
    expect(texted).toEqual([])
  })

  it('gives up with `stopped: false` if events remain after five tries to discard them', async () => {
    const world = openFanOut({ pages: 1 })
    const { rows, operator } = world.shop
    const id = await world.start()
    // Every transaction reports success without changing anything.
    operator.always(asks('TransactWrite'), async () => ({}))
    rows.put({ ...rows.items().find(({ sk }) => sk?.S === 'c/fan'), status: { S: 'failed' } })
    expect(await world.stop(id)).toMatchObject({ stopped: false, problems: [expect.stringContaining('5 passes')] })
  })

  it('returns `stopped: false` when its AbortSignal is aborted', async () => {
    const world = openFanOut({ pages: 3, perPage: 50 })
    const id = await world.start()
    const stop = new AbortController()
    const seen: number[] = []
    const onProgress = (effects: number): void => void (seen.push(effects) && effects >= 100 && stop.abort())
    expect(await world.stop(id, { signal: stop.signal, onProgress })).toMatchObject({ stopped: false, aborted: true })
    expect(await world.stop(id, { onProgress })).toMatchObject({ stopped: true, rows: 50 })
    expect([...new Set(seen)]).toEqual([100, 150])
  })

  it('throws if the parent event does not exist', async () => {
    const { shop } = openFanOut()
    for (const ref of [{ id: shop.clock.id() }, { source: 'shop', key: 'typo' }])
      await expect(discardRelated(shop.system, ref, WHY)).rejects.toThrow('Event not found')
  })

  it.each([{ reason: undefined }, { handler: '' }, { handler: ['a'] }, { dryRun: 'no' }, { related: true }])(
    'rejects the invalid options %o',
    async (options) => {
      const world = openFanOut({ pages: 1 })
      await expect(world.stop(await world.start(), options as never)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    },
  )

  // Set FAN_OUT_PAGES=2000 to test with 100,000 follow-up events.
  const pages = Number(process.env['FAN_OUT_PAGES'] ?? 200)
  it('needs at most 1,500 requests per 10,000 follow-up events', {
    timeout: 600_000,
  }, async () => {
    const world = openFanOut({ pages, perPage: 50 })
    const id = await world.start()
    await world.shop.relayPending()
    const { requests } = world.shop.operator
    const share = (pages * 50) / 10_000
    const totals = await world.totals(id)
    expect(totals?.effects).toEqual(pages > 1000 ? 50_000 : pages * 50)
    expect(totals?.more).toEqual(pages > 1000 ? true : undefined)
    const forTotals = requests.splice(0).length
    expect(await world.stop(id)).toMatchObject({ stopped: true, rows: pages * 50 })
    // Subtract a fixed cost: reading the first page of related events takes about 150 requests, whatever the size of
    // the fan-out.
    expect(forTotals - 150).toBeLessThanOrEqual(450 * share)
    expect(requests.length).toBeLessThanOrEqual(1500 * share)
  })
})

describe('selecting dead letters by their parent event', () => {
  it("counts, lists and redrives only the dead letters of that event's fan-out", async () => {
    const world = openFanOut()
    const { system } = world.shop
    world.onSend = (key) => key.endsWith('7') && broken()
    const id = await world.start()
    await world.start('b')
    await world.shop.run()
    expect(await world.totals(id)).toMatchObject({
      effects: 20,
      dead: 2,
      handlers: { 'c/send': { dead: 2, handled: 18 } },
    })
    for (const paging of [{}, { limit: 10 }]) {
      const { items } = await listDeadLetters(system, { select: { cause: id }, data: true, ...paging })
      expect(items.map(({ key, body = '' }) => `${key} ${JSON.parse(body).data.n}`).sort()).toEqual([
        'a/17 17',
        'a/7 7',
      ])
    }
    expect((await listDeadLetters(system)).items.some((item) => 'body' in item)).toBe(false)
    world.onSend = () => {}
    expect(await redrive(system, { select: { cause: id }, ...ANN })).toMatchObject({ done: 2 })
    await world.shop.run()
    expect(await world.shop.listed()).toEqual(['b/17 dead', 'b/7 dead'])
  })

  it('includes follow-up events that the relay could not send', async () => {
    const world = openFanOut({ pages: 1, perPage: 1 })
    const { shop } = world
    const id = await world.start()
    for (const row of shop.outboxRows.items().filter(({ type }) => type?.S === 'mail.due'))
      shop.outboxRows.put({ ...row, shard: { S: 'd#0' } })
    const { items } = await listDeadLetters(shop.system, { select: { cause: id }, data: true })
    expect(items.map(({ handler, body = '' }) => [handler, JSON.parse(body).data])).toEqual([['relay', { n: 0 }]])
    expect(await world.stop(id)).toMatchObject({ stopped: true })
    expect(await shop.listed()).toEqual([])
  })

  it('warns that the result may be incomplete if the parent event is not found in any ledger', async () => {
    const { shop } = openFanOut()
    const { unchecked } = await listDeadLetters(shop.system, { select: { cause: shop.clock.id() } })
    expect(unchecked).toEqual([expect.stringContaining('no ledger knows this id')])
  })
})

it('`discard --retrying` reports how many queued messages it could not discard', async () => {
  const world = openFanOut({ mail: (n) => ({ group: `g${n % 2}` }) })
  world.onSend = later
  await world.start()
  await world.shop.run()
  const summary = await discard(world.shop.system, { select: { handler: 'c/send' }, retrying: true, ...WHY })
  expect(summary).toMatchObject({ done: 2, onlyQueued: [{ consumer: 'c', messages: 18 }] })
})

it("`discard --retrying` also reports a message that waits for the queue's `DelaySeconds`", async () => {
  const { shop } = openFanOut()
  shop.queue.setAttributes({ DelaySeconds: '900' })
  shop.send('a delayed message')
  const summary = await discard(shop.system, { select: { all: true }, retrying: true, ...WHY })
  expect(summary).toMatchObject({ done: 0, onlyQueued: [{ consumer: 'c', messages: 1 }] })
})

it('the search for follow-up events reports an incomplete result if there are more than its limit', async () => {
  const world = openFanOut()
  const id = await world.start()
  const system = checkSystem('test', world.shop.system)
  const walk = { system, recipients: await readRecipients(system), withOwed: false }
  const { ledgerEntries } = await readFromAllLedgers(system, id)
  const walked = await Promise.all([19, 20].map((most) => walkAllEffects({ ...walk, most }, ledgerEntries, () => [])))
  expect(walked.map(({ ids, isWhole }) => `${ids.size} ${isWhole}`)).toEqual(['19 false', '20 true'])
})

it("`show` warns and omits a fan-out's event counts if IAM denies reading the ledger", async () => {
  const world = openFanOut({ pages: 1 })
  const id = await world.start()
  world.shop.operator.always(asks('BatchGet', 'c/send'), refused('AccessDeniedException'))
  const view = await showEvent(world.shop.system, { id }, { totals: true })
  expect(view?.totals).toEqual(undefined)
  expect(view?.unchecked).toEqual(expect.arrayContaining([expect.stringContaining('totals')]))
})

describe('`verify` after a fan-out was discarded', () => {
  const ALL = { onEstimate: () => true }

  it('does not resend the discarded events to a newly deployed handler', async () => {
    const { shop, start, stop, totals } = openFanOut()
    const id = await start()
    await stop(id)
    await shop.run(DAY)
    const sent: unknown[] = []
    shop.deploy({ handlers: [on('mail.due', 'send-mail', ({ key }) => void sent.push(key))] })
    await shop.write({ type: 'mail.due', key: 'reset' })
    await shop.run(DAY)
    const { events } = await verify(shop.direct, { ...ALL, repair: ANN })
    await shop.run()
    expect(sent).toEqual(['reset'])
    expect(events).toEqual([])
    expect((await totals(id))?.unfinished).toEqual(0)
  })

  it('reports lost events for a handler that was excluded from the discard', async () => {
    const { shop, start, stop } = openFanOut({ audit: true, pages: 1 })
    await stop(await start(), { handler: 'c/send' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(DAY)
    expect((await verify(shop.direct, ALL)).events.map(({ handlers }) => handlers)).toEqual(Array(5).fill(['c/audit']))
  })
})
