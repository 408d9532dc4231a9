import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { peakOf } from '../../support/starts.ts'
import { upTo } from '../../support/up-to.ts'
import { MINUTE, openWiredShop } from '../../support/wired-shop.ts'
import { describeTestsOf, writePage } from './open-page.ts'

const PAGE = 'docs/guides/other-services.md'

async function open(file: string, provider: (url: string, init: RequestInit) => Promise<Response>) {
  vi.stubGlobal('fetch', provider)
  onTestFinished(() => void vi.unstubAllGlobals())
  return import(join(await writePage(PAGE), file))
}

it('a charge waits as long as the provider asks, uses up no attempt, and keeps its key', async () => {
  const answers = [
    new Response('', { status: 429, headers: { 'Retry-After': '900' } }),
    new Response('', { status: 503 }),
  ]
  const keys: unknown[] = []
  const { chargeCard } = await open('charge-card.ts', async (_, { headers }) => {
    keys.push(new Headers(headers).get('Idempotency-Key'))
    return answers.shift() ?? new Response()
  })
  const shop = openWiredShop({ handlers: [{ ...chargeCard, maxAttempts: 1 }] })
  await shop.order([1])
  await shop.run(14 * MINUTE)
  expect(keys).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/)])
  await shop.run(30 * MINUTE)
  expect([keys, await shop.listed()]).toEqual([Array(3).fill(keys[0]), []])
})

it('each tenant has the whole limit of the CRM', async () => {
  const starts: { url: string; at: number }[] = []
  const { syncContact } = await open('crm.ts', async (url) => {
    starts.push({ url, at: shop.clock.now() })
    return new Response()
  })
  const shop = openWiredShop({ handlers: [syncContact] })
  const begun = shop.clock.now()
  for (const n of upTo(111))
    await shop.write({ type: 'contact.changed', data: { tenant: n <= 110 ? 'large' : 'small' } })
  await shop.run(5 * MINUTE)
  const of = (tenant: string) => starts.filter(({ url }) => url.includes(tenant)).map(({ at }) => at)
  expect(of('large')).toHaveLength(110)
  expect(peakOf(of('large'), MINUTE)).toBeLessThanOrEqual(100)
  expect(of('small')).toEqual([expect.toSatisfy((at: number) => at < begun + 30_000)])
})

await describeTestsOf(PAGE, ['charge-card.test.ts'])
