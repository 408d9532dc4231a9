import { AsyncLocalStorage } from 'node:async_hooks'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it, vi } from 'vitest'
import { createConsumer, createLedger, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { discard, listDeadLetters, redrive, replay } from '../../../src/ops/index.ts'
import { nativeClient } from '../../../src/transaction/dynamo-session.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { asks, createWire, unanswered } from '../../support/faults/wire.ts'
import { ANN, WHY } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'
import { openPage, writePage } from './open-page.ts'

it('the fan-out sample emits one event per recipient', async () => {
  const { aws, open, put } = await openPage('docs/guides/fan-out.md', { recipients: ['campaign', 'id'] })
  for (const n of upTo(100)) await put('recipients', { campaign: 'spring', id: `r${n}`, email: `${n}@example.org` })
  const { events } = await aws.runHandler((await open('fan-out.ts')).fanOut, { key: 'spring', data: {} })
  expect(events.map(({ key }) => key).sort()).toEqual(Array.from(upTo(100), (n) => `spring/r${n}`).sort())
})

const HANDLERS = ['fan-out', 'send', 'watch', 'check'].map((name) => `mail/${name}`)

async function openCampaign(recipients: number, { padding = 0, alwaysRetry = false, createsItems = false } = {}) {
  const page = await openPage(
    'docs/guides/fan-out.md',
    { recipients: ['campaign', 'id'], customers: ['id'] },
    { alwaysRetry },
  )
  const { aws, open, put, read } = page
  for (const n of upTo(recipients))
    await put(createsItems ? 'customers' : 'recipients', {
      campaign: 'spring',
      id: `r${n}`,
      note: randomBytes(padding).toString('base64'),
    })
  const { fanOut } = await open(createsItems ? 'create-recipients.ts' : 'fan-out.ts')
  const fanIn = (await open('fan-in.ts')).fanIn.filter(
    ({ name }: { name: string }) => !createsItems || name !== 'watch',
  )
  const unmarked = async () => (await read('recipients')).filter(({ outcome }) => !outcome).length
  /** For each `campaign.finished`, how many recipients had no outcome when it arrived. */
  const finished = new Map<string, number>()
  const finish = on('campaign.finished', 'finish', async ({ id }) => void finished.set(id, await unmarked()))
  const refused = new Set<unknown>()
  const wire = createWire()

  const startProcess = () => {
    const death = Promise.withResolvers<never>()
    death.promise.catch(() => {})
    let isAlive = true
    const documentClient = nativeClient(wire.tap(aws.dynamo, () => isAlive))
    // The requests of a dead process time out much later, and its logs would then disturb another test.
    const log = (...line: readonly unknown[]) => void (isAlive && console.warn(...line))
    const consumer = createConsumer({
      name: 'mail',
      logger: { info: log, warn: log, error: log },
      handlers: [fanOut, ...fanIn, finish],
      ledger: createLedger({ documentClient }),
      outbox: createOutbox({ documentClient }),
      around: ({ key }, { cursor }, next) => {
        if (cursor && refused.has('later pages')) return permanentError('the page has failed')
        return refused.has(key) ? permanentError('the address is invalid') : next()
      },
    })
    const kill = (): void => {
      isAlive = false
      death.reject(new Error('the process has died'))
    }
    return { consumer, kill, death: death.promise }
  }
  let process = startProcess()
  await aws.deliverTo((event, context) => Promise.race([process.consumer(event, context), process.death]))
  const pass = (ms: number) => aws.advanceTime(ms, { timeoutMs: 4 * MINUTE })
  return {
    ...page,
    wire,
    refused,
    pass,
    finished: () => [...finished.values()],
    start: () =>
      createOutbox().transact({ events: [{ source: 'mail', type: 'campaign.started', key: 'spring', data: {} }] }),
    dead: async () => (await listDeadLetters(aws.system())).items,
    crash: (): Promise<never> => {
      process.kill()
      process = startProcess()
      return new Promise(() => {})
    },
  }
}

describe('the fan-in finishes once, after the last mail', () => {
  it.each([0, 3])('with %i recipients, if each handler runs twice', async (recipients) => {
    const { start, pass, finished } = await openCampaign(recipients, { alwaysRetry: true })
    await start()
    await pass(10 * MINUTE)
    expect(finished()).toEqual([0])
  })

  it('if the recipients fill several pages of a query', async () => {
    const { start, pass, finished, refused, dead, aws } = await openCampaign(9, { padding: 150_000 })
    refused.add('spring/r9')
    await start()
    await pass(3 * MINUTE)
    expect([finished(), (await dead()).length]).toEqual([[], 1])
    const checks = (await aws.events()).filter(({ type }) => type === 'campaign.check')
    expect(checks.at(-1)?.data).toMatchObject({ from: { campaign: 'spring' } })
    refused.clear()
    await redrive(aws.system(), { select: { all: true }, ...ANN })
    await pass(3 * MINUTE)
    expect(finished()).toEqual([0])
  })

  it.each([0, 3])('if the fan-out creates %i items, and each handler runs twice', async (recipients) => {
    const { start, pass, finished } = await openCampaign(recipients, { createsItems: true, alwaysRetry: true })
    await start()
    await pass(10 * MINUTE)
    expect(finished()).toEqual([0])
  })

  it('if the fan-out creates the items, and stalls after 24 of 30', async () => {
    const { aws, start, pass, finished, refused, read } = await openCampaign(30, { createsItems: true })
    const sent = async () => (await read('recipients')).filter(({ outcome }) => outcome).length
    refused.add('later pages')
    await start()
    await pass(3 * MINUTE)
    expect([await sent(), finished()]).toEqual([24, []])

    refused.clear()
    await redrive(aws.system(), { select: { all: true }, ...ANN })
    await pass(3 * MINUTE)
    expect([await sent(), finished()]).toEqual([30, [0]])
  })

  // With two recipients, there are five commits: `fan-out`, `watch`, twice `send`, and `check`.
  describe.each(['before', 'after'])('if the process crashes %s', (when) => {
    it.each(upTo(5))('commit %i', async (n) => {
      const { start, pass, finished, wire, crash } = await openCampaign(2)
      let commits = 0
      wire.always(asks('TransactWriteItems'), async (send) => {
        if (++commits !== n) return send()
        if (when === 'after') await send()
        return crash()
      })
      await start()
      await pass(15 * MINUTE)
      expect(commits).toBeGreaterThanOrEqual(5)
      expect(finished()).toEqual([0])
    })
  })

  it.each([false, true])('after a replay of each handler. withEvents: %s', async (withEvents) => {
    const { aws, start, pass, finished, refused } = await openCampaign(2)
    const replayEach = async () => {
      for (const name of HANDLERS) {
        const options = {
          force: true,
          source: 'mail',
          handlers: [name],
          withEvents,
          again: true,
          onEstimate: () => true,
          ...ANN,
        }
        expect((await replay(aws.system(), options)).replayed).toBeGreaterThan(0)
        await pass(2 * MINUTE)
      }
    }
    refused.add('spring/r2')
    await start()
    await pass(3 * MINUTE)
    await replayEach()
    expect(finished()).toEqual([])
    refused.clear()
    await redrive(aws.system(), { select: { all: true }, ...ANN })
    await pass(3 * MINUTE)
    await replayEach()
    expect(finished()).toEqual([0])
  })

  it('if its exhausted check is redriven before a discarded mail has got an outcome', async () => {
    const { aws, start, pass, finished, refused, dead } = await openCampaign(2)
    refused.add('spring/r2')
    await start()
    await pass(3 * MINUTE)
    await discard(aws.system(), { select: { all: true }, ...WHY })
    // The checks of a day are cut short.
    const timer = { source: 'mail', type: 'campaign.check', timer: 'check/spring', deliverAt: Date.now() + MINUTE }
    await createOutbox().transact({ events: [{ ...timer, data: { campaign: 'spring', checksLeft: 2 } }] })
    await pass(DAY)
    const onlyCheck = [{ handler: 'mail/check', reason: expect.stringContaining('spring/r2 has no outcome') }]
    expect(await dead()).toMatchObject(onlyCheck)
    await redrive(aws.system(), { select: { all: true }, ...ANN })
    await pass(3 * MINUTE)
    expect([finished(), await dead()]).toEqual([[], []])
    const checks = (await aws.events()).filter(({ type }) => type === 'campaign.check')
    for (const checksLeft of [1439, 1438])
      expect(checks.slice(-5).map(({ data }) => data)).toContainEqual({ campaign: 'spring', checksLeft })

    const Key = { campaign: { S: 'spring' }, id: { S: 'r2' } }
    const mark = { UpdateExpression: 'SET outcome = :it', ExpressionAttributeValues: { ':it': { S: 'skipped' } } }
    await aws.dynamo.send(new UpdateItemCommand({ TableName: 'recipients', Key, ...mark }))
    await pass(3 * MINUTE)
    expect([finished(), await dead()]).toEqual([[0], []])
  })
})

describe('the backfill counts each entry once', () => {
  const OLD_ENTRIES = 26 // two pages

  async function openBackfill({ alwaysRetry = false } = {}) {
    const tables = { wallets: ['walletId'], entries: ['walletId', 'entryId'], turnover: ['walletId', 'id'] } as const
    const { aws, open, put, read } = await openPage('docs/guides/fan-out.md', tables, { alwaysRetry })
    const { reports, startBackfill } = await open('backfill.ts')
    const { postEntry } = await import(join(await writePage('docs/guides/handle-events.md'), 'entries.ts'))

    /** What the test has booked, by wallet. */
    const expected: Record<string, number> = {}
    let entries = 0
    const nextEntry = () => {
      const entry = { walletId: `w${++entries % 3}`, entryId: `e${entries}`, cents: entries }
      expected[entry.walletId] = (expected[entry.walletId] ?? 0) + entry.cents
      return entry
    }
    const addWithoutEvent = (sign = 1) => {
      const entry = nextEntry()
      return put('entries', { ...entry, cents: sign * entry.cents, outcome: 'booked' })
    }
    for (const n of upTo(OLD_ENTRIES)) await addWithoutEvent(n % 2 === 0 ? 1 : -1)
    await postEntry({ walletId: 'w0', entryId: 'too much', cents: -1000 })

    const wire = createWire()
    const documentClient = nativeClient(wire.tap(aws.dynamo))
    const delayed = new Set<string>()
    const failing = new Set<'later pages'>()
    const notified = new Set<string>()
    await aws.deliverTo(
      createConsumer({
        ...reports,
        ledger: createLedger({ documentClient }),
        outbox: createOutbox({ documentClient }),
        around: ({ type }, { cursor }, next) => {
          if (cursor && failing.has('later pages')) throw permanentError('the page has failed')
          if (delayed.has(type)) throw retryLater({ seconds: 600 })
          return next()
        },
      }),
      { name: 'mail', handlers: [on('entry.booked', 'notify', ({ id }) => void notified.add(id))] },
    )

    /** Runs `act` just before and just after each page is read, as another process would. */
    const aroundEachPage = (act: () => Promise<unknown>): void => {
      const outsideHandler = AsyncLocalStorage.snapshot()
      const scan = vi.mocked(DynamoDBDocument.prototype.scan)
      const readPage = scan.getMockImplementation() as (...given: unknown[]) => Promise<never>
      scan.mockImplementation(async function (this: unknown, ...given: unknown[]) {
        await outsideHandler(act)
        const page = await readPage.apply(this, given)
        await outsideHandler(act)
        return page
      })
    }
    return {
      ...{ aws, wire, delayed, failing, notified, expected, startBackfill, addWithoutEvent, aroundEachPage },
      addLive: () => postEntry(nextEntry()),
      liveEntries: () => entries - OLD_ENTRIES,
      pass: (ms: number) => aws.advanceTime(ms, { timeoutMs: 2 * MINUTE }),
      dead: async () => (await listDeadLetters(aws.system())).items,
      totals: async () => {
        const totals = (await read('turnover')).filter(({ id }) => id === 'total')
        return Object.fromEntries(totals.map(({ walletId, cents }) => [walletId, cents]))
      },
    }
  }

  it.each([
    ['after those of the scan', 'entry.booked'],
    ['before those of the scan', 'entry.found'],
    ['among those of the scan, and each handler runs twice', undefined],
  ])('if entries are booked around each page, and their events arrive %s', async (_, late) => {
    const backfill = await openBackfill({ alwaysRetry: late === undefined })
    const { addLive, delayed, pass, totals, expected } = backfill
    if (late) delayed.add(late)
    await addLive()
    backfill.aroundEachPage(addLive)

    await backfill.startBackfill()
    await pass(MINUTE)
    await addLive()
    if (late) expect(await totals()).not.toEqual(expected)
    delayed.clear()
    await pass(20 * MINUTE)

    expect([await totals(), await backfill.dead()]).toEqual([expected, []])
    expect(backfill.liveEntries()).toBeGreaterThanOrEqual(6)
    expect(backfill.notified.size).toBe(backfill.liveEntries())
  })

  it('if two backfills run at once, and responses to their commits are lost', async () => {
    const { wire, addLive, startBackfill, pass, totals, expected, dead } = await openBackfill()
    wire.once(asks('TransactWriteItems', 'entry.found', 'scan-entries'), unanswered)
    for (const _ of upTo(3)) wire.once(asks('TransactWriteItems', '"turnover"'), unanswered)
    await Promise.all([startBackfill(), addLive(), startBackfill()])
    await pass(MINUTE)
    expect([await totals(), await dead()]).toEqual([expected, []])
  })

  it('if it is started again after it has stopped halfway, and a live event was missed', async () => {
    const { aws, failing, addWithoutEvent, startBackfill, pass, totals, expected, dead } = await openBackfill()
    failing.add('later pages')
    await startBackfill()
    await pass(MINUTE)
    expect(await dead()).toMatchObject([{ handler: 'reports/scan-entries' }])
    expect(await totals()).not.toEqual(expected)
    await discard(aws.system(), { select: { all: true }, ...WHY })
    await addWithoutEvent()

    failing.clear()
    await startBackfill()
    await pass(MINUTE)

    expect([await totals(), await dead()]).toEqual([expected, []])
  })
})

it('a copy ends with the newest version of an item, in whichever order its events arrive', async () => {
  const { aws, open, read } = await openPage('docs/guides/fan-out.md', { balances: ['walletId'] })
  const { copyBalance } = await open('copy-balance.ts')
  const old = { type: 'wallet.found', state: { balance: 5 } }
  const first = { type: 'wallet.changed', state: { balance: 6, version: 1 } }
  const second = { type: 'wallet.found', state: { balance: 7, version: 2 } }
  const orders = { a: [old, first, second], b: [second, first, old], c: [first, old, second, second], d: [old] }

  for (const [walletId, events] of Object.entries(orders))
    for (const { type, state } of events) await aws.runHandler(copyBalance, { type, data: { walletId, ...state } })

  const copies = Object.fromEntries((await read('balances')).map(({ walletId, balance }) => [walletId, balance]))
  expect(copies).toEqual({ a: 7, b: 7, c: 7, d: 5 })
})
