import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { permanentError } from '../../../src/consumer/index.ts'
import { discard, readStatus, redrive } from '../../../src/ops/index.ts'
import { type ClaimedEvent, type ClaimerOptions, createClaimer } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, precededBy, readsIndex, refused } from '../../support/faults/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const LEASE = { leaseSeconds: 900 }
const event = (key: string) => ({ key, data: key })
const claimerOf = (kit: WiredWorkers, more: Pick<ClaimerOptions, 'tableName' | 'maxAttempts' | 'leaseSeconds'> = {}) =>
  createClaimer({ ...kit.wired(), ...LEASE, consumer: 'shop', handler: 'h', ...more })
const names = (claimed: readonly ClaimedEvent[]): unknown[] => claimed.map(({ event }) => event.data)

describe('if another process has seen the claim,', () => {
  it.each([
    ['before', 0],
    ['after', 1000],
  ])('a worker retries on time, though the other postpones the row %s the failure', async (_, delayMs) => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const handler = kit.handler('h', async (_, { attempt }) => {
      await kit.clock.sleep(300)
      if (attempt === 1) throw new Error('no')
    })
    const owner = kit.start([handler], LEASE)
    await kit.until(() => kit.runs.length === 1)
    kit.wire.once(
      asks('UpdateItem', 'K#shop/a'),
      precededBy(() => kit.clock.sleep(delayMs)),
    )
    const other = kit.start([handler], LEASE)
    await kit.pass(2000)
    await owner.stop()
    await kit.drain(10_000)
    await other.stop()
    expect(kit.runs).toEqual(['h a', 'h a'])
  })

  it.each([
    ['keeps running', false],
    ['stops', true],
  ])('an event that waits for its rate limit starts on time if its worker %s', async (_, stops) => {
    const kit = openWiredWorkers()
    const handler = kit.handler('h', () => {}, { rateLimit: { runs: 1, perSeconds: 5 } })
    await kit.write(event('first'))
    const owner = kit.start([handler], LEASE)
    await kit.drain()
    await kit.write(event('a'))
    await kit.until(() => kit.counts.has('deferred'), 2000)
    expect(kit.wire.requests.filter(asks('UpdateItem', 'K#shop/a'))).toEqual([])
    // This is the other worker's write.
    kit.rows.put({ ...kit.row('a'), due: { N: String(kit.clock.now() + 5 * MINUTE) } })
    if (stops) await owner.stop()
    const other = kit.start([handler], LEASE)
    await kit.drain(15_000)
    for (const worker of [owner, other]) await worker.stop()
    expect(kit.runs).toEqual(['h first', 'h a'])
  })

  it.each([
    ['fail', 8, ['a']],
    ['release', 8, ['a']],
    ['fail', 1, []],
  ] as const)("a claimer's `%s` takes effect on time with %i attempts", async (method, maxAttempts, next) => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const [claimed] = await claimerOf(kit, { maxAttempts }).claim()
    const other = claimerOf(kit, { maxAttempts })
    expect(await other.claim()).toEqual([])
    await claimed?.[method]('no')
    await kit.pass(5000)
    expect(names(await other.claim())).toEqual(next)
    expect(kit.isDead('a')).toEqual(maxAttempts === 1)
  })
})

describe('`claim` returns no empty result while an event is ready', () => {
  it('in a group that fills more than a page of the GSI', async () => {
    const kit = openWiredWorkers()
    for (let n = 0; n < 504; n += 1) await kit.write({ group: 'g', data: n })
    const claimer = claimerOf(kit)
    for (let n = 0; n < 12; n += 1) {
      const claimed = await claimer.claim()
      expect(names(claimed)).toEqual([n])
      await claimed[0]?.acknowledge()
    }
  })

  it('among many rows of another Region', async () => {
    const kit = openWiredWorkers()
    for (let n = 0; n < 300; n += 1) await kit.write(event(`far${n}`))
    for (const row of kit.rows.items()) kit.rows.put({ ...row, region: { S: 'eu-west-1' } })
    for (const key of ['a', 'b', 'c']) {
      await kit.write(event(key))
      expect(names(await claimerOf(kit).claim())).toEqual([key])
    }
  })

  it('in a group whose previous event was still claimed at the last call', async () => {
    const kit = openWiredWorkers()
    await kit.write({ group: 'g', data: 1 }, { group: 'g', data: 2 })
    const claimer = claimerOf(kit)
    const [first] = await claimer.claim()
    expect(await claimer.claim()).toEqual([])
    await first?.acknowledge()
    expect(names(await claimer.claim())).toEqual([2])
  })
})

it('`claim` returns its events without first going through a long group that it cannot claim', async () => {
  const kit = openWiredWorkers()
  for (const group of ['g', 'h'])
    for (let n = 0; n <= 40; n += 1) await kit.write({ group, data: n < 40 ? 'bad' : 'good' })
  for (const row of kit.rows.items()) if (row['body']?.S?.includes('"bad"')) kit.rows.put({ ...row, body: { S: '{}' } })
  const claimer = claimerOf(kit)
  expect([names(await claimer.claim()), names(await claimer.claim())]).toEqual([['good'], ['good']])
})

it('a poll of a long shard sends no start key outside its key condition after the clock has stepped back', async () => {
  const kit = openWiredWorkers()
  // The first poll reads ahead through the older events. The newer ones are too recent for that, and keep the shard long.
  for (let n = 0; n < 1100; n += 1) {
    if (n === 550) await kit.pass(1000)
    await kit.write({ group: 'g', data: n })
  }
  await kit.pass(4500)
  let stepMs = 0
  const clock = { ...kit.clock, now: () => kit.clock.now() - stepMs }
  const claimer = createClaimer({ ...kit.wired(), clock, consumer: 'shop', handler: 'h' })
  await (await claimer.claim())[0]?.acknowledge()
  stepMs = 1000
  expect(names(await claimer.claim())).toEqual([1])
  expect(kit.wire.requests.filter(asks('Query', '<= :bound', `":bound":{"N":"${clock.now()}"}`))).toHaveLength(1)
  expect(kit.logs.map(({ message }) => message)).not.toContain('events could not be read')
})

it('`claim` throws if the table does not exist, but not if one shard fails', async () => {
  const kit = openWiredWorkers()
  await expect(claimerOf(kit, { tableName: 'wrong' }).claim()).rejects.toMatchObject({
    name: 'ResourceNotFoundException',
  })
  kit.wire.once(readsIndex, refused())
  expect(await claimerOf(kit).claim()).toEqual([])
})

it('`claim` only logs an error if a later page of a long shard fails', async () => {
  const kit = openWiredWorkers()
  for (let n = 0; n < 504; n += 1) await kit.write({ group: 'g', data: n })
  await claimerOf(kit).claim()
  kit.wire.always(asks('Query', 'IndexName', 'ExclusiveStartKey'), refused('ThrottlingException'))
  expect(await claimerOf(kit).claim()).toEqual([])
  expect(kit.logs.map(({ message }) => message)).toContain('the index could not be read')
})

describe.each([
  ['an ungrouped event', [event('crashed')]],
  ['a group', ['crashed', 'next'].map((data) => ({ group: 'g', data }))],
])('after a crash in %s,', (_, events) => {
  async function afterCrash(): Promise<WiredWorkers> {
    const kit = openWiredWorkers()
    await kit.write(...events)
    await createClaimer({ ...kit.besideWorker(), consumer: 'shop', handler: 'h', leaseSeconds: 30 }).claim()
    return kit
  }

  it('only one worker stops starting work', async () => {
    const kit = await afterCrash()
    const handler = kit.handler('h', ({ data }) => String(data).startsWith('long') && kit.clock.sleep(3 * MINUTE))
    const workers = []
    for (const key of ['long1', 'long2', 'long3']) {
      await kit.write(event(key))
      workers.push(kit.start([handler], LEASE))
      await kit.until(() => kit.runs.includes(`h ${key}`))
    }
    await kit.pass(2.5 * MINUTE)
    await kit.write(event('quick'))
    await kit.pass(10_000)
    expect(kit.runs.slice(3)).toEqual(['h quick'])
    await kit.drain(MINUTE)
    for (const worker of workers) await worker.stop()
    expect(kit.runs.slice(4)).toEqual(events.map(({ data }) => `h ${data}`))
  })

  it('a worker retries the event even if its `due` has more digits than a JavaScript number', async () => {
    const kit = await afterCrash()
    kit.rows.put({ ...kit.row('crashed'), due: { N: `${kit.clock.now()}.1234567890123` } })
    await kit.pass(MINUTE)
    const worker = kit.start([kit.handler('h')])
    await kit.drain(MINUTE)
    await worker.stop()
    expect(kit.runs).toEqual(events.map(({ data }) => `h ${data}`))
  })

  it('a worker retries the event even if it cannot reserve the row', async () => {
    const kit = await afterCrash()
    kit.wire.always(asks('UpdateItem', '"outbox"', '"due"'), refused())
    const worker = kit.start([kit.handler('h')])
    await kit.drain(2 * MINUTE)
    await worker.stop()
    expect(kit.runs).toEqual(events.map(({ data }) => `h ${data}`))
  })

  it('a busy worker does not hide the event of a rate-limited handler from an idle one', async () => {
    const kit = await afterCrash()
    const rateLimit = { runs: 100, perSeconds: 1 }
    const handler = kit.handler('h', ({ data }) => data === 'long' && kit.clock.sleep(3 * MINUTE), { rateLimit })
    await kit.write(event('long'))
    const busy = kit.start([handler], LEASE)
    await kit.pass(MINUTE)
    const idle = kit.start([handler], LEASE)
    await kit.pass(15_000)
    expect(kit.runs).toContain('h crashed')
    for (const worker of [busy, idle]) await worker.stop()
  })

  it('only one claimer stops, and another takes over if that one dies', async () => {
    const kit = await afterCrash()
    const [one, other] = [claimerOf(kit), claimerOf(kit)]
    await kit.write(event('long1'), event('long2'))
    await one.claim({ limit: 1 })
    const open = [...(await other.claim({ limit: 1 }))]
    for (let n = 0; n < 9; n += 1) {
      await kit.pass(10_000)
      expect([await one.claim(), await other.claim()]).toEqual([[], []])
    }
    await kit.write(event('quick'))
    expect(await one.claim()).toEqual([])
    open.push(...(await other.claim()))
    expect(names(open)).toContain('quick')
    for (const { acknowledge } of open) await acknowledge()
    await kit.pass(30_000)
    expect(names(await other.claim())).toEqual(['crashed'])
  })
})

it.each([
  ['w#shop#0', []],
  ['p#00', ['no-sweeper']],
  ['t#0', ['no-sweeper']],
])('with workers and a row in the shard %s, `status` has the concerns %j', async (shard, kinds) => {
  const kit = openWiredWorkers()
  await kit.write(event('a'))
  kit.rows.put({ ...kit.row('a'), shard: { S: shard } })
  expect((await readStatus(kit.system)).concerns.map(({ kind }) => kind)).toEqual(kinds)
})

it.each([
  ['from its start', 0, 'ledger unavailable'],
  ['later', 1000, 'the index could not be read'],
])(
  'a worker that cannot reach DynamoDB %s logs that, and `status` reports its events',
  async (_, healthyMs, logged) => {
    const kit = openWiredWorkers()
    const worker = kit.start([kit.handler('h')])
    if (healthyMs > 0) await kit.pass(healthyMs)
    kit.wire.always(asks(''), refused())
    await kit.write(event('a'))
    await kit.pass(91_000)
    await worker.stop()
    expect(kit.logs.map(({ message }) => message)).toContain(logged)
    expect((await readStatus(kit.system)).concerns).toMatchObject([
      { text: expect.stringContaining('an event for the workers of shop is overdue') },
    ])
  },
)

it.each([1, 2, 3, 4, 5])(
  'a fleet commits each group once and in order, despite dead letters, redrives, discards and crashes (seed %i)',
  async (seed) => {
    const kit = openWiredWorkers()
    const random = seededRandom(seed)
    const groups = ['a', 'b', 'c']
    const written = upTo(8).flatMap((n) => groups.map((group) => ({ group, data: `${group}${n}` })))
    await kit.write(...written)
    const effects: string[] = []
    kit.rows.onChange(({ after }) => void (after?.['effect']?.S && effects.push(after['effect'].S)))

    const handler = kit.handler('h', async ({ data }, { commit }) => {
      await kit.clock.sleep(random() * 3000)
      if (random() < 0.35) throw permanentError('no')
      const Item = { pk: { S: kit.clock.id() }, sk: { S: '-' }, effect: { S: String(data) } }
      await commit([{ Put: { TableName: 'outbox', Item } }])
    })
    const start = () => kit.start([handler], { leaseSeconds: 10, clock: { ...kit.clock, random } })
    const fleet = upTo(3).map(start)

    const dead = (): string[] => written.map(({ data }) => data).filter(kit.isDead)
    const discarded: string[] = []
    let redrives = 0
    for (let round = 0; round < 100 && kit.waiting() + dead().length > 0; round += 1) {
      await kit.pass(random() * 10_000)
      for (const name of dead().filter(() => random() < 0.5)) {
        const act = { by: 'ann', reason: 'test', select: { ids: [kit.row(name)?.['id']?.S ?? ''] } }
        const isDiscarded = (discarded.length + redrives) % 3 === 1
        expect(await (isDiscarded ? discard : redrive)(kit.system, act)).toMatchObject({ done: 1 })
        if (isDiscarded) discarded.push(name)
        else redrives += 1
      }
      if (round % 3 > 0) continue
      fleet.shift()?.kill()
      fleet.push(start())
    }
    for (const worker of fleet) await worker.stop()

    expect(Math.min(redrives, discarded.length)).toBeGreaterThan(0)
    const wanted = written.map(({ data }) => data).filter((name) => !discarded.includes(name))
    for (const group of groups) {
      const inGroup = (name: string): boolean => name.startsWith(group)
      expect(effects.filter(inGroup)).toEqual(wanted.filter(inGroup))
    }
  },
)
