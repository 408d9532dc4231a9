import type { Request } from '@middy/core'
import { invalidSetting } from '../src/base/options.ts'
import { INSTRUMENTS, type Instrument } from '../src/consumer/middy.ts'
import { createPowertools, type Powertools } from './runtime/powertools.ts'

/** A middleware for middy 5 or newer. @opaque */
export type Middleware = Readonly<
  Record<'before' | 'after' | 'onError', (request: { readonly context: object }) => void>
>

/**
 * Creates a middleware for a consumer on middy. It adds Lambda's context to each log line, and writes the metrics that
 * the dashboard shows. It includes Powertools, so you need not install that.
 *
 * If your consumer has its own `logger`, it keeps it. Its own `telemetry` gets all counts too.
 *
 * @example
 * export const handler = middy(consumer, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer())
 */
export function instrumentConsumer(): Middleware
export function instrumentConsumer(options: object = {}): Middleware {
  if (Object.keys(options).length > 0)
    throw invalidSetting('instrumentConsumer', 'has no options; pass a logger or telemetry to createConsumer')
  const byConsumer = new Map<string, Powertools>()
  const end = (hook: 'after' | 'onError', request: object): void => {
    for (const { middleware } of byConsumer.values()) middleware[hook](request as Request)
  }
  return {
    before: (request) => {
      // The consumer calls this with its name and ledger table. So the dimensions always match those of the dashboard.
      const instrument: Instrument = (name, ledgerTable) => {
        const key = `${name}/${ledgerTable}`
        const powertools = byConsumer.get(key) ?? createPowertools(name, ledgerTable)
        byConsumer.set(key, powertools)
        powertools.middleware.before(request as Request)
        return { ...powertools, flush: () => end('onError', request) }
      }
      Reflect.set(request.context, INSTRUMENTS, instrument)
    },
    after: (request) => end('after', request),
    onError: (request) => end('onError', request),
  }
}
