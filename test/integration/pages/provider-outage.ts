import { setImmediate } from 'node:timers/promises'
import { onTestFinished, vi } from 'vitest'
import type { WiredShop } from '../../support/setups/wired-shop.ts'

/** Faults after which a handler must assume that its call may have succeeded. */
export const UNCERTAIN = [502, 504, 'hang', 'network error'] as const

/**
 * Lets `fetch` fail in this way for `ms` of the shop's time, and succeed afterwards. A hang outlasts a handler's
 * timeout of 10 seconds. Returns the list of calls, each with its time since the start of the outage.
 * A lookup of earlier calls finds none, and is not listed.
 */
export function failProvider(shop: WiredShop, fault: number | Response | (typeof UNCERTAIN)[number], ms: number) {
  const start = shop.clock.now()
  const calls: { readonly at: number; readonly ok: boolean }[] = []
  vi.stubGlobal('fetch', async (_: string, { method, signal }: { method?: string; signal: AbortSignal }) => {
    if (method === undefined) return Response.json([])
    const at = shop.clock.now() - start
    calls.push({ at, ok: at >= ms })
    if (at >= ms) return new Response()
    if (fault instanceof Response) return fault.clone()
    if (typeof fault === 'number') return new Response('', { status: fault })
    if (fault === 'network error') throw new TypeError('fetch failed')
    return hang(signal, shop)
  })
  onTestFinished(() => void vi.unstubAllGlobals())
  return calls
}

/** A request that gets no response until its signal aborts. */
export async function hang(signal: AbortSignal, shop: WiredShop): Promise<never> {
  while (!signal.aborted) {
    await setImmediate()
    shop.skip(100)
  }
  throw signal.reason
}
