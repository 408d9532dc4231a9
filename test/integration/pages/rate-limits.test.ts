import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { on } from '../../../src/consumer/index.ts'
import { someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { MINUTE } from '../../support/durations.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { peakOf } from '../../support/starts.ts'
import { upTo } from '../../support/up-to.ts'
import { writePage } from './open-page.ts'

const PAGE = 'docs/guides/rate-limits.md'

const load = async (file: string) => import(join(await writePage(PAGE), file))

it('the sample keeps its limit, and waits for Retry-After without using up an attempt', async () => {
  const { purgeCache } = await load('purge-cache.ts')
  const shop = openWiredShop({ handlers: [{ ...purgeCache, maxAttempts: 1 }] })
  const calls: number[] = []
  const throttled = { status: 429, headers: { 'Retry-After': '900' } }
  vi.stubGlobal('fetch', async () => new Response('', calls.push(shop.clock.now()) === 1 ? throttled : {}))
  onTestFinished(() => void vi.unstubAllGlobals())
  for (const n of upTo(12)) await shop.write({ type: 'page.edited', data: { path: `/${n}` } })
  await shop.run(14 * MINUTE)
  expect(calls).toHaveLength(1)
  await shop.run(10 * MINUTE)
  expect(calls).toHaveLength(13)
  expect(peakOf(calls, 1000)).toBeLessThanOrEqual(5)
  expect(await shop.listed()).toEqual([])
})

it.each([
  ['refuses connections', () => Promise.reject(new TypeError('fetch failed'))],
  ['answers 502', async () => new Response('', { status: 502 })],
])('the sample pauses while the CDN %s, and then purges each page', async (_, fail) => {
  const { purgeCache } = await load('purge-cache.ts')
  const shop = openWiredShop({ handlers: [purgeCache] })
  const end = shop.clock.now() + 60 * MINUTE
  const calls = { failed: 0, purged: 0 }
  vi.stubGlobal('fetch', async () => {
    const isDown = shop.clock.now() < end
    calls[isDown ? 'failed' : 'purged'] += 1
    return isDown ? fail() : new Response()
  })
  onTestFinished(() => void vi.unstubAllGlobals())
  for (const n of upTo(20)) await shop.write({ type: 'page.edited', data: { path: `/${n}` } })
  await shop.run(80 * MINUTE)
  expect(calls.failed).toBeLessThan(60)
  expect(calls.purged).toBe(20)
})

it('`rateLimit.key` gives each tenant its own quota', async () => {
  const starts: { tenant: string; at: number }[] = []
  const tenantOf = (data: unknown) => (data as { tenant: string }).tenant
  const syncContact = on(
    'contact.changed',
    'sync-contact',
    ({ data }) => void starts.push({ tenant: tenantOf(data), at: shop.clock.now() }),
    { rateLimit: { name: 'crm', runs: 100, perSeconds: 60, key: ({ data }) => tenantOf(data) } },
  )
  const shop = openWiredShop({ handlers: [syncContact] })
  const begun = shop.clock.now()
  for (const n of upTo(111))
    await shop.write({ type: 'contact.changed', data: { tenant: n <= 110 ? 'large' : 'small' } })
  await shop.run(5 * MINUTE)
  const of = (tenant: string) => starts.filter((start) => start.tenant === tenant).map(({ at }) => at)
  expect(of('large')).toHaveLength(110)
  expect(peakOf(of('large'), MINUTE)).toBeLessThanOrEqual(100)
  expect(of('small')).toEqual([expect.toSatisfy((at: number) => at < begun + 30_000)])
})

describe('the sample alarm', () => {
  async function synthesizeAlarm(props: { readonly consumerName?: string }) {
    const { alarmOnFailures } = await load('failure-alarm.ts')
    return synthesise((stack) => {
      const topic = new Topic(stack, 'Alarms')
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: { topic } })
      alarmOnFailures(outbox.addConsumer('Mail', { handler: someFunction(stack), ...props }), topic)
    })
  }

  it('watches the HandlerFailed metric, and notifies the topic', async () => {
    const template = await synthesizeAlarm({ consumerName: 'mail' })
    template.hasResourceProperties('AWS::CloudWatch::Alarm', {
      MetricName: 'HandlerFailed',
      Threshold: 3,
      AlarmActions: [{ Ref: Object.keys(template.findResources('AWS::SNS::Topic'))[0] }],
    })
  })

  it('fails synthesis for a consumer without a name, whose metric is unknown', async () => {
    await expect(synthesizeAlarm({})).rejects.toThrow('Pass `consumer` or `consumerName`')
  })
})

describe('the concurrency limit recipes', () => {
  /**
   * Handles 12 events for each of two tenants, with `batches` concurrent invocations. Returns the peak handler
   * concurrency, overall (`all`) and per tenant.
   */
  async function findPeaks(batches: number, batchSize: number, eventOf: (tenant: string, key: string) => object) {
    const running: string[] = []
    const peaks: Record<string, number> = {}
    let done = 0
    const report = on('report.requested', 'report', async ({ data }) => {
      const { tenantId: tenant } = data as { tenantId: string }
      running.push(tenant)
      peaks['all'] = Math.max(peaks['all'] ?? 0, running.length)
      peaks[tenant] = Math.max(peaks[tenant] ?? 0, running.filter((one) => one === tenant).length)
      for (const _ of upTo(5)) await nextTurn()
      running.splice(running.indexOf(tenant), 1)
      done += 1
    })
    const shop = openWiredShop({ handlers: [report] })
    for (const tenant of ['a', 'b']) for (const n of upTo(12)) await shop.write(eventOf(tenant, `${tenant}-${n}`))
    await shop.relayPending()
    const poll = async (): Promise<void> => {
      for (let isBusy = true; isBusy;) isBusy = await shop.deliver(batchSize)
    }
    await Promise.all(upTo(batches).map(poll))
    expect(done).toBe(24)
    return peaks
  }

  it('cap concurrent events at MaximumConcurrency by using a batch size of 1', async () => {
    const { addReports } = await load('add-reports.ts')
    const template = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
      addReports(outbox, { handler: someFunction(stack) })
    })
    template.hasResourceProperties('AWS::Lambda::EventSourceMapping', {
      FunctionName: { Ref: Object.keys(template.findResources('AWS::Lambda::Function')).at(-1) },
      BatchSize: 1,
      ScalingConfig: { MaximumConcurrency: 5 },
    })
    const ungrouped = (tenant: string) => ({ type: 'report.requested', data: { tenantId: tenant } })
    expect(await findPeaks(5, 1, ungrouped)).toMatchObject({ all: 5 })
    expect(await findPeaks(5, 10, ungrouped)).toMatchObject({ all: 24 })
  })

  it.each([1, 10])('limit each tenant to three concurrent events, with a batch size of %i', async (batchSize) => {
    const { reportRequested } = await load('request-report.ts')
    expect(await findPeaks(10, batchSize, reportRequested)).toEqual({ all: 6, a: 3, b: 3 })
  })

  it('accept the same request id from two tenants', async () => {
    const { reportRequested } = await load('request-report.ts')
    const { outbox } = openWiredShop()
    for (const tenant of ['a', 'b'])
      expect(await outbox.transact({ events: [reportRequested(tenant, 'r-1')] })).toMatchObject({ duplicate: false })
  })

  it("detect duplicates although a tenant's events are spread over several groups", async () => {
    const { reportRequested } = await load('request-report.ts')
    const { outbox } = openWiredShop()
    const request = () => outbox.transact({ events: upTo(9).map((n) => reportRequested('a', `r-${n}`)) })
    await request()
    expect(await request()).toMatchObject({ duplicate: true })
  })
})
