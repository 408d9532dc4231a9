import type { HandlerEnd } from './result/decide-result.ts'
import type { Attempt, AttemptDependencies } from './task/task.ts'

export type CallOnce = (dependencies: AttemptDependencies, attempt: Attempt) => Promise<HandlerEnd>

/** Calls a handler several times within one attempt, and returns how the last call ended. */
export type Repeater = (dependencies: AttemptDependencies, attempt: Attempt, call: CallOnce) => Promise<HandlerEnd>

/** By ledger table. The state is global, because an app and the test kit can load different copies of this package. */
const REPEATERS = Symbol.for('dynamodb-outbox.local-repeaters')
const shared = globalThis as { [REPEATERS]?: Map<string, Repeater> }

/** Returns undefined unless the ledger belongs to a test kit with `alwaysRetry`. */
export function repeaterOf({ ledger }: AttemptDependencies): Repeater | undefined {
  return shared[REPEATERS]?.get(ledger.tableName)
}

/** Applies `repeater` to this process's handlers on a ledger table, until the returned function is called. */
export function setRepeater(ledgerTable: string, repeater: Repeater): () => void {
  shared[REPEATERS] ??= new Map()
  shared[REPEATERS].set(ledgerTable, repeater)
  return () => void shared[REPEATERS]?.delete(ledgerTable)
}
