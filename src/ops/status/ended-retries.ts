import { stateNameOfRow } from '../planned-waits.ts'
import { listRetries } from '../show/list-retries.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { AbsentHandler } from './absent-steps.ts'

/** Each costs a query for each ledger. */
const MAX_RETRIES = 100

/**
 * By their counts alone, a former name's retries need a wait until they are late. But if every new name has handled or
 * discarded each of these events, no message is left to wait for, and the next step is the last one.
 */
export async function skipEndedRetries(system: CheckedSystem, handler: AbsentHandler): Promise<AbsentHandler> {
  if (handler.next.step !== 'wait') return handler
  const hasEnded = await ifAllowed(haveAllEnded(system, handler), '', new Set())
  return hasEnded ? { ...handler, next: { step: 'discard' } } : handler
}

async function haveAllEnded(system: CheckedSystem, { name, newNames }: AbsentHandler): Promise<boolean> {
  const { items, next, unchecked } = await listRetries(system, { handler: name, limit: MAX_RETRIES })
  if (items.length === 0 || (next ?? unchecked) !== undefined) return false

  for (const { id } of items) {
    const { ledgerEntries } = await readFromAllLedgers(system, id)
    const ended = ledgerEntries.filter(({ row }) => row && ['handled', 'discarded'].includes(stateNameOfRow(row)))
    if (!newNames.every((newName) => ended.some((one) => one.name === newName))) return false
  }
  return true
}
