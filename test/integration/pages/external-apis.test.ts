import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { DAY, MINUTE, openWiredShop } from '../../support/wired-shop.ts'
import { writePage } from './open-page.ts'
import { failProvider, UNCERTAIN } from './provider-outage.ts'

const PAGE = 'docs/guides/external-apis.md'

describe.each(UNCERTAIN)('the payment sample, if each call ends in a %s,', (fault) => {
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
  const { chargeCard } = await openWith('charge-card.ts', async (_, { headers }) => {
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
