import { describe, expect, it } from 'vitest'
import { on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { discard, listDeadLetters, pause, redrive, resume, showEvent } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, precededBy, readsIndex, refused } from '../../support/faults/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'

const ALL = { by: 'ann', select: { all: true } } as const
const event = (key: string) => ({ key, data: key })
const inGroup = (count: number) => Array.from({ length: count }, (_, n) => ({ group: 'g', data: `g${n + 1}` }))
const ledgerRequests = ({ wire }: WiredWorkers) => wire.requests.filter(asks('', 'shop/h')).length

describe("a worker that is busy with one group's backlog", () => {
  it.each([
    ['after 25 events', 0, 25],
    ['after one second', 300, 4],
  ])('switches to an unrelated event %s', async (_, ms, share) => {
    const kit = openWiredWorkers()
    await kit.write(...inGroup(40))
    const handler = kit.handler('h', async ({ data }) => {
      if (data === 'g1') await kit.write(event('other'))
      // The worker finds the other event while the first one runs.
      await kit.clock.sleep(data === 'g1' ? 300 : ms)
    })
    const worker = kit.start([handler], { concurrency: 1 })
    await kit.drain()
    await worker.stop()
    expect(kit.runs.indexOf('h other')).toBe(share)
    expect(kit.runs.filter((run) => run !== 'h other')).toEqual(inGroup(40).map(({ data }) => `h ${data}`))
  })
})

describe('despite GSI lag, a worker keeps redriven events in order', () => {
  it.each([
    ['if one command redrives them across gaps of one handled event', 1, true],
    ['if one command redrives them across gaps of eight handled events', 8, true],
    ['if separate commands redrive them across gaps of eight handled events', 8, false],
  ])('%s', async (_, between, isOneCommand) => {
    const kit = openWiredWorkers()
    const all = inGroup(2 * between + 3)
    const bad = [0, between + 1, 2 * between + 2].map((n) => all[n]?.data)
    const { events } = await kit.write(...all)
    const handler = kit.handler(
      'h',
      ({ data }, { redriven }) => {
        if (!redriven && bad.includes(String(data))) throw permanentError('no')
      },
      { onDeadLetter: 'continue' },
    )
    const first = kit.start([handler])
    await kit.drain()
    await first.stop()
    for (const select of isOneCommand ? [ALL.select] : events.map(({ id = '' }) => ({ ids: [id] }))) {
      await redrive(kit.system, { ...ALL, select, outOfOrder: true })
      await kit.clock.advance(1)
    }
    const last = kit.row(bad[2] ?? '')?.['sk']?.S
    kit.wire.always(readsIndex, async (send) => {
      const page = (await send()) as { Items: { sk: { S: string } }[] }
      return { ...page, Items: page.Items.filter(({ sk }) => sk.S === last) }
    })
    kit.runs.length = 0
    const second = kit.start([handler])
    await kit.drain(MINUTE)
    await second.stop()
    expect(kit.runs).toEqual(bad.map((name) => `h ${name}`))
  })
})

describe('an event that was running when its worker crashed', () => {
  async function withSuspect() {
    const kit = openWiredWorkers()
    await kit.write(event('suspect'))
    const first = kit.start([kit.handler('h', () => new Promise(() => {}))], { leaseSeconds: 5 })
    await kit.until(() => kit.runs.length === 1)
    first.kill()
    await kit.write(event('before'))
    const story: string[] = []
    const handler = kit.handler('h', async ({ data }) => {
      story.push(`+${data}`)
      await kit.clock.sleep(20_000)
      story.push(`-${data}`)
    })
    const worker = kit.start([handler])
    await kit.pass(15_000)
    await kit.write(event('after'))
    return { kit, worker, story }
  }

  it('is retried alone, with no other event running', async () => {
    const { kit, worker, story } = await withSuspect()
    await kit.drain()
    await worker.stop()
    expect(story).toEqual(['+before', '-before', '+suspect', '-suspect', '+after', '-after'])
  })

  it('is not retried by a worker that is shutting down', async () => {
    const { kit, worker, story } = await withSuspect()
    await kit.pass(4900)
    await worker.stop()
    expect(story).toEqual(['+before', '-before'])
    expect(kit.waiting()).toEqual(2)
  })
})

describe('a worker', () => {
  const waiting = async (kit: WiredWorkers, seconds: number) => {
    await kit.write(event('a'))
    return kit.start([kit.handler('h', () => kit.runs.length > 1 || Promise.reject(retryLater({ seconds })))])
  }

  it('makes only one ledger request every five minutes during a retryLater() delay', async () => {
    const kit = openWiredWorkers()
    const worker = await waiting(kit, 900)
    await kit.pass(1000)
    const before = ledgerRequests(kit)
    await kit.pass(14 * MINUTE)
    expect(kit.runs.length).toEqual(1)
    expect(ledgerRequests(kit) - before).toEqual(2)
    await kit.drain(2 * MINUTE)
    await worker.stop()
  })

  it('respects the retryLater() delay even if saving it to the outbox row fails', async () => {
    const kit = openWiredWorkers()
    kit.wire.always(asks('UpdateItem', 'K#shop/a'), refused())
    const worker = await waiting(kit, 60)
    await kit.pass(MINUTE)
    expect(kit.runs).toHaveLength(1)
    expect(ledgerRequests(kit)).toBeLessThan(25)
    await kit.drain(20_000)
    await worker.stop()
  })

  it('retries an event after the shortest backoff among its failed handlers', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const failing = (name: string, firstSeconds: number) =>
      kit.handler(name, () => Promise.reject(new Error('no')), { backoff: { firstSeconds } })
    const worker = kit.start([failing('late', 200), failing('soon', 10)])
    await kit.pass(20_000)
    await worker.stop()
    expect(kit.runs).toEqual(['late a', 'soon a', 'soon a'])
  })

  it('polls the ledger less and less often while an event waits for a paused handler', async () => {
    const kit = openWiredWorkers()
    await pause(kit.system, { by: 'ann', name: 'shop/h' })
    await kit.write(event('a'))
    const worker = kit.start([kit.handler('h')])
    await kit.pass(10 * MINUTE)
    await worker.stop()
    expect(ledgerRequests(kit)).toBeLessThan(30)
  })

  it("holds back a group's later events until a paused handler is resumed", async () => {
    const kit = openWiredWorkers()
    await pause(kit.system, { by: 'ann', name: 'shop/h' })
    await kit.write(...inGroup(2))
    const worker = kit.start([kit.handler('h'), kit.handler('free')])
    await kit.pass(MINUTE)
    expect(kit.runs).toEqual(['free g1'])
    await resume(kit.system, { name: 'shop/h' })
    await kit.drain(6 * MINUTE)
    await worker.stop()
    expect(kit.runs).toEqual(['free g1', 'h g1', 'h g2', 'free g2'])
  })
})

describe('a worker that polls the outbox table', () => {
  it('ignores events that are meant for the relay, or belong to another source or Region', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('own'), { ...event('foreign'), source: 'crm' }, event('far'), event('relay'))
    kit.rows.put({ ...kit.row('far'), region: { S: 'eu-west-1' } })
    kit.rows.put({ ...kit.row('relay'), shard: { S: 'p#00' } })
    const here = kit.start([kit.handler('here')])
    await kit.pass(10_000)
    await here.stop()
    const there = kit.start([kit.handler('there')], { region: 'eu-west-1' })
    await kit.pass(10_000)
    await there.stop()
    expect(kit.runs).toEqual(['here own', 'there far'])
  })

  it('sets a 21-day TTL on the outbox rows of events that it has handled or ignored', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'), { ...event('b'), type: 'order.seen' })
    const worker = kit.start([kit.handler('h')], { ignore: ['order.seen'] })
    await kit.drain(1000)
    await worker.stop()
    const events = kit.rows.items().filter(({ id }) => id !== undefined)
    const days = events.map(({ expires }) => Math.round((Number(expires?.N) - kit.clock.now() / 1000) / 86_400))
    expect(days).toEqual([21, 21])
  })

  it('does not try to claim an event that it is already handling', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const worker = kit.start([kit.handler('h', () => kit.clock.sleep(30_000))])
    await kit.until(() => kit.runs.length === 1)
    const before = ledgerRequests(kit)
    await kit.pass(20_000)
    expect(ledgerRequests(kit)).toBe(before)
    await worker.stop()
  })

  it('waits for a slow write to the outbox table before stopping', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    kit.wire.once(
      asks('BatchExecuteStatement', 'K#shop/a'),
      precededBy(() => kit.clock.sleep(1000)),
    )
    const worker = kit.start([kit.handler('h', () => kit.clock.sleep(1000))])
    await kit.until(() => kit.runs.length === 1)
    await worker.stop()
    expect(kit.waiting()).toBe(0)
  })

  it('dead-letters an unparsable event without blocking its group', async () => {
    const kit = openWiredWorkers()
    await kit.write(...inGroup(2))
    kit.rows.put({ ...kit.row('g1'), body: { S: 'not an event: "g1"' } })
    const worker = kit.start([kit.handler('h')])
    await kit.drain(MINUTE)
    await worker.stop()
    expect(kit.isDead('g1')).toEqual(true)
    expect(kit.runs).toEqual(['h g2'])
  })

  it.each([
    ["does not log a handler's error message by default", false],
    ["logs a handler's error message if `logErrorMessages` is set", true],
  ])('%s', async (_, logErrorMessages) => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const handler = kit.handler('h', () => Promise.reject(permanentError('secret')))
    const worker = kit.start([handler], logErrorMessages ? { logErrorMessages } : {})
    await kit.drain()
    await worker.stop()
    expect(JSON.stringify(kit.logs).includes('secret')).toBe(logErrorMessages)
  })

  it('rejects ctx.commit from a handler whose lease has expired', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    const Item = { pk: { S: 'late' }, sk: { S: '-' } }
    const late = kit.handler(
      'h',
      (_, ctx) => kit.clock.sleep(8000).then(() => ctx.commit([{ Put: { TableName: 'outbox', Item } }])),
      { maxAttempts: 1 },
    )
    const worker = kit.start([late], { leaseSeconds: 5 })
    await kit.pass(20_000)
    await worker.stop()
    expect(kit.isDead('a')).toEqual(true)
    expect(kit.rows.get('late', '-')).toEqual(undefined)
  })
})

describe("a worker's dead letter", () => {
  const doomed = (kit: WiredWorkers) => kit.handler('doomed', () => Promise.reject(permanentError('no')))
  const runAll = async (kit: WiredWorkers, ...handlers: Parameters<WiredWorkers['start']>[0]) => {
    const worker = kit.start(handlers)
    await kit.drain()
    await worker.stop()
  }

  it('is redriven only to failed handlers and newly added handlers', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    await runAll(kit, kit.handler('good'), doomed(kit))
    for (const _ of [1, 2]) {
      await redrive(kit.system, { ...ALL, outOfOrder: true })
      await runAll(kit, kit.handler('good'), doomed(kit), kit.handler('new'))
    }
    expect(kit.runs).toEqual(['good a', 'doomed a', 'doomed a', 'new a', 'doomed a'])
    expect(kit.isDead('a')).toEqual(true)
  })

  it('is not redriven to successful handlers, even if an older release wrote it', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    await runAll(kit, kit.handler('good'), doomed(kit))
    const { accepted: _, ...row } = kit.row('a') ?? {}
    kit.rows.put(row)
    await redrive(kit.system, { ...ALL, outOfOrder: true })
    await runAll(kit, kit.handler('good'), kit.handler('doomed'))
    expect(kit.runs).toEqual(['good a', 'doomed a', 'doomed a'])
  })

  it('shows as done once a redrive reaches the handler that was missing', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    await kit.clock.advance(11 * MINUTE)
    await runAll(
      kit,
      on('other', 'h', () => {}),
    )
    await redrive(kit.system, { ...ALL, outOfOrder: true })
    await runAll(kit, kit.handler('h'))
    const { handlers = [] } = (await showEvent(kit.system, { source: 'shop', key: 'a' })) ?? {}
    expect(handlers.map(({ status }) => status)).toEqual(['done', 'done'])
  })

  it('is marked as discarded only for the handlers that failed', async () => {
    const kit = openWiredWorkers()
    await kit.write(event('a'))
    await runAll(kit, doomed(kit), kit.handler('good'))
    await discard(kit.system, { ...ALL, reason: 'a test' })
    const { handlers = [] } = (await showEvent(kit.system, { source: 'shop', key: 'a' })) ?? {}
    expect(handlers.map(({ closed }) => closed)).toEqual(['discarded', undefined])
    expect((await listDeadLetters(kit.system)).items).toEqual([])
  })
})
