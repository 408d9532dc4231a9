import { stateNameOfRow } from '../../ops/planned-waits.ts'
import { listRetries } from '../../ops/show/list-retries.ts'
import type { AbsentHandler } from '../../ops/status/absent-steps.ts'
import { readFromAllLedgers } from '../../ops/store/read-event.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { ifAllowed } from '../../ops/unchecked.ts'

/** Each costs a query for each ledger, in each poll. */
const MAX_RETRIES = 100

/**
 * `status` only counts, so it advises to wait for a former name's retries until they are late. But if a new name has
 * handled or discarded each of these events, no message is left to wait for, and the next step is the last one.
 */
export async function skipEndedRetries(system: CheckedSystem, handler: AbsentHandler): Promise<AbsentHandler> {
  if (handler.next.step !== 'wait') return handler
  const hasEnded = await ifAllowed(haveAllEnded(system, handler), '', new Set())
  return hasEnded ? { ...handler, next: { step: 'discard' } } : handler
}

async function haveAllEnded(system: CheckedSystem, { name, newNames }: AbsentHandler): Promise<boolean> {
  const { items, next, unchecked } = await listRetries(system, { handler: name, limit: MAX_RETRIES })
  if ((next ?? unchecked) !== undefined) return false

  for (const { id } of items) {
    const { ledgerEntries } = await readFromAllLedgers(system, id)
    const states = ledgerEntries.flatMap((one) =>
      one.row && newNames.includes(one.name) ? stateNameOfRow(one.row) : [],
    )
    if (states.length === 0 || states.some((state) => state !== 'handled' && state !== 'discarded')) return false
  }
  return true
}
