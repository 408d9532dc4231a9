import { DeleteItemCommand, DynamoDBClient, QueryCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, afterEach, describe, expect, it, vi } from 'vitest'
import { systemClock } from '../../../../src/base/clock.ts'
import { on, permanentError } from '../../../../src/consumer/index.ts'
import { createOutbox } from '../../../../src/index.ts'
import { replay } from '../../../../src/ops/index.ts'
import { observeReplay, type ReplayOptions } from '../../../../src/ops/replay/replay.ts'
import { readHorizonText } from '../../../../src/ops/replay/warnings/dynamo-horizon.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { createSweeper } from '../../../../src/relay/index.ts'
import { heartbeatUpdate } from '../../../../src/table/heartbeat.ts'
import { EXIT, runCommand } from '../../../support/command-line.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { startDynamo } from '../../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../../support/setups/system-with-cli.ts'
import { upTo } from '../../../support/up-to.ts'

const engine = await startDynamo()
afterAll(engine.stop)
afterEach(() => void vi.restoreAllMocks())

const REPLAY = 'replay --source shop --handler shop/pay'
const OPTIONS = { force: true, source: 'shop', handlers: ['shop/pay'], by: 'ann', onEstimate: () => true }
const iso = (at: number): string => new Date(at).toISOString()
const flat = (text: string): string => text.replace(/\s+/g, ' ')

async function openShop(options: { readonly onDeadLetter?: 'continue' } = {}) {
  const runs: string[] = []
  const errors = new Map<string, Error>()
  const pay = on(
    'order.placed',
    'pay',
    ({ key = '' }) => {
      if (errors.has(key)) throw errors.get(key)
      runs.push(key)
    },
    options,
  )
  const { client } = engine
  const world = await startSystemWithCli(client, { shop: { handlers: [pay, on('order.seen', 'pay-later', () => {})] } })
  const { clock } = world
  const system = { ...world.system, clock }
  const tableName = system.outboxTable
  vi.spyOn(systemClock, 'now').mockImplementation(clock.now)

  const type = async (line: string) => {
    const printed = await runCommand([
      ...line.split(' '),
      ...(line.startsWith('replay') ? ['--force'] : []),
      ...world.where,
    ])
    // The engine's clock does not skip with ours.
    const ran = { ...printed, err: printed.err.replace(/! The clock of this machine.*?wrong\.\n/s, '') }
    return {
      ...ran,
      err: flat(ran.err),
      said: flat(ran.out + ran.err),
      lines: (ran.out + ran.err).split('\n').length - 1,
    }
  }

  const order = async (count: number): Promise<void> => {
    for (const n of upTo(count)) await world.write({ key: `${n}`, group: 'ann' })
    await world.run()
    runs.length = 0
  }

  const interrupt = async (after: number, options: Partial<ReplayOptions> = {}): Promise<void> => {
    const stop = new AbortController()
    let sent = 0
    await replay(system, {
      ...OPTIONS,
      ...options,
      signal: stop.signal,
      onSent: () => ++sent === after && stop.abort(),
    })
    await world.run()
  }

  const fireTimers = async (): Promise<void> => {
    const sweep = createSweeper({ client, tableName, clock, routes: world.routes() })
    await sweep({}, { getRemainingTimeInMillis: () => MINUTE })
    await world.run()
  }

  const deleteExpired = async (): Promise<void> => {
    for (const { pk, sk, expires } of await world.scan(tableName))
      if (pk && sk && Number(expires?.N) * 1000 < clock.now())
        await client.send(new DeleteItemCommand({ TableName: tableName, Key: { pk, sk } }))
  }

  const outboxAt = (now: number) => createOutbox({ client, tableName, clock: { ...clock, now: () => now } })
  return { ...world, tableName, runs, errors, type, order, interrupt, fireTimers, deleteExpired, outboxAt }
}

it('a correct replay with --from gets no notice, even in an old system', async () => {
  const shop = await openShop()
  await shop.write({ key: 'old' })
  await shop.run(20 * DAY)
  await shop.order(3)

  // Each limit is the number of lines that the report had before there were notices.
  for (const [flags, lines] of Object.entries({ '': 14, ' --scan': 16, ' --missing --scan': 4, ' --yes': 14 })) {
    const ran = await shop.type(`${REPLAY} --from 2h${flags}`)
    expect(ran.code).toBe(EXIT.ok)
    expect(ran.said).not.toMatch(/! (?!For a finished event|3 finished events|Events that a handler has finished)/)
    expect(ran.lines, flags).toBeLessThanOrEqual(lines)
  }
})

describe('an unfinished replay', () => {
  it.each([false, true])(
    'is named when it is continued, with a way to start over. With --from: %s',
    async (hasFrom) => {
      const shop = await openShop()
      const from = shop.clock.now() - HOUR
      await shop.order(20)
      await shop.interrupt(7, hasFrom ? { from } : {})
      shop.skip(3 * DAY)
      const line = hasFrom ? `${REPLAY} --from ${iso(from)}` : REPLAY
      const continues = /! This continues the unfinished replay that ann began .* only the rest, even with --again/

      const { said } = await shop.type(`${line} --scan`)
      expect(said).toMatch(continues)
      expect((await shop.type(line)).said).toMatch(continues)
      expect((await shop.type(`${line} --missing --scan`)).said).not.toContain('unfinished')

      const advised = /To start over.*--from (\S+)\. /.exec(said)?.[1]
      expect(advised).toBe(hasFrom ? iso(from - 1000) : '2000-01-01')
      await shop.type(`${REPLAY} --from ${advised} --yes`)
      await shop.run()
      expect(shop.runs).toHaveLength(7 + 20)

      const rest = await shop.type(`${line} --again --yes`)
      expect(rest).toMatchObject({ code: EXIT.ok, out: expect.stringMatching(/^13 events replayed/) })
      expect(rest.err).toMatch(new RegExp(`${continues.source}.* may commit again`))
      expect((await shop.type(`${line} --scan`)).said).not.toContain('unfinished')

      await shop.run()
      expect(shop.runs).toHaveLength(7 + 20)
    },
  )

  it('is the last notice of a dry run, and the only one that is named', async () => {
    const shop = await openShop()
    await shop.order(20)
    await shop.interrupt(3, { type: 'order.placed' })
    await shop.interrupt(7)

    const { out, err } = await shop.type(`${REPLAY} --scan`)
    expect(flat(out)).toMatch(/may commit again.*! This continues [^!]* Add --yes to do it\. $/)
    expect(out + err).not.toContain('does not continue')
    expect(err).not.toContain('continues')
    expect((await shop.type(`${REPLAY} --scan --json`)).err).toMatch(/! This continues [^!]*$/)
    expect((await shop.type(`${REPLAY} --yes`)).err.match(/! This (continues|does not)/g)).toEqual(['! This continues'])
  })

  it('is not named for another group or source', async () => {
    const shop = await openShop()
    await shop.order(3)
    await shop.interrupt(1, { group: ['ann', '-eve'] })

    for (const flags of ['--group bob', '--group an', '--group bob --yes'])
      expect((await shop.type(`${REPLAY} ${flags}`)).said).not.toContain('unfinished')
    expect((await shop.type('replay --source other --handler shop/pay')).said).not.toContain('unfinished')
    for (const flags of ['--group ann', '--group bob --group=-eve', '--source other'])
      expect((await shop.type(`${REPLAY} ${flags}`)).said).toContain('This does not continue')
  })

  describe('has no command in `status` once a later replay of its handler has ended', () => {
    const offered = async ({ type }: Awaited<ReturnType<typeof openShop>>): Promise<boolean> => {
      const { said } = await type('status')
      expect(said).toContain('is not finished')
      expect(said.includes('A later replay of the same handler has ended')).toBe(!said.includes('To continue it'))
      return said.includes('dynamodb-outbox replay')
    }

    it.each([`${REPLAY} --group ann --from 1h`, 'replay shop late --handler shop/pay'])('%s', async (narrower) => {
      const shop = await openShop()
      await shop.order(20)
      await shop.type(`${REPLAY} --type order.seen --yes`)
      shop.skip(DAY)
      await shop.write({ key: 'late', group: 'ann' })
      await shop.run()
      await shop.interrupt(7, { handlers: ['shop/pay-later', 'shop/pay'] })
      await shop.type(`${REPLAY}-late --yes`)
      await shop.type(`${narrower} --scan`)
      expect(await offered(shop)).toBe(true)

      await shop.type(`${narrower} --yes`)
      expect(await offered(shop)).toBe(false)
    })

    it('also if that one began first', async () => {
      const shop = await openShop()
      await shop.order(20)
      await shop.interrupt(1, { group: 'ann' })
      await shop.interrupt(7)
      expect(await offered(shop)).toBe(true)

      await shop.type(`${REPLAY} --group ann --yes`)
      expect(await offered(shop)).toBe(false)
    })
  })

  it('blames no name that only its earlier part had', async () => {
    const shop = await openShop()
    await shop.order(3)
    await shop.interrupt(3, { group: 'ann' })

    const { said } = await shop.type(`${REPLAY} --group ann --yes`)
    expect(said).toContain('! This continues')
    expect(said).not.toContain('Nothing matches')
  })

  it('is named for each of its handlers, with its operator as text, unless it had --missing', async () => {
    const shop = await openShop()
    await shop.order(1)
    for (const key of ['a', 'b', 'c']) await shop.write({ key, group: 'ann' })
    await shop.relayPending()
    await shop.interrupt(1, { missing: true })
    expect((await shop.type(REPLAY)).said).not.toContain('unfinished')

    await shop.interrupt(1, { handlers: ['shop/pay-later', 'shop/pay'], by: '$(ann)' })
    for (const line of [REPLAY, `${REPLAY}-later --json`])
      expect((await shop.type(line)).said).toContain("not continue the unfinished replay that '$(ann)' began")
  })

  it('is not continued by the same relative time, which its handler is told for a day', async () => {
    const shop = await openShop()
    await shop.order(20)
    await shop.interrupt(7, { from: shop.clock.now() - 2 * HOUR })
    shop.skip(MINUTE)

    for (const flag of ['--scan', '--yes']) {
      const { code, said } = await shop.type(`${REPLAY} --from 2h ${flag}`)
      expect(code).toBe(EXIT.ok)
      expect(said).toMatch(/! This does not continue the unfinished replay that ann began .* can run twice/)
    }
    await shop.run()
    expect(shop.runs).toHaveLength(27)
    expect((await shop.type(`${REPLAY}-later --from 2h`)).said).not.toContain('unfinished')

    shop.skip(DAY)
    expect((await shop.type(`${REPLAY} --from 2d`)).said).not.toContain('unfinished')
  })
})

describe('a replay to a renamed handler', () => {
  const LINE = 'replay --source shop --handler shop/charge'
  const RENAMED = /! shop\/charge may be the new name of shop\/pay\./g

  async function openRenamed() {
    const shop = await openShop()
    await shop.order(3)
    await shop.run(DAY)
    shop.deploy({ handlers: [on('order.placed', 'charge', ({ key = '' }) => void shop.runs.push(key))] })
    await shop.write({ key: 'new' })
    await shop.run()
    shop.runs.length = 0
    return shop
  }

  it('warns once of the new idempotency keys, and its advice repeats no call of the old name', async () => {
    const { type, run, runs } = await openRenamed()

    for (const line of [LINE, `${LINE} --scan`, `${LINE} --group ann`, 'replay shop 1 --handler shop/charge']) {
      const { code, said } = await type(line)
      expect(code).toBe(EXIT.ok)
      expect(said.match(RENAMED), line).toHaveLength(1)
      expect(said).toMatch(/new idempotency keys[^!]*, (set --from to the end|take them off the list)/)
      expect(said.includes('take them off')).toBe(!line.includes('--source'))
    }
    expect((await type(`${LINE} --missing --scan`)).said).toMatch(/shop\/pay has already handled 3 events/)

    expect((await type(`${LINE} --from 1h --yes`)).said).not.toMatch(RENAMED)
    await run()
    expect(runs).toEqual(['new'])
  })

  it('warns on stderr with --yes, and keeps that out of the JSON and of the library', async () => {
    const { type, system } = await openRenamed()

    for (const flag of ['--scan', '--yes']) {
      const { out, err } = await type(`${LINE} ${flag} --json`)
      expect(err.match(RENAMED)).toHaveLength(1)
      expect(JSON.parse(out)).not.toHaveProperty('warnings')
    }
    expect(await replay(system, { ...OPTIONS, handlers: ['shop/charge'], dryRun: true })).not.toHaveProperty('warnings')
  })
})

describe('events that have expired', () => {
  const GONE = /! This replay can miss events that were sent before .* for only 21 d \(keepRelayed\)/

  async function openOldShop() {
    const shop = await openShop()
    await shop.write({ key: 'old' })
    await shop.run(25 * DAY)
    await shop.deleteExpired()
    await shop.order(1)
    return shop
  }

  it('are mentioned once by a replay that begins before them', async () => {
    const { type } = await openOldShop()

    for (const flags of ['--from 28d', '--scan', '--group ann', '--missing'])
      expect(await type(`${REPLAY} ${flags}`)).toMatchObject({ code: EXIT.ok, said: expect.stringMatching(GONE) })

    const counted = await type(`${REPLAY} --from 28d --scan`)
    expect(counted.said).toContain('Not checked: events that were sent before')
    expect(counted.said).not.toMatch(GONE)

    const sent = await type(`${REPLAY} --from 28d --yes`)
    expect([counted.code, sent.code]).toEqual([EXIT.incomplete, EXIT.incomplete])
    expect(sent.out).toMatch(/^1 event replayed/)
    expect(sent.err).toMatch(GONE)

    const missing = await type(`${REPLAY} --missing --scan`)
    expect(missing.said).toContain('Not checked: events delivered before')
    expect(missing.said).not.toMatch(GONE)
    expect((await type(`${REPLAY} --from 21d`)).said).not.toMatch(GONE)
    expect((await type('replay shop 1 --handler shop/pay')).said).not.toMatch(GONE)
  })

  it('are not mentioned in a young system', async () => {
    const shop = await openShop()
    await shop.order(1)

    expect((await shop.type(`${REPLAY} --from 28d --scan`)).said).not.toMatch(GONE)
  })

  it('stay out of the result of a replay without a period, so that a program which stops at any doubt can rebuild', async () => {
    const shop = await openOldShop()
    const onWarning = vi.fn()

    const result = await replay(shop.system, { ...OPTIONS, dryRun: true, onWarning })
    expect(result).toEqual({ replayed: 1, repeated: 1, left: 0, whole: true })
    expect(onWarning).not.toHaveBeenCalled()

    const { out, err } = await shop.type(`${REPLAY} --scan --json`)
    expect(out).not.toMatch(/unchecked|warnings/)
    expect(err).toMatch(GONE)
  })

  it('do not stop a replay that cannot read the retention or the other replays', async () => {
    const shop = await openOldShop()
    const { send } = DynamoDBClient.prototype
    vi.spyOn(DynamoDBClient.prototype, 'send').mockImplementation(function (this: DynamoDBClient, ...args) {
      const isOfNotice = args[0] instanceof QueryCommand && JSON.stringify(args[0].input).includes('"H#')
      return isOfNotice ? Promise.reject(new Error('throttled')) : Reflect.apply(send, this, args)
    })

    const { code, said } = await shop.type(`${REPLAY} --yes`)
    expect([code, said]).toEqual([EXIT.ok, expect.stringMatching(/^1 event replayed/)])
    expect(said).not.toMatch(GONE)
    expect(await readHorizonText(checkSystem('verify', shop.system))).toBeUndefined()
  })

  it('limit `verify`, which says how far back it sees', async () => {
    const shop = await openShop()
    await shop.write({ key: 'lost' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(24 * DAY)
    await shop.deleteExpired()
    expect((await shop.type('verify')).out).toContain('cannot be ruled out. The outbox goes back 21 d.\n')

    await shop.order(1)
    shop.skip(DAY)
    expect((await shop.type('verify')).out).toContain('for.\nLooked up 1 of 1 delivery. The outbox goes back 21 d.\n')

    const beat = { at: shop.clock.now(), pending: 0, oldestPendingMs: 0, keepSeconds: 3 * 86_400 }
    await engine.client.send(new UpdateItemCommand(heartbeatUpdate(shop.tableName, 'eu-central-1', beat)))
    const { code, out, err } = await shop.type('verify --json')
    expect([code, err]).toEqual([EXIT.ok, 'The outbox goes back 3 d. '])
    expect(out).not.toContain('goes back')
  })
})

describe('an event that was sent long after it was written', () => {
  /** The timers are set on day 0. It is day 4, and all but one have fired. */
  async function openPayday() {
    const shop = await openShop()
    const deliverAt = shop.clock.now() + 4 * DAY
    const id = await shop.write({ key: 'payday', deliverAt })
    shop.skip(HOUR)
    await shop.write({ timer: 'bonus', deliverAt })
    await shop.write({ type: 'order.seen', key: 'other type', deliverAt })
    await shop.write({ source: 'other', key: 'other source', deliverAt })
    await shop.write({ key: 'not due', deliverAt: deliverAt + DAY })
    await shop.write({ key: 'ordinary' })
    await shop.run(4 * DAY)
    await shop.fireTimers()
    return { ...shop, id }
  }

  it('is counted if --from leaves it out, and the advice repairs it', async () => {
    const { type, id, run, runs } = await openPayday()
    const notice = new RegExp(`! Not included: 2 events written before the period .*? The oldest is ${id}`, 'g')

    for (const flags of ['--with-events --scan', '--with-events --yes', '--missing --yes', '--scan --json']) {
      const { code, said, out } = await type(`${REPLAY} --from 1d ${flags}`)
      expect(code).toBe(EXIT.ok)
      expect(said.match(notice), said).toHaveLength(1)
      expect(out).not.toMatch(/unchecked|warnings/)
    }
    expect((await type('search --source shop --from 1d --json')).err).toContain('! Not included: 3 events')

    const [, search] = /`(search .*?)`/.exec((await type(`${REPLAY} --from 1d --scan`)).said) ?? []
    expect(JSON.parse((await type(`${search} --json`)).out).events[0]).toMatchObject({ id })
    runs.length = 0
    await type(`replay ${id} --handler shop/pay --with-events --yes`)
    await run()
    expect(runs).toEqual(['payday'])
  })

  it('is counted if a replay repeats it although it was sent after --to', async () => {
    const { type, id } = await openPayday()

    const { said } = await type(`${REPLAY} --to 1d --scan`)
    expect(said).toMatch(new RegExp(`! Included: 2 events written in the period but sent after it.* ${id}`))

    for (const line of [`${REPLAY} --to 1d --missing`, `${REPLAY} --from 2d --to 1d`, REPLAY, 'search --to 1d'])
      expect((await type(`${line} --scan`)).said).not.toMatch(/included/i)
  })

  it('is repaired with the flags of the replay that reports it', async () => {
    const { type } = await openPayday()

    for (const period of ['--from 1d', '--to 1d'])
      expect((await type(`${REPLAY} ${period} --with-events --scan`)).said).toContain(
        'by id, with --with-events --force.',
      )
    expect((await type(`${REPLAY} --from 1d --missing --with-events --scan`)).said).toContain(
      'by id, with --missing --with-events --force.',
    )
  })

  it('is searched for with the sources and types of the replay', async () => {
    const { type } = await openPayday()

    for (const period of ['--from 1d', '--to 1d']) {
      const [, search] = /`(search.*?)`/.exec((await type(`${REPLAY} --type order.placed ${period} --scan`)).said) ?? []
      const { events } = JSON.parse((await type(`${search} --json`)).out)
      expect(events).toMatchObject(upTo(4).map(() => ({ source: 'shop', type: 'order.placed' })))
    }
  })

  it('is counted for several sources, types and handlers', async () => {
    const { type } = await openPayday()
    const all = `${REPLAY} --handler shop/pay-later --source other --from 1d --scan`

    expect((await type(all)).said).toContain('! Not included: 4 events')
    expect((await type(`${all} --type order.seen --type order.lost`)).said).toContain('! Not included: 1 event ')
  })

  it('is counted by its due time if its row does not say when it was sent', async () => {
    const { type, scan, tableName } = await openPayday()
    for (const { pk, sk } of await scan(tableName))
      if (pk && sk)
        await engine.client.send(
          new UpdateItemCommand({ TableName: tableName, Key: { pk, sk }, UpdateExpression: 'REMOVE sent' }),
        )

    expect((await type(`${REPLAY} --from 1d --scan`)).said).toContain('! Not included: 2 events')
  })

  it('is counted once in a group, and only after a delay of a minute', async () => {
    const shop = await openShop()
    await shop.write({ key: 'late', group: 'ann' })
    shop.skip(MINUTE)
    await shop.write({ key: 'prompt', group: 'ann' })
    const from = iso(shop.clock.now() + 1000)
    shop.skip(5000)
    await shop.order(1)

    for (const flag of ['--scan', '--group ann'])
      expect((await shop.type(`${REPLAY} --from ${from} ${flag}`)).said).toContain('! Not included: 1 event ')
  })
})

describe.each(['search', 'replay --missing --handler shop/pay --scan'])('`%s`', (command) => {
  it('names a source or type that no row has, but does not blame it for a quiet hour', async () => {
    const shop = await openShop()
    await shop.order(1)
    shop.skip(DAY)

    expect((await shop.type(`${command} --source Shop`)).out).toContain('! Nothing matches --source Shop.')
    expect((await shop.type(`${command} --source shop --from 1h`)).said).not.toContain('Nothing matches')
    expect((await shop.type(`${command} --source a,b`)).said.match(/Nothing matches/g)).toHaveLength(1)

    const { code, out, err } = await shop.type(`${command} --source shop --type order.plcaed --json`)
    expect([code, err]).toEqual([EXIT.ok, '! Nothing matches --type order.plcaed. '])
    expect(out).not.toContain('unmatched')
  })

  it.each([
    ['is empty', (now: number) => `--from ${iso(now).slice(0, 10)} --to ${iso(now).slice(0, 10)}`],
    ['is in the future', (now: number) => `--from ${iso(now + DAY)}`],
  ])('says in one line that the period %s, and blames no name', async (text, period) => {
    const shop = await openShop()
    await shop.order(1)

    const { code, out } = await shop.type(`${command} --source shop --source other ${period(shop.clock.now())}`)
    expect(code).toBe(EXIT.ok)
    expect(out.match(/^!.*/gm)).toEqual([expect.stringMatching(`^! The period ${text}.*\\.$`)])
    expect(out).not.toMatch(/match/)
  })
})

it('`replay --group` does not blame the source alone if the group has no rows', async () => {
  const shop = await openShop()
  await shop.order(1)

  expect((await shop.type(`${REPLAY} --group Ann`)).out).toContain('! Nothing matches --source shop --group Ann.')
})

describe('`search` prints a group by sequence', () => {
  const event = (key: string) => ({ source: 'shop', type: 'order.placed', group: 'ann', key, data: {} })

  it('if one transaction has written its events', async () => {
    const shop = await openShop()
    const keys = ['placed', 'paid', 'packed', 'sent', 'delivered', 'returned'].map((step) => `step/${step}`)
    await shop.outboxAt(Date.now()).transact({ events: keys.map(event) })

    expect((await shop.type('search')).out.match(/step\/\w+/g)).toEqual(keys)
  })

  it('if the clocks of its producers differ, while other events and the JSON stay oldest first', async () => {
    const shop = await openShop()
    const noon = Math.floor(Date.now() / DAY) * DAY - 12 * HOUR
    for (const [n, ms] of [1000, 10, 1020, 30].entries())
      await shop.outboxAt(noon + ms).transact({ events: [event(`step/${n + 1}`)] })
    await shop.outboxAt(noon + 500).transact({ events: [{ ...event('step/x'), source: 'other' }] })

    const printed = async (line: string) => (await shop.type(line)).out.match(/(?<=step\/)\w/g)?.join('')
    expect(await printed('search')).toBe('12x34')
    expect(await printed('search --json')).toBe('24x13')
  })
})

describe('--missing', () => {
  it('warns of skipped follow-up events only if an event was finished before', async () => {
    const SKIPS = 'If that one had --with-events'
    const shop = await openShop()
    await shop.order(1)
    await shop.write({ key: 'lost' })
    await shop.relayPending()
    shop.queue.purge()
    expect((await shop.type(`${REPLAY} --missing --scan`)).said).not.toContain(SKIPS)

    shop.skip(2 * MINUTE)
    shop.errors.set('1', new Error('down'))
    await shop.type('replay shop 1 --handler shop/pay --with-events --yes')
    await shop.run()
    shop.queue.purge()

    for (const line of [`${REPLAY} --scan`, `${REPLAY} --yes`, 'replay shop 1 --handler shop/pay --yes']) {
      const { out, err } = await shop.type(`${line} --missing --json`)
      expect(err.split(SKIPS)).toHaveLength(2)
      expect(out).not.toContain('repeated')
    }
    expect((await shop.type(`${REPLAY} --missing --with-events --scan`)).said).not.toContain(SKIPS)
  })

  it('tells the CLI of an event before it sends it, so that a warning leaves time for Ctrl-C', async () => {
    const shop = await openShop()
    await shop.order(1)
    await shop.write({ key: 'lost' })
    await shop.relayPending()
    const stop = new AbortController()
    const observer = { onStart: async () => {}, onChosen: () => stop.abort(), onGaps: vi.fn() }

    const result = await observeReplay(shop.system, { ...OPTIONS, missing: true, signal: stop.signal }, observer)
    expect(result).toMatchObject({ replayed: 0, whole: false })
    expect(observer.onGaps).not.toHaveBeenCalled()
  })

  it('is estimated without an offer of --yes, which would warn only after it has sent the events', async () => {
    const shop = await openShop()
    await shop.order(1)

    expect((await shop.type(REPLAY)).out).toMatch(/Next, add:\n {2}--scan .*\n {2}--yes .*\n$/)
    expect((await shop.type(`${REPLAY} --missing`)).out).toMatch(/Next, add:\n {2}--scan .*\n$/)
  })

  it('is advised together with --with-discarded', async () => {
    const shop = await openShop()
    await shop.order(1)
    const id = await shop.write({ key: 'discarded' })
    await shop.type(`discard ${id} --unfinished --reason test --yes`)
    shop.errors.set('retrying', new Error('down'))
    await shop.write({ key: 'retrying' })
    await shop.run()

    for (const line of [`${REPLAY} --scan`, `replay ${id} --handler shop/pay`]) {
      expect((await shop.type(line)).said).toContain('replay with --with-discarded')
      expect((await shop.type(`${line} --missing`)).said).toContain('--with-discarded')
    }

    expect((await shop.type(`${REPLAY} --scan --with-discarded`)).said).toContain('use --missing')
    const named = 'replay shop retrying --handler shop/pay'
    expect((await shop.type(named)).said).toContain('After a purge, add --missing')
    expect((await shop.type(`${named} --with-discarded`)).said).toContain('After a purge, add --missing')
  })

  it('advises a replay by id for an event that `when` declined, which runs no other event', async () => {
    const shop = await openShop()
    const deploy = (skipped: string) =>
      shop.deploy({
        handlers: [
          on('order.placed', 'pay', ({ key = '' }) => void shop.runs.push(key), { when: ({ key }) => key !== skipped }),
        ],
      })
    deploy('2')
    await shop.order(4)
    deploy('')

    expect((await shop.type(`${REPLAY} --missing --scan`)).said).toMatch(
      /replay by id, without --missing\. That needs --force.*`declined`/,
    )
    const { events } = JSON.parse((await shop.type('search --json')).out)
    const declined = events.filter(({ handlers }: { handlers: { declined?: true }[] }) => handlers[0]?.declined)
    await shop.type(`replay ${declined.map(({ id }: { id: string }) => id).join(' ')} --handler shop/pay --yes`)
    await shop.run()
    expect(shop.runs).toEqual(['2'])
  })

  it('is advised only if it would send an event', async () => {
    // A held group would make the replay refuse.
    const shop = await openShop({ onDeadLetter: 'continue' })
    shop.errors.set('2', permanentError('refused'))
    await shop.order(2)
    for (const line of [REPLAY, `${REPLAY} --scan`]) expect((await shop.type(line)).said).not.toContain('--missing')

    await shop.write({ key: 'lost' })
    await shop.relayPending()
    for (const flag of ['--scan', '--yes'])
      expect((await shop.type(`${REPLAY} ${flag}`)).said).toContain('use --missing')
  })
})
