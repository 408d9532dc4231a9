import { once } from 'node:events'
import { onTestFinished, vi } from 'vitest'
import type { WiredShop } from '../../support/wired-shop.ts'

/** Faults after which a handler must assume that its call may have succeeded. */
export const UNCERTAIN = [502, 504, 'hang', 'network error'] as const

/**
 * Lets `fetch` fail in this way for `ms` of the shop's time, and succeed afterwards. A hang outlasts a handler's
 * timeout of 10 seconds. Returns the list of calls, each with its time since the start of the outage.
 */
export function failProvider(shop: WiredShop, fault: number | (typeof UNCERTAIN)[number], ms: number) {
  const start = shop.clock.now()
  const calls: { readonly at: number; readonly ok: boolean }[] = []
  vi.stubGlobal('fetch', async (_: string, { signal }: { signal: AbortSignal }) => {
    const at = shop.clock.now() - start
    calls.push({ at, ok: at >= ms })
    if (at >= ms) return new Response()
    if (typeof fault === 'number') return new Response('', { status: fault })
    if (fault === 'network error') throw new TypeError('fetch failed')
    shop.skip(10_001)
    await once(signal, 'abort')
    throw signal.reason
  })
  onTestFinished(() => void vi.unstubAllGlobals())
  return calls
}
