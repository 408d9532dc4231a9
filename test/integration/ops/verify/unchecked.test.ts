import { type AttributeValue, DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { readStatus, verify } from '../../../../src/ops/index.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers, type WiredWorkers } from '../../../support/setups/wired-workers.ts'

const IDLE = [expect.stringMatching(/^the events of shop: they have waited for a worker for over six hours/)]

describe('the rows of workers', () => {
  const check = (world: WiredWorkers) => world.answered(verify(world.system, { onEstimate: () => true }))
  const invoke = async (world: WiredWorkers): Promise<readonly string[]> => {
    const system = { ...world.system, dynamo: world.wired().client }
    return (await world.answered(runVerifier(system, { until: world.clock.now() + MINUTE, queueUrls: [] }))).unchecked
  }
  const scansOf = ({ wire }: WiredWorkers): number =>
    wire.requests.filter((request) => JSON.stringify(request).includes('TotalSegments')).length

  it.each([{}, { group: 'g' }])('are unchecked if no worker has run for seven hours: %j', async (place) => {
    const world = openWiredWorkers()
    await world.write({ data: 'a', ...place }, { data: 'b', ...place })
    await world.pass(5 * HOUR)
    expect(await invoke(world)).toEqual([])
    expect(await check(world)).toMatchObject({ ok: true })

    await world.pass(2 * HOUR)
    expect(await invoke(world)).toEqual(IDLE)
    expect(await check(world)).toMatchObject({ ok: false, unaccounted: 0, unchecked: IDLE })
    expect((await readStatus(world.system)).verified?.unchecked).toEqual(IDLE)
    expect(await invoke(world)).toEqual(IDLE)

    const worker = world.start([world.handler('mail')])
    await world.drain()
    expect(await invoke(world)).toEqual([])
    expect(await check(world)).toMatchObject({ ok: true })
    await worker.stop()
  })

  it('are unchecked within seven hours after a busy worker has stopped', async () => {
    const world = openWiredWorkers()
    await world.write(...Array.from({ length: 20 }, (_, data) => ({ data })))
    await invoke(world)
    const worker = world.start([world.handler('mail', () => world.clock.sleep(20_000))], { concurrency: 1 })
    await world.pass(3 * MINUTE)
    await worker.stop()

    const reports = []
    for (let n = 0; n < 26; n++) reports.push(await world.pass(15 * MINUTE).then(() => invoke(world)))
    expect(reports.slice(0, 23).flat()).toEqual([])
    expect(reports.at(-1)).toEqual(IDLE)
  })

  it.each([{}, { group: 'g' }])('are fine if a worker is hours behind, at one extra scan: %j', async (place) => {
    const world = openWiredWorkers()
    await world.write(...Array.from({ length: 40 }, (_, data) => ({ data, ...place })))
    await invoke(world)
    await world.pass(7 * HOUR)
    const worker = world.start([world.handler('mail', () => world.clock.sleep(20_000))], { concurrency: 1 })
    await world.pass(3 * MINUTE)
    await worker.stop()

    expect(world.waiting()).toBeGreaterThan(20)
    expect(await check(world)).toMatchObject({ ok: true })
    for (let n = 0; n < 4; n++) expect(await invoke(world)).toEqual([])
    expect(scansOf(world)).toBe(2)
  })

  it('are fine if a worker that is behind has finished one shortly before the period', async () => {
    const world = openWiredWorkers()
    await world.write(...Array.from({ length: 40 }, (_, data) => ({ data })))
    await world.pass(7 * HOUR)
    const worker = world.start([world.handler('mail', () => world.clock.sleep(20_000))], { concurrency: 1 })
    await world.pass(3 * MINUTE)
    await worker.stop()
    await world.pass(HOUR)

    const from = world.clock.now() - MINUTE
    expect(await world.answered(verify(world.system, { onEstimate: () => true, from }))).toMatchObject({ ok: true })
  })

  it('are fine behind a dead letter while a worker runs, and unchecked once it has stopped', async () => {
    const world = openWiredWorkers()
    await world.write(...['a', 'b', 'c'].map((data) => ({ data, group: 'g' })))
    const failing = world.handler('mail', () => Promise.reject(new Error('no')), { maxAttempts: 1 })
    const worker = world.start([failing], { idleSeconds: 600 })
    await world.pass(7 * HOUR)
    expect(world.waiting()).toBe(2)
    expect(await check(world)).toMatchObject({ ok: true })

    await worker.stop()
    await world.pass(7 * HOUR)
    expect(await check(world)).toMatchObject({ ok: false, unchecked: IDLE })
  })

  it('are fine while a handler writes pages for seven hours', async () => {
    const world = openWiredWorkers()
    await world.write({ data: 'a' })
    const paging = world.handler('mail', async (_, ctx) => {
      await world.clock.sleep(10 * MINUTE)
      await ctx.commit([], { next: Number(ctx.cursor ?? 0) + 1 })
    })
    const worker = world.start([paging], { idleSeconds: 60, leaseSeconds: 900 })
    await world.pass(7 * HOUR)
    expect(world.runs.length).toBeGreaterThan(30)
    expect(await check(world)).toMatchObject({ ok: true })
    worker.kill()
  })

  it('stay unchecked if an operator deletes only the oldest one', async () => {
    const world = openWiredWorkers()
    await world.write({ data: 'a' })
    await world.pass(MINUTE)
    await world.write({ data: 'b' })
    await world.pass(7 * HOUR)
    expect(await invoke(world)).toEqual(IDLE)

    const { pk, sk } = world.row('a') ?? {}
    const Key = { pk, sk } as Record<string, AttributeValue>
    await world.system.dynamo.send(new DeleteItemCommand({ TableName: world.system.outboxTable, Key }))
    expect(world.waiting()).toBe(1)
    expect(await invoke(world)).toEqual(IDLE)
  })

  it('are checked by the daily scan if IAM denies the GSI', async () => {
    const world = openWiredWorkers()
    world.wire.always(asks('Query', 'IndexName'), refused('AccessDeniedException'))
    await world.write({ data: 'a' })
    expect(await invoke(world)).toEqual([])
    await world.pass(DAY)
    expect(await invoke(world)).toEqual(IDLE)
  })
})

describe('a denied ledger', () => {
  const DENIED = [expect.stringContaining('the events of c: that needs dynamodb:Query')]
  const invoke = ({ system, clock, queue }: WiredShop, ms = 9 * MINUTE) =>
    runVerifier(system, { until: clock.now() + ms, queueUrls: [queue.url] })
  const deny = (shop: WiredShop, text = shop.ledgerTable) =>
    shop.operator.always((request) => JSON.stringify(request).includes(text), refused('AccessDeniedException'))
  const scansOf = ({ operator }: WiredShop): number =>
    operator.requests.filter((request) => JSON.stringify(request).includes('TotalSegments')).length

  async function openWithLoss() {
    const shop = openWiredShop()
    shop.fix()
    await shop.order(['handled'])
    const id = await shop.write({ key: 'lost' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(7 * HOUR)
    return { shop, id }
  }

  it('is unchecked until the grant arrives, and its events are checked then', async () => {
    const { shop } = await openWithLoss()
    const allow = deny(shop)
    expect(await invoke(shop)).toMatchObject({ unaccounted: 0, unchecked: DENIED })
    expect(await invoke(shop)).toMatchObject({ unaccounted: 0, unchecked: DENIED })
    expect(scansOf(shop)).toBe(1)

    allow()
    expect(await invoke(shop)).toMatchObject({ unaccounted: 1, unchecked: [] })
  })

  it('is not reported if the grant arrives during the first scan, and its events are checked', async () => {
    const { shop } = await openWithLoss()
    const allow = deny(shop)
    shop.operator.once(asks('Scan'), (send, { input }) => {
      Object.assign(input, { Limit: 1 })
      shop.skip(10 * MINUTE)
      return send()
    })
    expect(await invoke(shop)).toMatchObject({ seen: expect.any(Number) })

    allow()
    expect(await invoke(shop)).toMatchObject({ unaccounted: 1, unchecked: [], seen: undefined })
  })

  it('ends each time if deployments remove the grant twice in a day', async () => {
    const { shop } = await openWithLoss()
    await invoke(shop)
    for (let n = 0; n < 2; n++) {
      const allow = deny(shop)
      expect(await invoke(shop)).toMatchObject({ unaccounted: 1, unchecked: DENIED })
      allow()
      expect(await invoke(shop)).toMatchObject({ unaccounted: 1, unchecked: [] })
    }
  })

  it('stays unchecked, at one extra scan, if IAM denies only some of its requests', async () => {
    const { shop, id } = await openWithLoss()
    deny(shop, id)
    for (let n = 0; n < 5; n++) expect(await invoke(shop)).toMatchObject({ unchecked: DENIED })
    expect(scansOf(shop)).toBe(2)
  })
})
