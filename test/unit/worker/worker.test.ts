import { SQSClient } from '@aws-sdk/client-sqs'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import type { Event } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { redrive } from '../../../src/ops/dead-letters/redrive.ts'
import { rowKey, WORKERS_PK, workerShard } from '../../../src/table/row.ts'
import { runWorker } from '../../../src/worker/worker.ts'
import { proves } from '../../support/project/cases.ts'
import { withoutManifests } from '../../support/services/ledger-rows.ts'
import { LEASE_MS, openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'

const inGroup = (group: string, count: number) =>
  Array.from({ length: count }, (_, n) => ({ group, sequence: n + 1, data: `${group} ${n + 1}` }))
const nameOf = ({ data }: Event) => String(data)
const row = ({ rows }: WiredWorkers, data: string) => rows.items().find(({ body }) => body?.S?.includes(`"${data}"`))
const isRelayed = (kit: WiredWorkers, data: string) => row(kit, data)?.shard === undefined
const isDead = (kit: WiredWorkers, data: string) => row(kit, data)?.shard?.S?.startsWith('d#') === true
const waiting = ({ rows }: WiredWorkers) => rows.items().filter(({ shard }) => shard !== undefined).length
const redriveRow = ({ shared: { client: dynamo, tableName: outboxTable, clock } }: WiredWorkers, id = '') =>
  redrive(
    { dynamo, sqs: new SQSClient(), outboxTable, consumers: [], clock },
    { select: { ids: [id] }, by: 'me', outOfOrder: true },
  )

describe('a worker that polls the outbox table', () => {
  it('handles groups concurrently, keeping the order within each group', async () => {
    const kit = openWiredWorkers()
    for (const group of ['a', 'b', 'c']) await kit.write(...inGroup(group, 4))
    await kit.write(...Array.from({ length: 8 }, (_, n) => ({ key: `k${n}`, data: `k${n}` })))
    const handled: string[] = []
    let most = 0
    let now = 0
    const note = on('order.placed', 'note', async (event) => {
      most = Math.max(most, ++now)
      await kit.clock.sleep(20)
      handled.push(nameOf(event))
      now--
    })
    const worker = kit.start([note], { concurrency: 4 })
    await kit.until(() => waiting(kit) === 0)
    await worker.stop()
    expect(most).toBe(4)
    expect(handled).toHaveLength(20)
    for (const group of ['a', 'b', 'c'])
      expect(handled.filter((name) => name.startsWith(`${group} `))).toEqual([1, 2, 3, 4].map((n) => `${group} ${n}`))
    expect(kit.counts.get('handled')).toBe(20)
  })

  it('uses inherited options, such as the method `around` of a class', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k', data: 'k' })
    const stop = new AbortController()
    const around = vi.fn()
    const handlers = [on('order.placed', 'note', () => {})]
    const own = { ...kit.shared, name: 'shop', handlers, signal: stop.signal }
    const ended = runWorker(Object.assign(Object.create({ around }), own))
    await kit.until(() => around.mock.calls.length > 0 || waiting(kit) === 0)
    stop.abort()
    await kit.answered(ended)
    expect(around).toHaveBeenCalledOnce()
  })

  it('uses the table in LEDGER_TABLE if no ledger is passed', async () => {
    const kit = openWiredWorkers()
    vi.stubEnv('LEDGER_TABLE', kit.ledger.tableName)
    onTestFinished(() => void vi.unstubAllEnvs())
    await kit.write({ key: 'k', data: 'k' })
    const worker = kit.start([on('order.placed', 'note', () => {})], { ledger: undefined } as object)
    await kit.until(() => isRelayed(kit, 'k'), 60_000)
    await worker.stop()
    expect(withoutManifests(kit.entries.items())).toHaveLength(1)
  })

  it('retries a failed handler with backoff, while later events of the group wait', async () => {
    const kit = openWiredWorkers()
    await kit.write(...inGroup('g', 2))
    const began = kit.clock.now()
    const tries: [string, number, number][] = []
    const flaky = on('order.placed', 'flaky', (event, { attempt }) => {
      tries.push([nameOf(event), attempt, Math.round((kit.clock.now() - began) / 1000)])
      if (nameOf(event) === 'g 1' && attempt < 3) throw new Error('not yet')
    })
    const worker = kit.start([flaky])
    await kit.until(() => isRelayed(kit, 'g 2'))
    await worker.stop()
    expect(tries.map(([name, attempt]) => [name, attempt])).toEqual([
      ['g 1', 1],
      ['g 1', 2],
      ['g 1', 3],
      ['g 2', 1],
    ])
    expect(tries[1]?.[2]).toBeGreaterThanOrEqual(5)
    expect(tries[2]?.[2]).toBeGreaterThanOrEqual(15)
    expect(tries[2]?.[2]).toBeLessThan(30)
  })

  it('ignores leases and retry times written by a worker whose clock is 3 hours ahead', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' }, { key: 'b', data: 'b' })
    const clock = { ...kit.clock, now: () => kit.clock.now() + 3 * 3_600_000 }
    const { client } = kit.shared
    const ledger = createLedger({ client, tableName: kit.ledger.tableName, clock })
    let failures = 0
    // Event `a` hangs, so the worker still holds its lease when it is killed. Event `b` keeps failing.
    const wrong = on('order.placed', 'h', (event) =>
      nameOf(event) === 'a' ? new Promise(() => {}) : Promise.reject(new Error(`${++failures}`)),
    )
    const first = kit.start([wrong], { clock, ledger, concurrency: 2 })
    await kit.until(() => failures === 4)
    first.kill()
    const right = kit.start([on('order.placed', 'h', () => {})])
    await kit.until(() => waiting(kit) === 0, 5 * 60_000)
    await right.stop()
  })

  it(
    'dead-letters an event only for the handler that threw a permanent error',
    proves('permanent-error', 'two-handlers-one-fails', 'dead-while-other-retries'),
    async () => {
      const kit = openWiredWorkers()
      const { events } = await kit.write(...inGroup('g', 2))
      const ran: string[] = []
      let fixed = false
      const doomed = on('order.placed', 'doomed', (event, { redriven }) => {
        ran.push(`doomed ${nameOf(event)} ${redriven}`)
        if (nameOf(event) === 'g 1' && !fixed) throw permanentError('no such customer')
      })
      const flaky = on('order.placed', 'flaky', (event, { attempt }) => {
        ran.push(`flaky ${nameOf(event)}`)
        if (nameOf(event) === 'g 1' && attempt < 2) throw new Error('not yet')
      })
      const worker = kit.start([doomed, flaky])
      await kit.until(() => kit.isDead('g 1'))
      const firstRun = ['doomed g 1 false', 'flaky g 1', 'flaky g 1']
      expect(ran).toEqual(firstRun)
      expect(row(kit, 'g 1')?.failure?.S).toBe('shop/doomed: no such customer')
      expect(kit.counts.get('deadLettered')).toBe(1)
      fixed = true
      expect(await redriveRow(kit, events[0]?.id)).toMatchObject({ done: 1 })
      await kit.until(() => isRelayed(kit, 'g 2'))
      await worker.stop()
      expect(ran.slice(firstRun.length)).toEqual(['doomed g 1 true', 'doomed g 2 false', 'flaky g 2'])
    },
  )

  it("retries a crashed worker's events one at a time", proves('crashing-neighbor'), async () => {
    const kit = openWiredWorkers()
    await kit.write(...['a', 'b', 'c'].map((key) => ({ key, data: key })))
    const attempts: number[] = []
    let beside = 0
    let most = 0
    // Simulate a crashed process: its handlers never return, so it stores no results.
    const gone = new Set<string>()
    const first = kit.start([on('order.placed', 'h', (event) => new Promise(() => gone.add(nameOf(event))))])
    await kit.until(() => gone.size === 3)
    first.kill()
    const handle = async (_: unknown, { attempt }: HandlerContext) => {
      most = Math.max(most, ++beside)
      await kit.clock.sleep(100)
      attempts.push(attempt)
      beside--
    }
    const second = kit.start([on('order.placed', 'h', handle)])
    await kit.until(() => waiting(kit) === 0, 2 * LEASE_MS)
    await second.stop()
    expect(attempts).toEqual([1, 1, 1])
    expect(most).toBe(1)
  })

  it('dead-letters an event whose last attempt crashed the process', proves('worker-last-attempt'), async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    let runs = 0
    const deadly = on('order.placed', 'h', () => new Promise(() => runs++), { maxAttempts: 1 })
    // The first crash counts no attempt, because a concurrent handler could have caused it. The second happens in
    // isolation, so it counts.
    for (const count of [1, 2]) {
      const worker = kit.start([deadly])
      await kit.until(() => runs === count, 3 * LEASE_MS)
      worker.kill()
    }
    const third = kit.start([deadly])
    await kit.until(() => isDead(kit, 'a'), 3 * LEASE_MS)
    await third.stop()
    expect(runs).toBe(2)
    expect(row(kit, 'a')?.failure?.S).toBe('shop/h: the process ended while only this handler was running')
  })

  it('leaves events untouched while the ledger is unavailable', proves('ledger-unreachable'), async () => {
    const kit = openWiredWorkers()
    await kit.write(...Array.from({ length: 50 }, (_, n) => ({ key: `k${n}`, data: `k${n}` })))
    const eventRows = () => JSON.stringify(kit.rows.items().filter(({ pk }) => pk?.S !== WORKERS_PK))
    const before = eventRows()
    const attempts: number[] = []
    let down = true
    const ledger: WiredWorkers['ledger'] = {
      ...kit.ledger,
      look: async (requests) => (down ? { status: 'unavailable', reason: 'Timeout' } : kit.ledger.look(requests)),
    }
    const worker = kit.start([on('order.placed', 'h', (_, { attempt }) => void attempts.push(attempt))], { ledger })
    const end = kit.clock.now() + 60_000
    await kit.until(() => kit.clock.now() >= end)
    expect(attempts).toEqual([])
    expect(eventRows()).toBe(before)
    down = false
    await kit.until(() => waiting(kit) === 0)
    await worker.stop()
    expect(attempts).toEqual(Array(50).fill(1))
  })

  it('does not rerun a handler that the ledger records as finished', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    let handled = 0
    const worker = kit.start([on('order.placed', 'h', () => void handled++)])
    await kit.until(() => isRelayed(kit, 'a'))
    // Make the row pending again, as if the process had crashed before marking it as relayed.
    const { expires: _, ...rest } = row(kit, 'a') ?? {}
    kit.rows.put({ ...rest, shard: { S: 'w#shop#0' } })
    await kit.until(() => isRelayed(kit, 'a'))
    await worker.stop()
    expect(handled).toBe(1)
  })

  it('handles other groups even if one blocked group fills a whole GSI page', async () => {
    const kit = openWiredWorkers()
    const shardOf = (group: string) => workerShard(rowKey({ source: 'shop', group, sequence: 1 }))
    const other = Array.from({ length: 100 }, (_, n) => `other${n}`).find((name) => shardOf(name) === shardOf('long'))
    for (let first = 1; first <= 520; first += 20) await kit.write(...inGroup('long', 519).slice(first - 1, first + 19))
    await kit.clock.advance(1)
    await kit.write({ group: other, data: 'other' })
    const handle = on('order.placed', 'handle', (event) => {
      if (event.group === 'long') throw new Error('not yet')
    })
    const worker = kit.start([handle])
    await kit.until(() => isRelayed(kit, 'other'), 60_000)
    await worker.stop()
    expect(row(kit, 'long 1')?.shard).toEqual({ S: shardOf('long') })
  })

  it('backs off its polling while no events are due', async () => {
    const kit = openWiredWorkers()
    let looks = 0
    const send: typeof kit.shared.client.send = (...given: readonly never[]) => {
      looks += 1
      return Reflect.apply(kit.shared.client.send, kit.shared.client, given)
    }
    const client = { ...kit.shared.client, send } as typeof kit.shared.client
    const worker = kit.start([on('t', 'h', () => {})], { idleSeconds: 2, client })
    const end = kit.clock.now() + 20_000
    await kit.until(() => kit.clock.now() >= end)
    await worker.stop()
    expect(looks / 8).toBeGreaterThan(10)
    expect(looks / 8).toBeLessThan(25)
    expect(kit.clock.sleepers()).toBe(0)
  })

  it('finishes running handlers on shutdown, without starting new events', async () => {
    const kit = openWiredWorkers()
    await kit.write(...inGroup('g', 2))
    const open = Promise.withResolvers<void>()
    let began = 0
    const worker = kit.start([
      on('order.placed', 'h', () => {
        began++
        return open.promise
      }),
    ])
    await kit.until(() => began === 1)
    let ended = false
    void worker.ended.then(() => (ended = true))
    const stopping = worker.stop()
    await kit.clock.advance(5000)
    expect(ended).toBe(false)
    open.resolve()
    await stopping
    expect(began).toEqual(1)
    expect(isRelayed(kit, 'g 1')).toEqual(true)
    expect(isRelayed(kit, 'g 2')).toEqual(false)
  })

  it("aborts a slow handler's ctx.signal before the lease expires", proves('signal-ignored'), async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    const stuck = Promise.withResolvers<void>()
    const begun: number[] = []
    let told: number | undefined
    const handler = on('order.placed', 'h', async (_, { signal }) => {
      begun.push(kit.clock.now())
      if (begun.length > 1) return
      signal.addEventListener('abort', () => (told = kit.clock.now()))
      await stuck.promise
    })
    const first = kit.start([handler])
    await kit.until(() => told !== undefined, LEASE_MS)
    const second = kit.start([handler])
    await kit.until(() => isRelayed(kit, 'a'), 2 * LEASE_MS)
    expect((begun[1] ?? 0) - (told ?? 0)).toBeGreaterThanOrEqual(2000)
    const done = JSON.stringify(kit.entries.items())
    stuck.resolve()
    await Promise.all([first.stop(), second.stop()])
    expect(JSON.stringify(kit.entries.items())).toBe(done)
    expect(kit.counts.get('handled')).toBe(1)
  })

  it('runs no handler for an event that `forget` erased, or for an unknown event type', async () => {
    const kit = openWiredWorkers()
    await kit.write(...inGroup('g', 2), { key: 'odd', type: 'unknown', data: 'odd' })
    const first = row(kit, 'g 1')
    const { body: _, ...rest } = first ?? {}
    kit.rows.put({ ...rest, forgotten: { N: '1' } })
    const handled: string[] = []
    const worker = kit.start([on('order.placed', 'h', (event) => void handled.push(nameOf(event)))])
    await kit.until(() => isRelayed(kit, 'g 2') && isDead(kit, 'odd'))
    await worker.stop()
    expect(handled).toEqual(['g 2'])
    expect(waiting(kit)).toBe(1)
  })

  it('records a failed attempt for a handler that never returns', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const error = vi.fn()
    const hang = vi.fn(() => new Promise(() => {}))
    const worker = kit.start([on('order.placed', 'h', hang)], {
      logger: { ...kit.shared.logger, error },
      leaseSeconds: 5,
    })
    await kit.until(() => hang.mock.calls.length === 1)
    await worker.stop()
    expect(error).toHaveBeenCalledWith(
      expect.stringContaining('not ended after 5 s'),
      expect.objectContaining({ handler: 'shop/h' }),
    )
    expect(withoutManifests(kit.entries.items())).toMatchObject([{ status: { S: 'failed' }, attempts: { N: '1' } }])
  })

  it.each(['look', 'claim'] as const)('recovers if a call to ledger.%s hangs', async (call) => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k' })
    const once = vi.fn(kit.ledger[call]).mockReturnValueOnce(new Promise<never>(() => {}))
    const worker = kit.start([on('order.placed', 'h', () => {})], {
      ledger: { ...kit.ledger, [call]: once },
      leaseSeconds: 5,
    })
    await kit.until(() => waiting(kit) === 0, 60_000)
    await worker.stop()
    expect(kit.counts.get('ledgerUnavailable')).toBe(1)
  })

  it('starts a fresh lease for each handler of an event', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k', data: 'k' })
    const runs: string[] = []
    const slow = (name: string) =>
      on('order.placed', name, async () => {
        runs.push(name)
        await kit.clock.sleep((LEASE_MS * 2) / 3)
      })
    const one = kit.start([slow('first'), slow('second')])
    await kit.until(() => runs.length === 2)
    const other = kit.start([slow('first'), slow('second')])
    await kit.until(() => waiting(kit) === 0)
    await Promise.all([one.stop(), other.stop()])
    expect(runs).toEqual(['first', 'second'])
  })

  it('leaves an event of an unknown type pending for a newly deployed worker to handle', async () => {
    const kit = openWiredWorkers()
    await kit.write({ group: 'g', type: 'order.paid', data: 'paid' }, { group: 'g', data: 'placed' })
    const handled: string[] = []
    const handle = (event: Event) => void handled.push(nameOf(event))
    const old = kit.start([on('order.placed', 'h', handle)])
    const later = kit.clock.now() + 60_000
    await kit.until(() => kit.clock.now() >= later)
    const next = kit.start([on('order.placed', 'h', handle), on('order.paid', 'h', handle)])
    await kit.until(() => waiting(kit) === 0)
    await Promise.all([old.stop(), next.stop()])
    expect(handled).toEqual(['paid', 'placed'])
  })

  it.each<[string, object, string]>([
    [
      'an unknown option',
      { workers: 1 },
      'runWorker: "workers" is not an option; allowed are client, documentClient, tableName, source,',
    ],
    ['a `name` that contains a slash', { name: 'a/b' }, 'name must be 1–64'],
    ['an `ignore` option that is not an array', { ignore: 't' }, 'ignore must be an array of types.'],
    ['a definition in `ignore`', { ignore: [{ type: 't' }] }, 'For a definition, pass its type'],
    ['a `client` that is not a DynamoDB client', { client: {} }, 'client must be a client of DynamoDB'],
    ['a `source` with non-ASCII characters', { source: 'größe' }, 'source'],
    ['a `concurrency` above 100', { concurrency: 101 }, 'concurrency must be a whole number of events from 1 to 100.'],
    [
      'an `idleSeconds` above one hour',
      { idleSeconds: 3601 },
      'idleSeconds must be a whole number of seconds from 1 to 3600.',
    ],
    ['a `leaseSeconds` of 0', { leaseSeconds: 0 }, 'leaseSeconds'],
  ])('rejects %s', async (_, options, message) => {
    await expect(openWiredWorkers().start([on('t', 'h', () => {})], options).ended).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: expect.stringContaining(message),
    })
  })
})
