import { setImmediate } from 'node:timers/promises'
import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { durationText, progressText, watchTimeLeft } from '../../../src/ops/format.ts'
import { forget, replay, showGroup, verify } from '../../../src/ops/index.ts'
import { eventsSince } from '../../../src/ops/store/dynamo-outbox-rows.ts'
import { scanInOrder, scanOfAnySize } from '../../../src/ops/store/dynamo-scan.ts'
import { scanSeconds } from '../../../src/ops/store/scan-plan.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { createVerifyContext } from '../../../src/ops/verify/context.ts'
import { beginPass, continuePass, type VerifyPass } from '../../../src/ops/verify/pass.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { checkScans } from '../../e2e/deploy/scan-assumptions.ts'
import { sampleOf } from '../../model/runs.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asks, nth, precededBy, refused } from '../../support/faults/wire.ts'
import { jsonLines } from '../../support/json-lines.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'
import { enlarge, MEGABYTE, shortenPages } from '../../support/setups/large-table.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

const onEstimate = (): boolean => true
const REPLAY = { ...ANN, onEstimate, source: 'shop', handlers: ['c/pay'] }
const GROUPS = ['a', 'b', 'c', 'd', 'e', 'f']

/** Each group has one event from an hour ago, and three from now. All are handled. */
async function open() {
  const shop = openWiredShop()
  shop.fix()
  for (const group of GROUPS) await shop.order([`${group}0`], group)
  shop.skip(HOUR)
  const from = shop.clock.now()
  for (const group of GROUPS) await shop.order([`${group}1`, `${group}2`, `${group}3`], group)
  shop.done.length = 0
  return { shop, from, table: shop.system.outboxTable }
}

describeOnBoth('the filters and segments of a scan', 'outboxTable', (openTable) => {
  it('work as the commands expect', async () => {
    const { client, tableName } = await openTable()
    await checkScans({ client, outboxTable: tableName, ledgerTable: (await openTable()).tableName })
  })
})

it('a scan has no filter while the stored times gain a digit', () => {
  const longer = 36 ** 6 * 1000
  const hasFilter = (now: number): boolean =>
    eventsSince({ clock: { ...createManualClock(), now: () => now } }, now - HOUR) !== undefined
  expect([-60 * DAY, -DAY, MINUTE, DAY].map((ms) => hasFilter(longer + ms))).toEqual([true, false, false, true])
})

it.each(['search', 'replay --handler c/pay --scan'])(
  '`%s` calls no type unknown after a quiet period',
  async (command) => {
    const { shop } = await open()
    shop.skip(HOUR)
    expect((await typeIn(shop, `${command} --source shop --type order.placed --from 5m`)).words).not.toContain(
      'Nothing matches',
    )
    expect((await typeIn(shop, `${command} --source shop --type order.plced`)).words).toContain('Nothing matches')
  },
)

describe('a scan beside producers', () => {
  const PAGES = 256
  const FILTER = { FilterExpression: 'attribute_exists(body)' }
  const provisioned = (ReadCapacityUnits: number) => ({ ProvisionedThroughput: { ReadCapacityUnits } })
  const onDemand = (more = {}) => ({ BillingModeSummary: { BillingMode: 'PAY_PER_REQUEST' }, ...more })

  /** A page takes 60 ms and 128 units, and passes no row. Producers are throttled once two seconds of capacity are owed. */
  async function scanBeside(described: object | undefined, capacity: number, producers: number) {
    const clock = createManualClock()
    const began = clock.now()
    const seen = { pages: 0, mostAtOnce: 0, throttles: 0 }
    let [running, owed, at] = [0, 0, began]

    const send = async (command: object) => {
      if (!(command instanceof ScanCommand)) {
        if (described === undefined) throw awsError('AccessDeniedException')
        return { Table: { TableSizeBytes: PAGES * MEGABYTE, ...described } }
      }
      owed = Math.max(0, owed - ((capacity - producers) * (clock.now() - at)) / 1000) + 128
      at = clock.now()
      if (owed > 2 * capacity) seen.throttles += 1
      seen.pages += 1
      seen.mostAtOnce = Math.max(seen.mostAtOnce, ++running)
      await clock.sleep(60)
      running -= 1

      const { TotalSegments = 1, ExclusiveStartKey, ReturnConsumedCapacity } = command.input
      const page = Number(ExclusiveStartKey?.['sk']?.S ?? 0) + 1
      return {
        ScannedCount: 1500,
        ...(ReturnConsumedCapacity && { ConsumedCapacity: { CapacityUnits: 128 } }),
        ...(page < PAGES / TotalSegments && { LastEvaluatedKey: { pk: { S: 'p' }, sk: { S: String(page) } } }),
      }
    }

    const scan = Array.fromAsync(scanInOrder({ client: { send } as never, tableName: 't', clock }, { input: FILTER }))
    for (await setImmediate(); clock.nextWake() !== undefined; await setImmediate())
      await clock.advance((clock.nextWake() ?? 0) - clock.now())
    await scan
    return { ...seen, seconds: (clock.now() - began) / 1000 }
  }

  it.each([
    ['a new on-demand table', onDemand(), 12_000, 5900, 8],
    ['a table with a lower warm throughput', onDemand({ WarmThroughput: { ReadUnitsPerSecond: 3000 } }), 3000, 1400, 8],
    ['a provisioned table', provisioned(1000), 1000, 700, 1],
    ['a table with a maximum', onDemand({ OnDemandThroughput: { MaxReadRequestUnits: 2000 } }), 2000, 1400, 1],
  ])('throttles none on %s', async (_, described, capacity, producers, mostAtOnce) => {
    const seen = await scanBeside(described, capacity, producers)
    expect(seen).toMatchObject({ pages: PAGES, throttles: 0 })
    expect(seen.mostAtOnce).toBeLessThanOrEqual(mostAtOnce)
  })

  it('control: one request at a time, without a share of the capacity, would throttle them', async () => {
    const { pages, mostAtOnce, throttles } = await scanBeside(undefined, 1000, 700)
    expect([pages, mostAtOnce, throttles > 0]).toEqual([PAGES, 1, true])
  })

  it.each([
    [onDemand(), undefined],
    [provisioned(1000), 1000],
  ])('takes about the time that it has announced', async (described, readCapacity) => {
    const announced = scanSeconds({ rows: 0, bytes: PAGES * MEGABYTE, readCapacity }, { isFiltered: true })
    expect((await scanBeside(described, 12_000, 0)).seconds / announced).toBeCloseTo(1.1, 0.4)
  })
})

describe('a replay in segments', () => {
  const expectEachOnce = (done: readonly string[]): void => {
    for (const group of GROUPS)
      expect(done.filter((run) => run.startsWith(`pay ${group}`))).toEqual([1, 2, 3].map((n) => `pay ${group}${n}`))
  }

  it.each(sampleOf([1, 3, 5, 7, 9], 2))('resumes after it was killed at checkpoint %i', async (n) => {
    const { shop, from, table } = await open()
    enlarge(shop.operator, table, 80)
    shortenPages(shop.operator, 3)
    let isAlive = true
    const killed = Promise.withResolvers<void>()
    shop.operator.once(nth(n, asks('UpdateItem', 'place')), async (send) => {
      await send()
      isAlive = false
      killed.resolve()
    })
    const { dynamo, sqs } = shop.direct
    const doomed = { dynamo: shop.operator.tap(dynamo, () => isAlive), sqs: shop.operator.tap(sqs, () => isAlive) }
    void replay({ ...shop.system, ...doomed }, { ...REPLAY, from })
    await killed.promise

    // The table has grown meanwhile, so a new scan would cut it differently.
    const grown = { ...shop.system, dynamo: shop.relay.tap(dynamo) }
    enlarge(shop.relay, table, 300)
    const { whole, replayed } = await replay(grown, { ...REPLAY, from })
    expect([whole, n < 9 || replayed < 18]).toEqual([true, true])
    await shop.run(MINUTE)
    expectEachOnce(shop.done)
  })

  it('continues from a checkpoint of 0.19.0, which is a key of the whole table', async () => {
    const { shop, from, table } = await open()
    shop.operator.once(nth(6, asks('Scan')), refused())
    shortenPages(shop.operator, 3)
    await expect(replay(shop.system, { ...REPLAY, from })).rejects.toThrow()
    const record = shop.outboxRows.items().find(({ pk }) => pk?.S === 'H#replay')
    const position = JSON.parse(record?.['position']?.S ?? '')
    expect(Object.keys(position)).toEqual(['after', 'open', 'round'])

    enlarge(shop.operator, table)
    expect((await replay(shop.system, { ...REPLAY, from })).replayed).toBeLessThan(18)
    expect(
      shop.operator.requests.filter(asks('Scan', '"Segment"')).every(asks('Scan', '"Segment":0,"TotalSegments":1')),
    ).toBe(true)
    await shop.run(MINUTE)
    expectEachOnce(shop.done)
  })
})

describe('a `verify` run', () => {
  it.each([
    ['in segments', true],
    ['from a checkpoint of 0.19.0, on a table that is large by now', false],
  ])('counts each event once if a new process continues after each step, %s', async (_, isCut) => {
    const { shop, from, table } = await open()
    shortenPages(shop.operator, 2)
    const check = await createVerifyContext(checkSystem('test', shop.system), { from, afterSeconds: 0 })

    let pass: VerifyPass = beginPass(shop.clock.now())
    for (let steps = 0; !pass.whole; steps += 1) {
      if (steps === (isCut ? 0 : 3)) enlarge(shop.operator, table)
      expect(steps).toBeLessThan(60)
      const stop = new AbortController()
      await continuePass(check, pass, { signal: stop.signal, onProgress: () => stop.abort() })
      pass = JSON.parse(JSON.stringify(pass))
    }
    expect([pass.tally.checked, pass.place !== undefined]).toEqual([18, isCut])
  })
})

describe('a small table', () => {
  type Shop = Awaited<ReturnType<typeof open>>['shop']
  it.each<[string, (shop: Shop) => Promise<unknown>, readonly string[]]>([
    ['verify', (shop) => verify(shop.system, { onEstimate }), ['DescribeTable', 'Scan']],
    ['replay', (shop) => replay(shop.system, { ...REPLAY, onCounted: () => {} }), ['DescribeTable', 'Scan', 'Scan']],
    ['search', (shop) => typeIn(shop, 'search --from 2h'), ['DescribeTable', 'Scan']],
    ['show --scan', (shop) => showGroup(shop.system, { source: 'shop', group: 'a' }, { scanLedgers: true }), ['Scan']],
  ])('is described at most once by %s, and read in one request', async (name, run, expected) => {
    const { shop, table } = await open()
    await run(shop)
    const scanned = `"TableName":"${name.startsWith('show') ? shop.ledgerTable : table}"`
    const actions = shop.operator.requests.filter(asks('', scanned)).map(({ action }) => action)
    expect(actions.filter((action) => /Scan|Describe/.test(action))).toEqual(expected)
  })
})

it('a replay that only counts queries no group that its scan has read to the end', async () => {
  const { shop, from } = await open()
  expect(await replay(shop.system, { ...REPLAY, from, dryRun: true })).toMatchObject({ replayed: 18 })
  expect(shop.operator.requests.filter(asks('Query', 'G#shop/'))).toEqual([])
})

describe('the scan of a large ledger', () => {
  it.each(['allowed', 'denied'])('finds what `forget` must erase if DescribeTable is %s', async (access) => {
    const { shop } = await open()
    for (const row of shop.outboxRows.items()) shop.outboxRows.delete(row['pk']?.S ?? '', row['sk']?.S)
    shortenPages(shop.operator, 1)
    if (access === 'allowed') enlarge(shop.operator, shop.ledgerTable)
    else shop.operator.always(asks('DescribeTable', shop.ledgerTable), refused('AccessDeniedException'))

    const options = { ...WHY, scanLedgers: true, dryRun: true, listEvents: true }
    const { events, unchecked } = await forget(shop.system, { source: 'shop', group: 'a' }, options)
    expect([events?.length, unchecked]).toEqual([4, undefined])
    expect(shop.operator.requests.some(asks('Scan', '"TotalSegments":4'))).toBe(access === 'allowed')
  })

  it('yields each row once, although it starts over', async () => {
    const { shop } = await open()
    shortenPages(shop.operator, 1)
    enlarge(shop.operator, shop.ledgerTable)
    const ledger = { client: shop.system.dynamo, tableName: shop.ledgerTable, clock: shop.clock }
    const parts = await Array.fromAsync(scanOfAnySize(ledger, {}))
    expect(parts.flatMap(({ items }) => items)).toHaveLength(shop.rows.items().length)
  })
})

describe('`search --ndjson`', () => {
  it('prints the events of --json, one on a line, and everything else on stderr', async () => {
    const { shop, table } = await open()
    await shop.write({ key: 'odd', data: 'a\nb\u009b' })
    enlarge(shop.operator, table)
    const { events } = JSON.parse((await typeIn(shop, 'search --data --scan --json')).out)
    const { code, out, err } = await typeIn(shop, 'search --data --scan --ndjson')

    expect([code, jsonLines(out).length]).toEqual([0, 25])
    expect(jsonLines(out)).toEqual(expect.arrayContaining(events))
    expect(out).not.toContain('\u009b')
    expect(err).toContain('Listed 25 events.')
  })

  it('exits with 1 at --limit, with 2 after a failure, and with 2 beside --json', async () => {
    const { shop } = await open()
    const cut = await typeIn(shop, 'search --ndjson --limit 5')
    expect([cut.code, jsonLines(cut.out).length, cut.err]).toEqual([1, 5, expect.stringContaining('The list is cut')])
    expect(await typeIn(shop, 'search --ndjson --json')).toMatchObject({ code: 2, out: '' })

    shop.operator.always(asks('Scan', 'ExclusiveStartKey'), refused())
    shortenPages(shop.operator, 10)
    expect(await typeIn(shop, 'search --ndjson')).toMatchObject({ code: 2, err: expect.not.stringContaining('Listed') })
  })

  it('reads no further while its reader is slow', async () => {
    const { shop } = await open()
    shortenPages(shop.operator, 10)
    const sentMeanwhile: number[] = []
    const { out } = await typeIn(shop, 'search --ndjson', async () => {
      const sent = shop.operator.requests.length
      for (let turns = 0; turns < 5; turns += 1) await setImmediate()
      sentMeanwhile.push(shop.operator.requests.length - sent)
    })
    expect([jsonLines(out).length, sentMeanwhile.length > 2, Math.max(...sentMeanwhile)]).toEqual([24, true, 0])
  })
})

describe('a long command', () => {
  it.each([
    ['verify --after-seconds 0 --from 1h', /read units\. That takes about 2\d min\./],
    ['verify --after-seconds 0 --from 1h --repair --yes', /about 2\d min, and up to 5\d min if/],
    ['search --from 2h', /That takes about 2\d min\. To allow that, add --scan/],
    [
      'replay --source shop --handler c/pay --from 2h',
      /--scan reads it once\. That takes about 21 min.* Sending takes/,
    ],
    ['replay --source shop --handler c/pay --from 2h --yes', /That takes about 42 min, and up to 1 h 5\d min/],
  ])('%s says how long it takes before it scans', async (line, text) => {
    const { shop, table } = await open()
    enlarge(shop.operator, table, 58_400, { ItemCount: 90_720_000 })
    if (line.includes('--yes') || line.startsWith('verify')) shop.operator.always(asks('Scan', 'Segment'), refused())
    expect((await typeIn(shop, line)).words).toMatch(text)
  })

  it.each(['forget', 'show'])(
    '`%s --scan` says once how long a large ledger takes, also without a terminal',
    async (name) => {
      const { shop } = await open()
      shop.operator.always(
        asks('Scan', '"TotalSegments":32'),
        precededBy(() => shop.skip(MINUTE)),
      )
      shortenPages(shop.operator, 1)
      enlarge(shop.operator, shop.ledgerTable, 256, { ProvisionedThroughput: { ReadCapacityUnits: 4000 } })
      const { err } = await typeIn(shop, `${name} shop --group a --scan`)
      expect(err.match(/That takes.*/g)).toEqual(['That takes about 30 min.'])
    },
  )

  it('a dry run of `redrive --per-second` says how long the sending takes', async () => {
    const shop = openWiredShop()
    await shop.order([...Array(60).keys()])
    expect((await typeIn(shop, 'redrive --all --per-second 1')).words).toContain('sending takes about 1 min')
    for (const rate of ['', ' --per-second 2'])
      expect((await typeIn(shop, `redrive --all${rate}`)).words).not.toContain('sending takes')
  })

  it('says nothing of a few seconds', () => {
    expect([durationText({}), durationText({ seconds: { min: 5, max: 50 } })]).toEqual(['', ''])
  })

  it('estimates the time left of a resumed scan, and again for a second one', () => {
    const timeLeft = watchTimeLeft()
    const moments = [
      [0.5, 0],
      [0.6, MINUTE],
      [0.99, 4.9 * MINUTE],
      [0, 5 * MINUTE],
      [0.1, 15 * MINUTE],
    ] as const
    expect(moments.map(([share, at]) => progressText(share, timeLeft({ share, at })))).toEqual([
      '50% of this scan',
      '60% of this scan, about 4 min left',
      '99% of this scan, about 10 s left',
      '0% of this scan',
      '10% of this scan, about 1 h 30 min left',
    ])
  })
})
