import { describe, expect, test } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { readHealth } from '../../../src/console/views/health.ts'
import {
  discard,
  forget,
  listDeadLetters,
  listRetries,
  type RedriveOutcome,
  redrive,
  replay,
  showEvent,
  showGroup,
  verify,
} from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createTableInput, OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import {
  asks,
  atEachRequest,
  followedBy,
  precededBy,
  readsIndex,
  refused,
  unanswered,
} from '../../support/faults/wire.ts'
import { openCampaign, openDeadCampaign } from '../../support/setups/campaign.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { ANN, entriesRefused, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'

const pagesOf = (handler: string, ...pages: number[]) => pages.map((page) => `${handler} ${page}`)
const ALL = pagesOf('fan', 1, 2, 3, 4, 5)
const RENAMED = [...pagesOf('fan', 1, 2), ...pagesOf('send', 3, 4, 5)]
const AS = { ...ANN, select: { handler: 'c/fan' }, as: 'c/send' }
const REPLAY = { force: true, ...ANN, source: 'shop', group: 'g', handlers: ['c/fan'] }

async function outcomesOf(shop: WiredShop, options: Parameters<typeof redrive>[1]) {
  const outcomes: RedriveOutcome[] = []
  await redrive(shop.system, { ...options, onOutcome: (one) => outcomes.push(one) })
  return outcomes
}

describe('a fan-out handler', () => {
  test('resumes from its checkpoint after a redrive 40 days later', async () => {
    const { shop, written } = await openDeadCampaign()
    shop.skip(40 * DAY)
    const select = { all: true } as const
    expect(await outcomesOf(shop, { ...ANN, select, dryRun: true })).toMatchObject([{ outcome: 'planned', pages: 2 }])
    expect(await outcomesOf(shop, { ...ANN, select })).toMatchObject([{ outcome: 'done', pages: 2 }])
    await shop.run(MINUTE)
    expect(written).toEqual(ALL)
  })

  test.each(['dead', 'discarded'])('resumes from its checkpoint when its %s event is replayed', async (state) => {
    const { shop, written, id } = await openDeadCampaign({ handler: CONTINUE })
    if (state === 'discarded') await discard(shop.system, { ...WHY, select: { ids: [id] } })
    shop.skip(MINUTE)
    const options = { ...REPLAY, withDiscarded: true }
    const dry = await replay(shop.system, { ...options, dryRun: true })
    expect(dry.replayed).toEqual(1)
    expect(dry.resumed).toEqual(1)
    expect(dry.repeated).toEqual(undefined)
    await replay(shop.system, options)
    await shop.run(MINUTE)
    expect(written).toEqual(ALL)
  })

  test('restarts from the first page when a handled event is replayed', async () => {
    const { shop, written } = openCampaign()
    await shop.order(['a'], 'g')
    shop.skip(MINUTE)
    const summary = await replay(shop.system, REPLAY)
    expect(summary.resumed).toEqual(undefined)
    expect(summary.repeated).toEqual(1)
    await shop.run(MINUTE)
    expect(written).toEqual([...ALL, ...ALL])
  })

  test('resumes from its checkpoint when `verify --repair` resends a lost event', async () => {
    const campaign = openCampaign({ handler: { maxAttempts: 5 } })
    const { shop, written } = campaign
    campaign.failAt = 3
    await shop.order(['a'], 'g')
    campaign.failAt = undefined
    shop.queue.purge()
    shop.skip(7 * HOUR)
    expect(await verify(shop.system, { repair: ANN, onEstimate: () => true })).toMatchObject({ repaired: 1 })
    await shop.run(MINUTE)
    expect(written).toEqual(ALL)
  })
})

describe('redriving a half-finished fan-out to a renamed handler', () => {
  const openRenamed = async (options = {}) => {
    const campaign = await openDeadCampaign(options)
    campaign.shop.deploy({ names: ['send'] })
    return campaign
  }

  test.each([
    ['is stored in the ledger', {}],
    ['blocks its group', { handler: { onDeadLetter: 'hold' } }],
    ['is stored only in the DLQ', { withoutLetters: true }],
  ])("resumes from the old handler's checkpoint if the dead letter %s", async (_, options) => {
    const { shop, written, id } = await openRenamed(options)
    shop.operator.once(asks('SendMessage'), followedBy(shop.run))
    expect(await redrive(shop.system, AS)).toMatchObject({ done: 1 })
    await shop.run(MINUTE)
    expect(written).toEqual(RENAMED)
    expect(await shop.listed()).toEqual([])
    expect(shop.inTables('recipient-')).toEqual([])
    const view = await showEvent(shop.system, { id })
    expect(view?.handlers.find(({ name }) => name === 'c/send')).toMatchObject({ status: 'done', pages: 5 })
    expect(view?.chain?.events).toHaveLength(11)
  })

  test.each([
    ['fails', refused()],
    ['loses its response', unanswered],
  ])('writes each page only once, even if one AWS request %s and the redrive is repeated', async (_, fault) => {
    await atEachRequest(
      openRenamed,
      ({ shop }) => shop.operator,
      ({ shop }) => redrive(shop.system, AS),
      async ({ shop, written }, match, where) => {
        shop.operator.once(match, fault)
        await redrive(shop.system, AS).catch(() => {})
        await shop.run(HOUR)
        await redrive(shop.system, AS)
        await shop.run(HOUR)
        expect(written, where).toEqual(RENAMED)
        expect(await shop.listed(), where).toEqual([])
      },
      readsIndex,
    )
  })

  test('does not rewind the checkpoint when the redrive is repeated', async () => {
    const campaign = await openRenamed({ handler: CONTINUE })
    const { shop, written } = campaign
    shop.operator.once(asks('SendMessage'), unanswered)
    await redrive(shop.system, AS).catch(() => {})
    campaign.failAt = 5
    await shop.run(HOUR)
    campaign.failAt = undefined
    await redrive(shop.system, AS)
    await shop.run(HOUR)
    expect(written).toEqual(RENAMED)
  })

  test('uses the latest checkpoint if the old handler continued after a failed redrive', async () => {
    const campaign = await openDeadCampaign({ handler: CONTINUE })
    const { shop, written } = campaign
    shop.operator.once(asks('SendMessage'), entriesRefused)
    expect(await redrive(shop.system, AS)).toMatchObject({ kept: 1 })
    campaign.failAt = 5
    shop.skip(HOUR)
    await redrive(shop.system, { ...ANN, select: AS.select })
    await shop.run(HOUR)
    campaign.failAt = undefined
    shop.deploy({ names: ['send'] })
    await redrive(shop.system, AS)
    await shop.run(HOUR)
    expect(written).toEqual([...pagesOf('fan', 1, 2, 3, 4), 'send 5'])
  })

  test('does not copy the checkpoint if `forget` erases the event concurrently', async () => {
    const { shop, id } = await openRenamed()
    const forgets = () => forget(shop.direct, { id }, ANN)
    shop.operator.once(asks('TransactWriteItems', 'recipient-2@'), precededBy(forgets))
    expect(await redrive(shop.system, AS)).toMatchObject({ done: 0 })
    expect(shop.inTables('recipient-')).toEqual([])
  })

  test('skips the event if it is still running under the old handler name', async () => {
    const campaign = await openDeadCampaign()
    const { shop, written } = campaign
    await redrive(shop.system, { ...ANN, select: AS.select })
    let outcomes: RedriveOutcome[] = []
    campaign.before = async (page) => {
      if (page === 4) outcomes = await outcomesOf(shop, AS)
    }
    await shop.run(MINUTE)
    expect(outcomes).toMatchObject([{ outcome: 'kept', note: expect.stringContaining('under its former name') }])
    expect(written).toEqual(ALL)
  })
})

describe('a half-finished fan-out whose message has no event id', () => {
  test.each([
    ['the ledger', false],
    ['the DLQ', true],
  ])('is not redriven from %s, because it would restart from the first page', async (_, withoutLetters) => {
    const decode = (_: unknown, { messageId }: { messageId: string }) => ({
      id: messageId,
      source: 'old',
      type: 'order.placed',
      data: {},
    })
    const campaign = openCampaign({ decode: decode as never, withoutLetters, perPage: 0 })
    const { shop, written } = campaign
    campaign.failAt = 3
    shop.send('a plain message')
    await shop.run()
    campaign.failAt = undefined
    for (const dryRun of [true, false])
      expect(await outcomesOf(shop, { ...ANN, select: { all: true }, dryRun })).toMatchObject([
        { outcome: 'kept', note: expect.stringMatching(/no id of its own.*`show` and --data.*discard/) },
      ])
    await shop.run(HOUR)
    expect(written).toEqual(pagesOf('fan', 1, 2))
    expect(await shop.listed()).toHaveLength(1)
  })
})

describe.each([
  [
    'discard',
    'discarded',
    (shop: WiredShop, id: string) => discard(shop.system, { ...WHY, select: { ids: [id] }, retrying: true }),
  ],
  ['forget', 'forgotten', (shop: WiredShop, id: string) => forget(shop.system, { id }, { ...ANN, undelivered: true })],
])('`%s` during a running fan-out', (name, closed, close) => {
  test('stops the first page after the redrive of a held group', async () => {
    const campaign = await openDeadCampaign()
    const { shop, id, written } = campaign
    await shop.order(['b'], 'g')
    await redrive(shop.system, { ...ANN, select: { all: true } })
    const closing = Promise.withResolvers<unknown>()
    campaign.before = (page) => {
      if (page !== 3) return undefined
      campaign.before = () => undefined
      closing.resolve(close(shop, id))
      return closing.promise.catch(() => {})
    }
    await shop.run(HOUR)
    await closing.promise
    expect(shop.rows.items().find(({ pk, sk }) => pk?.S === id && sk?.S === 'c/fan')?.['closed']).toEqual({ S: closed })
    expect(written).toEqual([...pagesOf('fan', 1, 2), ...ALL])
  })

  /**
   * Runs the command while the handler is working, and lets the handler commit one more page before each of the
   * command's writes to the ledger row.
   */
  async function race(options: Parameters<typeof openCampaign>[0], failAt?: number) {
    const campaign = openCampaign({ perPage: 0, ...options })
    const { shop } = campaign
    campaign.failAt = failAt
    let [reached, allowed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    campaign.before = (page) => {
      if (page < 3) return
      reached.resolve()
      return allowed.promise
    }
    const id = await shop.write({ key: 'a' })
    const running = shop.run()
    await reached.promise
    const onePage = () => {
      const last = allowed
      ;[reached, allowed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
      last.resolve()
      return Promise.race([reached.promise, running])
    }
    shop.operator.always(asks('TransactWriteItems', '"c/fan"'), precededBy(onePage))
    await close(shop, id)
    campaign.before = () => {}
    allowed.resolve()
    await running
    await shop.run(HOUR)
    const [row] = (await showEvent(shop.direct, { id }))?.handlers ?? []
    return { ...campaign, row }
  }

  test('stops the handler even while it keeps committing pages', async () => {
    const { shop, written, row } = await race({ pages: 50 })
    expect(written).toEqual(pagesOf('fan', 1, 2, 3))
    expect(row).toMatchObject({ closed, pages: 3 })
    expect(row?.expires).toBeLessThan((shop.clock.now() + 31 * DAY) / 1000)
    expect(shop.inTables('recipient-')).toEqual(name === 'forget' ? [] : [shop.ledgerTable])
  })

  test('leaves the event as handled if the handler commits its last page first', async () => {
    const { written, row } = await race({ pages: 3 })
    expect(written).toHaveLength(3)
    expect(row?.status).toEqual('done')
    expect(row?.closed).toEqual(undefined)
  })

  test('leaves no dead letter if the handler fails during the command', async () => {
    const { shop, row } = await race({ pages: 50 }, 3)
    expect(row).toMatchObject({ closed })
    expect(row?.letter).toBeUndefined()
    expect(await shop.listed()).toEqual([])
  })
})

describe("a fan-out's checkpoint", () => {
  test.each([
    ['a dead', 1],
    ['a retrying', 5],
  ])('is hidden in the logs and command output for %s event, unless data is requested', async (_, maxAttempts) => {
    const { shop, id } = await openDeadCampaign({ handler: { maxAttempts } })
    const system = checkSystem('test', shop.system)
    const effect = { source: 'mail', key: 'a/1/0' }
    const results = [
      await showEvent(system, { id }),
      await showEvent(system, effect, { data: true }),
      await showGroup(system, { source: 'shop', group: 'g' }),
      await listRetries(system),
      await listDeadLetters(system),
      await outcomesOf(shop, { ...ANN, select: { all: true }, dryRun: true }),
      await forget(system, { id }, { ...ANN, dryRun: true, related: true }),
      await verify(system, { onEstimate: () => true, afterSeconds: 0 }),
      await readHealth(system, undefined),
      await readEventDetails(system, { id }, undefined),
      shop.logs,
    ]
    expect(JSON.stringify(results)).not.toContain('recipient-')
    const cursor = '{"after":"recipient-2@"}'
    expect((await showEvent(system, { id }, { data: true }))?.handlers).toMatchObject([{ cursor, pages: 2 }])
    expect((await readEventDetails(system, { id, data: 'yes' }, undefined))?.timeline[0]?.handlers).toMatchObject([
      { cursor },
    ])
  })

  test.each(['dead', 'discarded'])('is erased by `forget` if the event is %s', async (state) => {
    const { shop, id } = await openDeadCampaign()
    if (state === 'discarded') await discard(shop.system, { ...WHY, select: { ids: [id] } })
    expect(shop.inTables('recipient-2@')).toEqual([shop.ledgerTable])
    await forget(shop.system, { id }, ANN)
    expect(shop.search('recipient-')).toEqual([])
  })
})

describe('the follow-up events of a fan-out', () => {
  const readsPages = asks('Query', '"pages ')

  test('are all erased by `forget --related`', async () => {
    const { shop } = openCampaign({ pages: 30 })
    const [id] = await shop.order(['a'])
    const report = await forget(shop.system, { id }, { ...ANN, related: true })
    expect(report.events).toHaveLength(61)
    expect(shop.search('address-')).toEqual([])
  })

  test('are reported as remaining by `forget --related` if they are in another outbox table', async () => {
    const { shop } = openCampaign()
    const [id] = await shop.order(['a'])
    shop.fake.createTable(createTableInput('other-outbox', OUTBOX_TABLE))
    const elsewhere = { ...shop.system, outboxTable: 'other-outbox' }
    const { remains = [] } = await forget(elsewhere, { id }, { ...ANN, related: true })
    expect(remains.filter(({ text }) => text.includes('not in this outbox'))).toHaveLength(10)
  })

  test('cause a `forget --related` warning if they are scheduled but missing from the ledger', async () => {
    const { shop, id } = await openDeadCampaign({ perPage: 0 })
    const headers = { causationid: id, causationdepth: '1' }
    const timer = await shop.write({ key: 'late', headers, deliverAt: new Date(shop.clock.now() + 90 * DAY) } as never)
    shop.skip(40 * DAY)
    const { unchecked } = await forget(shop.system, { id }, { ...ANN, related: true })
    expect(unchecked?.join()).toContain(timer)
  })

  test('are listed by `show` together with their parent event', async () => {
    const { shop } = openCampaign({ pages: 60 })
    const [id] = await shop.order(['a'])
    const { chain } = (await showEvent(shop.system, { id }, { pageSize: 1000 })) ?? {}
    expect(chain?.events.map(({ key }) => key).slice(0, 4)).toEqual(['a', 'a/1/0', 'a/1/1', 'a/2/0'])
    expect(chain?.events).toHaveLength(121)
    const late = await showEvent(shop.system, { source: 'mail', key: 'a/55/1' }, { pageSize: 4 })
    expect(late?.chain?.events).toMatchObject([{ id }, { key: 'a/55/1', writtenBy: 'c/fan' }, { key: 'a/1/0' }, {}])
  })

  test('are read from the ledger only as far as a command needs them', async () => {
    const { shop } = openCampaign({ pages: 60 })
    const [id] = await shop.order(['a'])
    await showGroup(shop.system, { source: 'shop', group: 'g' })
    await showEvent(shop.system, { id }, { pageSize: 5 })
    expect(shop.operator.requests.filter(readsPages)).toHaveLength(2)

    const single = openCampaign({ pages: 1 }).shop
    await forget(single.system, { id: (await single.order(['a']))[0] }, { ...ANN, related: true })
    expect(single.operator.requests.filter(readsPages)).toEqual([])
  })
})
