import { WAIT_REASON_PREFIX } from '../base/stored-texts.ts'
import { isDeniedCommit } from '../ledger/format/denied-commit.ts'
import { commandLine } from './command-line.ts'
import { pluralize } from './format.ts'
import type { Notice } from './notice.ts'
import { type CheckedSystem, ledgers, selectsHandler } from './system.ts'

/** An unfinished event of a handler, and why its last run has not finished it. */
export type UnfinishedRun = { readonly handler: string; readonly reason: string }

/** In this stored reason, only the table tells a denied commit from a denied ledger read, which runs no handler. */
const FORMER_REASON = new RegExp(`^${WAIT_REASON_PREFIX}(?:AccessDenied|ResourceNotFound)Exception \\(table (.+)\\)$`)
/** `list` prints only 100 events by default, and more can arrive before the operator runs it. */
const WHOLE_LIST = 1_000_000

/** Selects the events whose handler has run, and could not commit. */
export function withDeniedCommit(system: CheckedSystem, events: readonly UnfinishedRun[]): readonly UnfinishedRun[] {
  const ledgerTables = ledgers(system).map(({ tableName }) => tableName)
  return events.filter(({ reason }) => {
    const table = FORMER_REASON.exec(reason)?.[1]
    return isDeniedCommit(reason) || (table !== undefined && !ledgerTables.includes(table))
  })
}

/** Warns that the handlers of these events repeat their calls. The notices are in the order of the operator's steps. */
export function deniedCommitNotices(
  denied: readonly UnfinishedRun[],
  pauses: readonly { readonly name: string; readonly operator?: object }[],
): readonly Notice[] {
  if (denied.length === 0) return []

  const kind = 'denied-commit'
  const handlers = Map.groupBy(denied, ({ handler }) => handler)
  const ofHandlers = Array.from(handlers, ([name, { length }]): Notice => {
    const text = `${name} has run for ${pluralize(length, 'event')}, but could not commit. Each retry repeats its external calls, such as a payment, and uses up no attempt.`
    if (pauses.some((pause) => pause.operator !== undefined && selectsHandler(pause.name, name))) return { kind, text }
    return { kind, text: `${text} Pause it first.`, command: commandLine('pause', [name]) }
  })

  const text =
    'Before you fix the cause, save the list of these events, and check their calls. After the fix, each runs once more, and is no longer listed.'
  const flags = { state: 'retrying', handler: [...handlers.keys()], limit: WHOLE_LIST, json: true }
  return [...ofHandlers, { kind, text, command: commandLine('list', [], flags) }]
}
