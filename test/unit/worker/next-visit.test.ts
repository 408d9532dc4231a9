import { describe, expect, it } from 'vitest'
import { permanentError, processOnce, retryLater } from '../../../src/consumer/index.ts'
import { redrive } from '../../../src/ops/index.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { asks, readsIndex, refused } from '../../support/faults/wire.ts'
import { openWiredWorkers, type WiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const LEASE = { leaseSeconds: 900 }
const inGroup = (data: string) => ({ group: 'g', data })
const readsGroup = asks('Query', 'G#shop/g"', 'BETWEEN')
const count = ({ wire }: WiredWorkers, match: typeof readsIndex): number => wire.requests.filter(match).length
const claimerOf = (kit: WiredWorkers, handler: string, more = {}) =>
  createClaimer({ ...kit.besideWorker(), consumer: 'shop', handler, ...more })

describe('a worker', () => {
  it("returns soon if another's claim of one handler ends while it runs the next", async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    const [claimed] = await claimerOf(kit, 'first', LEASE).claim()
    const worker = kit.start([kit.handler('first'), kit.handler('second', () => kit.clock.sleep(3000))], LEASE)
    await kit.pass(1000)
    await claimed?.release()
    await kit.drain(15_000)
    await worker.stop()
    expect(kit.runs).toEqual(['second a', 'first a'])
  })

  it('backs off from an event that it cannot claim', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    const end = kit.wire.always(asks('BatchExecuteStatement', 'shop/h'), refused('AccessDeniedException'))
    const worker = kit.start([kit.handler('h')])
    await kit.pass(MINUTE)
    const before = count(kit, asks('BatchGetItem', 'K#shop/a'))
    await kit.pass(MINUTE)
    expect(count(kit, asks('BatchGetItem', 'K#shop/a')) - before).toBeLessThanOrEqual(2)
    end()
    await kit.drain(MINUTE)
    await worker.stop()
  })

  it('backs off from an event that it cannot postpone', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    kit.wire.always(asks('UpdateItem', 'K#shop/a'), refused('AccessDeniedException'))
    const worker = kit.start([kit.handler('h', () => Promise.reject(retryLater({ seconds: 3600 })))])
    await kit.pass(2 * MINUTE)
    const before = count(kit, asks('UpdateItem', 'K#shop/a'))
    await kit.pass(MINUTE)
    await worker.stop()
    expect(count(kit, asks('UpdateItem', 'K#shop/a')) - before).toBeOneOf([1, 2])
  })

  it('writes even a short backoff, so that the retry is on time if it is killed', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a', data: 'a' })
    const handler = kit.handler('h', async (_, { attempt }) => {
      await kit.clock.sleep(1000)
      if (attempt === 1) throw new Error('no')
    })
    const owner = kit.start([handler], LEASE)
    await kit.until(() => kit.runs.length === 1)
    const other = kit.start([handler], LEASE)
    await kit.pass(2000)
    owner.kill()
    await kit.drain(15_000)
    await other.stop()
    expect(kit.runs).toEqual(['h a', 'h a'])
  })

  it("postpones a group only once during another's lease", async () => {
    const kit = openWiredWorkers()
    await kit.write(inGroup('a'), inGroup('b'))
    await claimerOf(kit, 'h').claim()
    const worker = kit.start([kit.handler('h')])
    await kit.pass(50_000)
    await worker.stop()
    expect(count(kit, readsGroup)).toBeGreaterThan(5)
    expect(count(kit, asks('UpdateItem', 'G#shop/g'))).toBe(1)
  })

  it('does not search for the start of a long group after its first read has failed', async () => {
    const kit = openWiredWorkers()
    for (const _ of upTo(12)) await kit.write(...upTo(50).map((n) => inGroup(`e${n}`)))
    kit.wire.once(readsGroup, refused())
    const worker = kit.start([kit.handler('h', () => kit.clock.sleep(1000))])
    await kit.until(() => kit.runs.length === 1, 1000)
    expect(count(kit, readsGroup)).toBe(2)
    await worker.stop()
  })

  it('polls less often while new work only stalls, and at once when that work can be finished', async () => {
    const kit = openWiredWorkers()
    for (const _ of upTo(12)) await kit.write(...upTo(50).map(() => ({})))
    const end = kit.wire.always(asks('BatchGetItem', 'K#shop/'), refused())
    const worker = kit.start([kit.handler('h')])
    await kit.pass(100)
    expect(count(kit, readsIndex)).toBeLessThanOrEqual(2 * 8)
    await kit.pass(30_000)
    end()
    await kit.until(() => kit.runs.length > 0, 6000)
    await kit.pass(4000)
    expect(kit.runs.length).toBeGreaterThan(300)
    await worker.stop()
  })

  it.each([
    ['postpones a new event instead of sleeping for its rate limit if other work waits', 1, true],
    ['sleeps for a near turn if it has free slots', 10, false],
  ])('%s', async (_, concurrency, postpones) => {
    const kit = openWiredWorkers()
    await kit.write(...upTo(3).map((data) => ({ data })))
    const worker = kit.start([kit.handler('h', () => {}, { rateLimit: { runs: 3, perSeconds: 1 } })], { concurrency })
    await kit.drain(5000)
    await worker.stop()
    expect(kit.counts.has('deferred')).toBe(postpones)
  })

  it("does not stop its other work for a crashed event while the handler's pauses cannot be read", async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'crashed', data: 'crashed' })
    await claimerOf(kit, 'h', { leaseSeconds: 5 }).claim()
    await kit.pass(6000)
    kit.wire.always(asks('BatchGetItem', '"pause"'), refused())
    const worker = kit.start([kit.handler('h')])
    await kit.pass(20_000)
    await worker.stop()
    // A worker reserves the row before it stops.
    expect(count(kit, asks('UpdateItem', 'K#shop/crashed'))).toBe(0)
  })
})

describe('a group whose first row waits for an hour', () => {
  async function openWaiting() {
    const kit = openWiredWorkers()
    await kit.write(inGroup('dead'), inGroup('waits'), inGroup('later'))
    const state = { isFixed: false }
    const handler = kit.handler(
      'h',
      ({ data }) => {
        if (!state.isFixed) throw data === 'dead' ? permanentError('no') : retryLater({ seconds: 3600 })
      },
      { onDeadLetter: 'continue' },
    )
    const worker = kit.start([handler])
    await kit.pass(10_000)
    state.isFixed = true
    return { kit, worker }
  }

  it('is read once in five minutes, and continues on time', async () => {
    const { kit, worker } = await openWaiting()
    const before = count(kit, readsGroup)
    await kit.pass(9 * MINUTE)
    expect(count(kit, readsGroup) - before).toBeLessThanOrEqual(2)
    await kit.drain(53 * MINUTE)
    await worker.stop()
    expect(kit.runs).toEqual(['h dead', 'h waits', 'h waits', 'h later'])
  })

  it('costs a new claimer only one poll', async () => {
    const { kit, worker } = await openWaiting()
    await worker.stop()
    const before = count(kit, asks('Query'))
    expect(await claimerOf(kit, 'h').claim()).toEqual([])
    expect(count(kit, asks('Query')) - before).toEqual(8)
  })

  it('does not delay the redrive of an earlier row', async () => {
    const { kit, worker } = await openWaiting()
    await redrive(kit.system, { by: 'ann', select: { all: true }, outOfOrder: true })
    await kit.until(() => kit.runs.length === 3, 10_000)
    await worker.stop()
    expect(kit.runs.at(-1)).toBe('h dead')
  })

  it('takes new events at once after that row has ended early', async () => {
    const { kit, worker } = await openWaiting()
    for (const entry of kit.entries.items()) if (entry['due']) kit.entries.put({ ...entry, due: { N: '1' } })
    kit.rows.put({ ...kit.row('waits'), due: { N: String(kit.clock.now()) } })
    await kit.drain(10_000)
    await kit.write(inGroup('new'))
    await kit.drain(10_000)
    await worker.stop()
    expect(kit.runs.at(-1)).toBe('h new')
  })
})

it("a group does not wait for the end of another's lease if that claim ends early", async () => {
  const kit = openWiredWorkers()
  await kit.write(inGroup('a'), inGroup('b'))
  const [claimed] = await claimerOf(kit, 'h').claim()
  const worker = kit.start([kit.handler('h')])
  await kit.pass(1000)
  await claimed?.acknowledge()
  await kit.drain(10_000)
  await worker.stop()
  expect(kit.runs).toEqual(['h b'])
})

describe('after a handler has paused itself', () => {
  const blip = () => retryLater({ all: true, seconds: 1 })

  it.each([
    ['it has succeeded since', true, MINUTE],
    ['that was long ago', false, 6 * MINUTE],
  ])('its next pause is short again if %s', async (_, succeeds, gapMs) => {
    const kit = openWiredWorkers()
    const handler = kit.handler('h', ({ data }) => {
      if (kit.runs.filter((run) => run === `h ${data}`).length === 1) throw blip()
      if (!succeeds) throw permanentError('no')
    })
    const worker = kit.start([handler])
    for (const data of ['a', 'b']) {
      await kit.write({ data })
      await kit.drain(15_000)
      await kit.pass(gapMs)
    }
    await worker.stop()
    expect(kit.runs).toEqual(['h a', 'h a', 'h b', 'h b'])
  })

  it.each([{}, { receiveCount: 2 }])('the delays of `processOnce` with %o do not grow with time', async (more) => {
    const kit = openWiredWorkers()
    const { clock, logger } = kit.shared
    for (const n of upTo(4)) {
      const options = { consumer: 'shop', handler: 'h', eventId: `e${n}`, clock, logger, ...more }
      const outcome = await kit.answered(processOnce(kit.ledger, options, () => Promise.reject(blip())))
      expect(outcome).toMatchObject({ status: 'later', error: { name: 'RetryLater' } })
      expect(outcome.status === 'later' && outcome.due - clock.now()).toBeLessThanOrEqual(1200)
      await kit.pass(30_000)
    }
  })
})
