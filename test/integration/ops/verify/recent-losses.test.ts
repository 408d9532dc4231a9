import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createVerifyRuns } from '../../../../src/console/views/verify-runs.ts'
import { retryLater } from '../../../../src/consumer/index.ts'
import { type OutboxSystem, pause, redrive, type VerifyOptions, verify } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { judgeFindings } from '../../../../src/ops/verify/format-findings.ts'
import { waitFor } from '../../../../src/testing/wait.ts'
import { MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { through } from '../../../support/faults/through.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import {
  createRecorder,
  LATER,
  startLossySystem,
  startSystemWithVerifier,
} from '../../../support/setups/lossy-system.ts'
import { ANN, contains, fail, openWorkingShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const WARNING = expect.stringContaining('c has not finished 6 recent events, but its queue has 0 messages.')

/** A consumer that has run once, and has six events of two groups in its queue. */
async function open(options: Parameters<typeof openWorkingShop>[0] = {}) {
  const shop = await openWorkingShop(options)
  for (let n = 0; n < 6; n++) await shop.write({ key: String(n), group: `g${n % 2}` })
  await shop.relayPending()
  shop.skip(6 * MINUTE)
  const check = (more: VerifyOptions = {}, change: Partial<OutboxSystem> = {}) =>
    verify({ ...shop.direct, ...change }, { onEstimate: () => true, ...more })
  const aheadOf = (request: string, act: () => unknown) => ({
    dynamo: through(shop.direct.dynamo, async ({ name }, send) => {
      if (name === request) await act()
      return send()
    }),
  })
  return { shop, check, aheadOf }
}

describe('after a purge of recent events', () => {
  it.for([true, false])('`verify` warns and is not ok, but keeps its counts (FIFO: %s)', async (fifo) => {
    const { shop, check } = await open({ fifo, consumers: ['c', 'busy'], names: ['pay', 'mail'] })
    expect((await check()).ok).toBe(true)
    shop.queue.purge()
    const result = await check()
    expect(result).toEqual({ ...(await check({ afterSeconds: 21_600 })), ok: false, warnings: [WARNING] })
    expect(judgeFindings(result)).toEqual({ mood: 'warning', text: expect.stringMatching(/^Nothing was looked up/) })
    expect(judgeFindings({ ...result, young: 6 }).mood).toBe('warning')
  })

  it("the console's default check warns too", async () => {
    const { shop } = await open()
    shop.queue.purge()
    const runs = createVerifyRuns(checkSystem('test', shop.direct), String)
    runs.start({ afterSeconds: 21_600 })
    await waitFor(() => runs.latest()?.ended !== undefined)
    expect(runs.latest()?.result).toMatchObject({ ok: false, warnings: [WARNING] })
  })

  it('only the default check warns, until the loss is accepted', async () => {
    const { shop, check } = await open()
    shop.queue.purge()
    for (const options of [{ afterSeconds: 3600 }, { except: ['c'] }, { repair: WHY }, { accept: WHY }])
      expect((await check(options)).warnings).toBeUndefined()
    expect((await check()).warnings).toEqual([WARNING])
    await check({ afterSeconds: 0, accept: WHY })
    expect((await check()).warnings).toBeUndefined()
  })

  it('`verify` warns only above twice the count, and skips a long queue with a note', async () => {
    const { shop, check } = await open()
    shop.queue.purge()
    for (const body of 'ab') shop.send(body)
    expect((await check()).warnings).toEqual([expect.stringContaining('has 2 messages')])
    shop.send('c')
    expect((await check()).warnings).toBeUndefined()
    for (let n = 0; n < 998; n++) shop.send('more')
    expect(await check()).toMatchObject({ ok: true, notes: [expect.stringContaining('over 1,000 messages')] })
  })

  it('a queue that never answers gives only a note', async () => {
    const { shop, check } = await open()
    shop.queue.purge()
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    onTestFinished(() => void vi.useRealTimers())
    const hang = () => new Promise(() => vi.advanceTimersByTime(6000))
    const { ok, warnings, notes } = await check({}, { sqs: Object.create(shop.direct.sqs, { send: { value: hang } }) })
    expect(ok).toEqual(true)
    expect(warnings).toEqual(undefined)
    expect(notes).toEqual([expect.stringContaining('(TimeoutError)')])
  })

  it('a queue or ledger that cannot be read gives only a note', async () => {
    const { shop, check, aheadOf } = await open()
    shop.queue.purge()
    const refuse = () => Promise.reject(awsError('InternalError'))
    for (const change of [
      { sqs: Object.create(shop.direct.sqs, { send: { value: refuse } }) },
      aheadOf('BatchGetItem', refuse),
    ]) {
      const { ok, warnings, notes } = await check({}, change)
      expect(ok).toEqual(true)
      expect(warnings).toEqual(undefined)
      expect(notes).toEqual([expect.stringContaining('could not be read')])
    }
  })
})

describe('`verify` does not warn', () => {
  const handleWith = (handle: WiredShop['handle']) => (shop: WiredShop) => {
    shop.handle = handle
  }
  const wait = (): never => {
    throw retryLater({ seconds: 3600 })
  }
  it.for([
    ['retries', { maxAttempts: 100 }, handleWith(fail)],
    ['waits', {}, handleWith(wait)],
    ['dead and parked events', { onDeadLetter: 'hold' }, handleWith(fail)],
    ['a rate limit', { rateLimit: { runs: 1, perSeconds: 3600 } }, () => {}],
    ['a pause', {}, (shop: WiredShop) => pause(shop.direct, { ...ANN, name: 'c' })],
  ] as const)('about a backlog, or %s', async ([, handler, prepare]) => {
    const { shop, check } = await open({ handler })
    await prepare(shop)
    for (let checks = 0; checks < 5; checks++) {
      const { warnings, notes } = await check()
      expect(warnings).toEqual(undefined)
      expect(notes).toEqual(undefined)
      await shop.run(7 * MINUTE)
    }
  })

  it('about delayed messages', async () => {
    const { shop, check } = await open({ fifo: false })
    shop.queue.purge()
    for (const MessageBody of 'abc') shop.queue.accept({ MessageBody, DelaySeconds: 900 })
    expect((await check()).warnings).toBeUndefined()
  })

  it('about events that SQS may not have counted yet', async () => {
    const { shop, check } = await open()
    await shop.run()
    await shop.write({ key: 'new' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(4 * MINUTE)
    expect((await check()).warnings).toBeUndefined()
  })

  it('about a queue that empties during the scan', async () => {
    const { shop, check, aheadOf } = await open()
    const emptying = aheadOf('Scan', () => shop.queue.purge())
    expect((await check({}, emptying)).warnings).toBeUndefined()
    expect((await check()).warnings).toEqual([WARNING])
  })

  it('about events of a group that are repaired after the count', async () => {
    const { shop, check, aheadOf } = await open()
    shop.queue.purge()
    const repairing = aheadOf('Scan', () => check({ afterSeconds: 0, repair: WHY }))
    expect((await check({}, repairing)).warnings).toBeUndefined()
  })

  it('about a consumer that has never stored its handlers, and may have ignored the event', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    world.system.consumers = world.system.consumers.map((one) => ({
      ...one,
      handlers: ['shop/pay'],
      takes: { 'shop/pay': ['another'] },
    }))
    await world.lose({ key: '1' })
    world.skip(6 * MINUTE)
    const { young, warnings } = await verify(world.system, { onEstimate: () => true })
    expect(young).toEqual(1)
    expect(warnings).toEqual(undefined)
  })

  it('about dead letters that are redriven after the count', async () => {
    const { shop, check, aheadOf } = await open({ handler: CONTINUE })
    shop.handle = fail
    await shop.run()
    const redriving = aheadOf('Scan', () => redrive(shop.direct, { ...ANN, select: { handler: 'c/pay' } }))
    expect((await check({}, redriving)).warnings).toBeUndefined()
    shop.queue.purge()
    shop.skip(6 * MINUTE)
    expect((await check()).warnings).toEqual([WARNING])
  })
})

it('`verify` returns the key of a lost event, but the daily verifier neither stores nor reports it', async () => {
  const world = await startSystemWithVerifier()
  const id = await world.lose({ key: 'ann@example.com', group: 'g' })
  world.skip(LATER)
  const report = await world.invoke()
  const stored = (await world.scan(world.system.outboxTable)).filter(({ pk }) => pk?.S?.startsWith('H#'))
  const { verified } = await world.status()
  expect(verified?.events).toMatchObject([{ id }])
  expect(contains([report, stored, verified], 'ann@')).toBe(false)
  expect((await world.check()).events).toMatchObject([{ id, key: 'ann@example.com' }])
})
