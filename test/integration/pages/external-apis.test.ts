import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { redrive } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'
import { describeTestsOf, writePage } from './open-page.ts'
import { failProvider, hang, UNCERTAIN } from './provider-outage.ts'

const PAGE = 'docs/guides/external-apis.md'

await describeTestsOf(PAGE, ['charge-card.test.mts'])

describe.each(UNCERTAIN)('the payment sample, if each charge ends in a %s,', (fault) => {
  async function chargeDuring(outageMs: number) {
    const { chargeCard } = await import(join(await writePage(PAGE), 'charge-card.ts'))
    const shop = openWiredShop({ handlers: [chargeCard] })
    const calls = failProvider(shop, fault, outageMs)
    await shop.order([1])
    await shop.run(2 * DAY)
    return { calls, dead: await shop.listed() }
  }

  it.each([15, 65])('outlasts an outage of %i minutes', async (minutes) => {
    const { calls, dead } = await chargeDuring(minutes * MINUTE)
    expect(calls.filter(({ ok }) => ok).length).toEqual(1)
    expect(dead).toEqual([])
  })

  it('stops after about 70 minutes, long before a provider forgets the key', async () => {
    const { calls, dead } = await chargeDuring(DAY)
    expect(calls.length).toEqual(20)
    expect(dead.length).toEqual(1)
    expect((calls.at(-1)?.at ?? 0) / MINUTE).toBeCloseTo(70, -1)
  })
})

it('behind a backlog of 90 minutes, the 20 attempts of the payment sample take about 30 hours', async () => {
  const { chargeCard } = await import(join(await writePage(PAGE), 'charge-card.ts'))
  // A slower limit needs fewer events for the same backlog.
  const shop = openWiredShop({ handlers: [{ ...chargeCard, rateLimit: { runs: 1, perSeconds: 540 } }] })
  const calls = failProvider(shop, 502, 2 * DAY)
  await shop.order(upTo(10))
  await shop.run(2 * DAY)
  expect(calls).toHaveLength(10 * 20)
  expect((calls.at(-1)?.at ?? 0) / HOUR).toBeCloseTo(30, -1)
})

async function openWith(file: string, provider: (url: string, init: RequestInit) => Promise<Response>) {
  vi.stubGlobal('fetch', provider)
  onTestFinished(() => void vi.unstubAllGlobals())
  return import(join(await writePage(PAGE), file))
}

it('the payment sample honors Retry-After without using up an attempt', async () => {
  const answers = [
    new Response('', { status: 429, headers: { 'Retry-After': '900' } }),
    new Response('', { status: 503 }),
  ]
  const keys: unknown[] = []
  const { chargeCard } = await openWith('charge-card.ts', async (_, { method, headers }) => {
    if (method !== 'POST') return Response.json([])
    keys.push(new Headers(headers).get('Idempotency-Key'))
    return answers.shift() ?? new Response()
  })
  const shop = openWiredShop({ handlers: [{ ...chargeCard, maxAttempts: 1 }] })
  await shop.order([1])
  await shop.run(14 * MINUTE)
  expect(keys).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/)])
  await shop.run(30 * MINUTE)
  expect(keys).toEqual(Array(3).fill(keys[0]))
  expect(await shop.listed()).toEqual([])
})

/** A provider that forgets a key after a day. `respond` is its response to a charge that it has stored as `status`. */
async function openProvider(status: string, respond: () => Response) {
  const charges: { reference: string; status: string; key: string | null; at: number }[] = []
  const provider = { charges, status, respond, outage: undefined as number | undefined }
  const { chargeCard } = await openWith('charge-card.ts', async (url, { method, headers, body }) => {
    if (provider.outage) return new Response('<html>', { status: provider.outage })
    if (method !== 'POST')
      return Response.json(charges.filter(({ reference }) => reference === new URL(url).searchParams.get('reference')))
    const key = new Headers(headers).get('Idempotency-Key')
    const now = shop.clock.now()
    if (!charges.some((one) => one.key === key && now - one.at < DAY))
      charges.push({ reference: JSON.parse(String(body)).reference, status: provider.status, key, at: now })
    return provider.respond()
  })
  const shop = openWiredShop({ handlers: [chargeCard] })
  await shop.write({ key: 'k', data: { orderId: 'a&b #1', customerId: 'c', cents: 500 } })
  await shop.run()
  const redriveAll = async () => {
    await redrive(shop.direct, { ...ANN, select: { all: true } })
    await shop.run(2 * HOUR)
  }
  return { shop, provider, redriveAll }
}

it.each([
  ['succeeded', 502],
  ['succeeded', 503],
  ['succeeded', 429],
  ['pending', 503],
])('the payment sample does not repeat a %s charge after a 502 and 26 hours of %i', async (status, outage) => {
  const { shop, provider, redriveAll } = await openProvider(status, () => new Response('', { status: 502 }))
  Object.assign(provider, { outage, respond: () => new Response() })
  await shop.run(26 * HOUR)
  provider.outage = undefined
  await redriveAll()
  expect(provider.charges).toHaveLength(1)
  expect(await shop.listed()).toEqual([])
  expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
})

describe('the payment sample, if its lookup fails for five hours', () => {
  async function chargeAfter(fail: (signal: AbortSignal, shop: WiredShop) => Promise<Response>) {
    let charges = 0
    const { chargeCard } = await openWith('charge-card.ts', async (_, { method, signal }) => {
      if (shop.clock.now() < end) return fail(signal as AbortSignal, shop)
      if (method === 'POST') charges += 1
      return Response.json([])
    })
    const shop = openWiredShop({ handlers: [chargeCard] })
    const end = shop.clock.now() + 5 * HOUR
    await shop.order([1])
    await shop.run(6 * HOUR)
    return { charges, dead: await shop.listed() }
  }

  const answer = (status: number) => async () => new Response('<html>', { status })

  it.each([
    ['500', answer(500)],
    ['502', answer(502)],
    ['503', answer(503)],
    ['504', answer(504)],
    ['a network error', () => Promise.reject(new TypeError('fetch failed'))],
    ['a timeout', hang],
  ])('with %s, waits and then charges once', async (_, fail) => {
    expect(await chargeAfter(fail)).toEqual({ charges: 1, dead: [] })
  })

  it.each([
    ['429', answer(429)],
    ['500', answer(500)],
    ['a refused connection', () => Promise.reject(new TypeError('fetch failed'))],
    ['a timeout', hang],
    ['a maintenance page', answer(200)],
  ])('with %s, pauses, so that 20 events make few calls in the first hour', async (_, fail) => {
    let runs = 0
    const { chargeCard } = await openWith('charge-card.ts', async (url, { signal }) => {
      if (!url.endsWith('=none')) runs += 1
      return fail(signal as AbortSignal, shop)
    })
    const shop = openWiredShop({ handlers: [chargeCard] })
    await shop.order(upTo(20))
    await shop.run(HOUR)
    expect(runs).toBeLessThan(80)
    expect(await shop.listed()).toEqual([])
  })

  it.each([400, 401])('with %i, makes a dead letter, because waiting cannot fix that', async (status) => {
    expect(await chargeAfter(answer(status))).toEqual({ charges: 0, dead: ['1 dead'] })
  })
})

it('the payment sample charges other orders at once, while the lookup of one order keeps failing', async () => {
  let charges = 0
  const { chargeCard } = await openWith('charge-card.ts', async (url, { method }) => {
    if (method === 'POST') charges += 1
    return url.endsWith('=bad') ? new Response('', { status: 500 }) : Response.json([])
  })
  const shop = openWiredShop({ handlers: [chargeCard] })
  await shop.write({ key: 'bad', data: { orderId: 'bad' } })
  await shop.run(30 * MINUTE)
  await shop.write({ key: 'good', data: { orderId: 'good' } })
  await shop.run(2000)
  expect(charges).toBe(1)
  await shop.run(HOUR)
  expect(await shop.listed()).toEqual(['bad dead'])
})

it('the payment sample does not take a bare 422 for a decline', async () => {
  const { shop } = await openProvider('succeeded', () => Response.json({ code: 'in_progress' }, { status: 422 }))
  await shop.run(2 * HOUR)
  expect(await shop.listed()).toEqual([])
})

it('the payment sample gives up at once after a decline, and does not count that charge as paid', async () => {
  const declined = () => Response.json({ code: 'card_declined' }, { status: 402 })
  const { shop, provider, redriveAll } = await openProvider('failed', declined)
  expect(await shop.listed()).toEqual(['k dead'])
  Object.assign(provider, { status: 'succeeded', respond: () => new Response() })
  shop.skip(26 * HOUR)
  await redriveAll()
  expect(provider.charges.map(({ status }) => status)).toEqual(['failed', 'succeeded'])
})
