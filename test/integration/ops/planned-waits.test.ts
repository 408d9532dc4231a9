import { describe, expect, test } from 'vitest'
import { describeStatus } from '../../../src/cli/commands/status.ts'
import { describeEvent } from '../../../src/cli/render-event.ts'
import { describeGroup } from '../../../src/cli/render-group.ts'
import { type Block, render } from '../../../src/cli/report.ts'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { readHealth } from '../../../src/console/views/health.ts'
import { retryLater } from '../../../src/consumer/index.ts'
import { indexSortKey, openKeys } from '../../../src/ledger/format/open-index.ts'
import { listRetries, pause, readStatus, showEvent, showGroup } from '../../../src/ops/index.ts'
import { readInternalStatus } from '../../../src/ops/status/status.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, precededBy } from '../../support/faults/wire.ts'
import { openCampaign } from '../../support/setups/campaign.ts'
import { ANN, fail, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const LIMIT = { name: 'provider', runs: 1, perSeconds: 60 }
const textOf = (block: Block) => render(block, { width: 400, systemFlags: '' })

/**
 * Returns the system with a fixed age for its oldest queued message. It omits the outbox table, because `status` would
 * warn that no sweeper has run.
 */
const watched = (shop: WiredShop, ageMs = 0) =>
  checkSystem('test', { ...shop.system, outboxTable: undefined, readOldestMessage: async () => ageMs } as never)

async function openBacklog(events: number, options: Parameters<typeof openWiredShop>[0] = {}, group?: string) {
  const shop = openWiredShop({ handler: { rateLimit: LIMIT, maxAttempts: 10 }, ...options })
  shop.fix()
  return { shop, ids: await shop.order(upTo(events), group) }
}

describe('the backlog of a rate-limited handler', () => {
  test('appears in `status` with an estimated end time, and not as a problem', async () => {
    const { shop } = await openBacklog(30)
    await shop.run(10 * MINUTE)
    const system = watched(shop, 10 * MINUTE)
    const status = await readInternalStatus(system)
    expect(status.concerns).toEqual([])
    expect(status.handlers).toEqual([])
    expect(status.unchecked).toEqual(undefined)
    expect(status.planned).toMatchObject([{ name: 'c/pay', limit: LIMIT, count: 30 - shop.done.length, late: 0 }])
    expect(textOf(describeStatus(status, undefined))).toMatch(
      /^Nothing needs attention.\n[^!]*\nc\/pay has 20 events waiting for a turn under the rate limit provider \(1 run in 1 min\).* The last turn is at about .*, in 20 min \d+ s\.\n/,
    )
    expect(await readHealth(system, undefined)).toMatchObject({
      causes: [],
      notes: [expect.stringContaining('provider')],
    })

    const end = status.planned?.[0]?.lastAt ?? 0
    await shop.run(end - 5000 - shop.clock.now())
    expect(shop.done).toHaveLength(29)
    await shop.run(10_000)
    expect(shop.done).toHaveLength(30)
    expect((await readStatus(system)).notes).toEqual([])
  })

  test("includes a group's queued events when `status` estimates the end time", async () => {
    const { shop } = await openBacklog(30, {}, 'g')
    const { notes, concerns } = await readStatus(watched(shop))
    expect(concerns).toEqual([])
    expect(notes.join()).toMatch(
      /has 1 event waiting.*Its queue has 29 messages.*the backlog ends at about .*, in 30 min/,
    )
  })

  test('is reported as a problem by `status` once an event misses the time slot that the rate limit gave it', async () => {
    const { shop } = await openBacklog(10)
    shop.queue.purge()
    shop.skip(4 * MINUTE)
    expect((await readStatus(watched(shop))).concerns).toMatchObject([
      { kind: 'late', text: expect.stringContaining('has not run 1 event at their turn') },
    ])
    await pause(shop.system, { ...ANN, name: 'c/pay', reason: 'a test' })
    const { concerns, notes } = await readStatus(watched(shop))
    expect(concerns.map(({ kind }) => kind)).toEqual(['paused'])
    expect(notes.join()).not.toContain('last turn')
  })

  test("is reported as a problem by `status` if it could outlast the queue's retention period", async () => {
    const rateLimit = { runs: 1, perSeconds: 86_400 }
    const long = await openBacklog(20, { handler: { rateLimit } })
    expect((await readStatus(watched(long.shop))).concerns).toMatchObject([
      { kind: 'queue', text: expect.stringContaining('keeps a message for only 14 d') },
    ])
    const { shop } = await openBacklog(3)
    expect((await readStatus(watched(shop, 13 * DAY))).concerns).toMatchObject([{ kind: 'queue', consumer: 'c' }])
  })

  test('does not stop `status` from reporting an event that has failed three times', async () => {
    const { shop } = await openBacklog(5, {
      handler: { rateLimit: LIMIT, maxAttempts: 10, backoff: { firstSeconds: 20 } },
    })
    shop.failOnly('pay 3')
    while (!shop.runs.includes('pay 3')) await shop.run(1000)
    expect(await readStatus(watched(shop))).toMatchObject({ concerns: [], handlers: [{ retrying: 1, overdue: 0 }] })
    while (shop.runs.filter((run) => run === 'pay 3').length < 3) await shop.run(1000)
    for (const _ of upTo(10)) {
      expect((await readStatus(watched(shop))).concerns).toMatchObject([{ kind: 'retrying' }])
      await shop.run(10_000)
    }
  })

  test('does not include an event postponed by `retryLater`, even if the given reason mentions a rate limit', async () => {
    const shop = openWiredShop()
    shop.handle = () => {
      throw retryLater({ seconds: 600, reason: 'waits for its turn under the rate limit provider: 1 runs in 60 s' })
    }
    await shop.order([1])
    shop.skip(2 * MINUTE)
    const { planned, concerns } = await readStatus(watched(shop))
    expect(planned).toEqual(undefined)
    expect(concerns.map(({ kind }) => kind)).toEqual(['retrying'])
  })

  test('is shown by `status` as "at least 1,000" when it is too large to count cheaply', async () => {
    const { shop } = await openBacklog(2)
    const row = shop.rows.items().find((item) => item['turn'] !== undefined && item['openShard'] !== undefined)
    // Put all rows into one GSI shard. Filling the other seven would only repeat the same queries.
    for (const n of upTo(1700)) {
      const place = indexSortKey({ id: `e${n}`, name: 'c/pay' }).replace(/ ../, ' 00')
      const { openShard, openKey } = openKeys('retrying', place)
      shop.rows.put({ ...row, pk: { S: `e${n}` }, openShard: { S: openShard }, openKey: { S: openKey } } as never)
    }
    const place = openKeys('retrying', 'c/ship 0000000000000000 1 1')
    const failed = { ...row, sk: { S: 'c/ship' }, attempts: { N: '4' }, waits: { NULL: true }, turn: { NULL: true } }
    shop.rows.put({ ...failed, openShard: { S: place.openShard }, openKey: { S: place.openKey } } as never)
    const status = await readStatus(watched(shop))
    expect(status.planned).toMatchObject([{ capped: true, count: expect.toBeOneOf([1000, 1001]) }])
    expect(status.notes.join()).toContain('at least 1,00')
    expect(status.unchecked?.join()).toContain('most waiting events of c/pay')
    expect(status.handlers).toMatchObject([{ name: 'c/ship', retrying: 1 }])
    expect(shop.operator.requests.filter(asks('Query', '"r#0"'))).toHaveLength(4)
    expect(shop.operator.requests.filter(asks('BatchGetItem', '"c/pay"'))).toHaveLength(1)
  })

  test('appears in the CLI and the console with the time an event will run', async () => {
    const { shop, ids } = await openBacklog(3, {}, 'g')
    const [, id, behind] = ids
    const turn = { ...LIMIT, at: expect.closeTo(shop.clock.now() + 63_000, -4) }
    const view = await showEvent(shop.system, { id })
    expect(view?.owedBy).toMatchObject([{ state: 'waiting', turn }])
    expect(view && textOf(describeEvent(view))).toMatch(
      /its turn +20\d\d-.*\n +reason +waits for its turn under the rate limit provider/,
    )
    expect((await showEvent(shop.system, { id: behind }, { onEstimate: () => true }))?.waitsBehind).toMatchObject([
      { id, turn },
    ])
    expect((await listRetries(shop.system)).items).toMatchObject([{ id, state: 'waiting', turn }])
    const group = await showGroup(shop.system, { source: 'shop', group: 'g' })
    expect(textOf(describeGroup(group, { isFirst: true, next: undefined }))).toMatch(
      /waiting until 20\d\d-.*rate limit provider/,
    )
    const details = await readEventDetails(checkSystem('test', shop.system), { id }, undefined)
    expect(details?.timeline[0]?.handlers[0]?.text).toBe(
      'waiting for its turn: the rate limit provider allows 1 run in 1 min',
    )

    await shop.run(HOUR)
    const handled = await showEvent(shop.system, { id })
    expect(handled && textOf(describeEvent(handled))).not.toContain('turn')
  })

  test('includes the retry of an event whose handler crashed', async () => {
    const shop = openWiredShop({ handler: { rateLimit: { runs: 1, perSeconds: 86_400 }, maxAttempts: 5 } })
    shop.handle = () => shop.crash()
    const [id] = await shop.order([1])
    await shop.run(5 * HOUR)
    const view = await showEvent(shop.system, { id })
    expect(view?.handlers[0]?.status).toEqual('running')
    expect(view?.owedBy[0]?.state).toEqual('waiting')
    const [retry] = (await listRetries(shop.system)).items
    expect(retry?.state).toBe('waiting')
    expect(retry?.nextAt).toBeGreaterThan(shop.clock.now())
    expect(await readStatus(watched(shop))).toMatchObject({ concerns: [], planned: [{ count: 1 }] })
  })

  test.each([
    ['ungrouped', undefined],
    ['grouped', 'g'],
  ])('is not reported as a problem for %s events in a polling worker', async (_, group) => {
    const kit = openWiredWorkers()
    await kit.write(...upTo(20).map((data) => ({ data, group })))
    const worker = kit.start([kit.handler('pay', undefined, { rateLimit: LIMIT })])
    await kit.pass(6 * MINUTE)
    const { concerns, planned } = await kit.answered(readStatus(kit.system))
    expect(concerns.filter(({ kind }) => kind !== 'no-sweeper')).toEqual([])
    expect(planned).toMatchObject([{ name: 'shop/pay', limit: LIMIT }])
    await worker.stop()
  })
})

describe('`status` for a fan-out handler', () => {
  test('shows the number of pages written instead of reporting retries', async () => {
    const campaign = openCampaign({ pages: 4, perPage: 0 })
    const { shop } = campaign
    const id = await shop.write({ key: 'a', group: 'g' })
    const seen: string[] = []
    const look = async () => {
      const status = await readInternalStatus(watched(shop, HOUR))
      expect(status.concerns).toEqual([])
      expect(status.handlers).toEqual([])
      expect(textOf(describeStatus(status, undefined))).toMatch(
        /c\/fan is writing the pages of 1 event.* written 3 pages/,
      )
      const view = await showEvent(shop.system, { id })
      expect(view && textOf(describeEvent(view))).toMatch(/pages +3 written/)
      seen.push(...(await listRetries(shop.system)).items.map(({ state, pages }) => `${state} ${pages}`))
    }
    campaign.before = async (page) => {
      shop.skip(page === 1 ? 0 : 1000)
      if (page === 3) shop.consumer.once(asks('BatchExecute'), precededBy(look))
      if (page === 4) await look()
    }
    await shop.run(MINUTE)
    expect(seen).toEqual(['waiting 3', 'running 3'])
    const view = await showEvent(shop.system, { id })
    expect(view && textOf(describeEvent(view))).toMatch(/handled since.*\n.*\n +pages +4 written\n$/)
  })

  test('reports a problem if the handler stalls before the last page', async () => {
    const campaign = openCampaign({ perPage: 0 })
    const { shop } = campaign
    campaign.before = (page) => page === 2 && shop.consumer.once(asks('BatchExecute'), shop.crash)
    await shop.order(['a'])
    shop.skip(3 * MINUTE)
    expect((await readStatus(watched(shop))).concerns).toMatchObject([
      { kind: 'late', text: expect.stringContaining('has not gone on with the pages of 1 event') },
    ])
  })

  test('counts the event as retrying once a page fails', async () => {
    const campaign = openCampaign({ pages: 9, perPage: 0, handler: { maxAttempts: 9 } })
    const { shop } = campaign
    campaign.before = (page) => (page < 8 ? shop.skip(20_000) : fail({ event: { data: 1 } } as never))
    await shop.write({ key: 'a' })
    while (shop.runs.length < 8) await shop.run(500)
    expect(await readStatus(watched(shop))).toMatchObject({ concerns: [], handlers: [{ retrying: 1 }] })
    expect((await listRetries(shop.system)).items).toMatchObject([{ state: 'retrying', pages: 7 }])
    await shop.run(2 * MINUTE)
    expect((await readStatus(watched(shop))).concerns).toMatchObject([{ kind: 'retrying' }])
  })
})
