import { given } from '../../base/options.ts'
import type { stopHandlings } from '../../ledger/change-handling.ts'
import { type Handling, noHandling } from '../../ledger/handlings.ts'
import { isDone } from '../../ledger/state.ts'
import type { StoredEvent } from '../store/read-event.ts'
import { type CheckedSystem, ledgerNamed } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { consumerPart } from '../wiring/handler-names.ts'
import { handlersOfType, longestKeep } from '../wiring/known-handlers.ts'
import { neverStored, progressAmong } from '../wiring/owed.ts'
import type { Recipients } from '../wiring/recipients.ts'

type Unfinished = Parameters<typeof stopHandlings>[0][number]
type Handler = Pick<Handling, 'name' | 'ledger'>

const NO_DESTINATION = 'where some events were sent: their outbox rows were not found, and no known handler takes them'

const handlerKey = ({ name, ledger }: Handler): string => `${ledger.tableName} ${name}`
const consumerKey = ({ name, ledger }: Handler): string => `${ledger.tableName} ${consumerPart(name)}`

/**
 * Returns a function that names each handler that can still run an event, with or without a ledger row. It reads nothing.
 * In doubt, it names every current handler of the type: a closed row too many costs only a write.
 */
export function createFindUnfinished(
  system: CheckedSystem,
  recipients: Recipients,
  unchecked: Unchecked,
): (event: StoredEvent) => readonly Unfinished[] {
  const doubts: Unchecked = new Set()
  const findProgress = progressAmong(system, recipients, doubts)
  const keeps = new Map<string, number>()
  const keepOf = ({ ledger }: Handler): number => {
    const keep = keeps.get(ledger.tableName) ?? longestKeep(recipients, ledger)
    keeps.set(ledger.tableName, keep)
    return keep
  }

  return (event) => {
    const { id, names, row, handlings } = event
    doubts.clear()
    const owed = findProgress(event)
      .owedBy.filter(({ state }) => state === 'not started')
      .map(({ name, ledgerTable }) => ({ name, ledger: ledgerNamed(system, ledgerTable) }))
    const known = handlersOfType(recipients, names?.type ?? row?.summary.type ?? '')
    if (row === undefined) {
      for (const one of recipients.all) if (one.current === undefined) doubts.add(neverStored(one))
      if (known.length + handlings.length === 0) doubts.add(NO_DESTINATION)
    }
    for (const doubt of doubts) unchecked.add(doubt)
    // A forgotten event may have lost what says who gets it, but a message that is in a queue still runs.
    const isInDoubt = doubts.size > 0 || event.forgotten || row?.summary.forgotten !== undefined
    const open = handlings.filter((one) => !isDone(one.row))
    // A message that comes again meets the newest version, which may have more handlers than the one that took it.
    const awaited = new Set([...open, ...owed].map(consumerKey))
    const current = known.filter((one) => one.isCurrent && (isInDoubt || awaited.has(consumerKey(one))))
    const rowless = new Map([...owed, ...current].map((one) => [handlerKey(one), one]))
    // An earlier event with the same hashed id may have left a finished row. Its handler stays named, and the stop fails.
    const stillOwed = new Set(owed.map(handlerKey))
    for (const one of handlings)
      if (!isDone(one.row) || !stillOwed.has(handlerKey(one))) rowless.delete(handlerKey(one))
    const created = Array.from(rowless.values(), ({ name, ledger }) => ({
      ...noHandling(ledger, { id, name }),
      ...given({ event: names }),
    }))
    const dueAt = row?.summary.state === 'waiting' ? (row.summary.due ?? 0) : 0
    return [...open, ...created].map((one) => ({ ...one, dueAt, keepSeconds: keepOf(one) }))
  }
}
