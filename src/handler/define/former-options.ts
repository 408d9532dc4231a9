import { currentLedger } from '../../ledger/former-ledger.ts'
import type { Ledger } from '../../ledger/ledger.ts'
import type { Handler } from './handler.ts'

/**
 * Upgrades legacy consumer or worker options: a ledger with the old interface, and handlers that have `type` instead of
 * `types`.
 */
export function upgradeLegacyOptions<
  Options extends { readonly ledger?: Ledger; readonly handlers: readonly Handler[] },
>(options: Options): Options {
  const { ledger, handlers } = options
  const typed = (handler: Handler): Handler =>
    handler?.type && !handler.types ? { ...handler, types: [handler.type] } : handler
  return {
    ...options,
    ...(ledger && { ledger: currentLedger(ledger) }),
    ...(Array.isArray(handlers) && { handlers: handlers.map(typed) }),
  }
}
