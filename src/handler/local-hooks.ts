import type { HandlerEnd } from './result/decide-result.ts'
import type { Reporter } from './task/local-report.ts'
import type { Attempt, AttemptDependencies } from './task/task.ts'

export type CallOnce = (dependencies: AttemptDependencies, attempt: Attempt) => Promise<HandlerEnd>

/** Calls a handler several times within one attempt, and returns how the last call ended. */
type Repeater = (dependencies: AttemptDependencies, attempt: Attempt, call: CallOnce) => Promise<HandlerEnd>

/** What test kits have registered for their ledger tables. `set` returns the function that removes the hook. */
type Hooks<Hook> = {
  readonly get: (ledgerTable: string) => Hook | undefined
  readonly set: (ledgerTable: string, hook: Hook) => () => void
}

/** The state is global, because an app and the test kit can load different copies of this package. */
function hooksUnder<Hook>(key: symbol): Hooks<Hook> {
  const all = (): Map<string, Hook> | undefined => Reflect.get(globalThis, key)
  return {
    get: (ledgerTable) => all()?.get(ledgerTable),
    set: (ledgerTable, hook) => {
      Reflect.set(globalThis, key, (all() ?? new Map()).set(ledgerTable, hook))
      return () => void all()?.delete(ledgerTable)
    },
  }
}

/** For a kit with `alwaysRetry`. */
export const repeaters: Hooks<Repeater> = hooksUnder(Symbol.for('dynamodb-outbox.local-repeaters'))
/** For workers, which have no Lambda context through which the kit could observe them. */
export const reporters: Hooks<Reporter> = hooksUnder(Symbol.for('dynamodb-outbox.local-reporters'))
