import type { RowSummary } from '../row-summary.ts'
import { stateNameInListing } from '../state-names.ts'
import type { Resolution } from '../stored-messages/resolve-letters.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import { type NameHistory, namesOfWorker, newNamesOf } from '../wiring/name-history.ts'
import type { ActionRun } from './letter-run.ts'

/*
 * The last step of a rename discards the former name's retries, which its new names have taken over. A dead letter that
 * is still there has not moved, so no new name has its work. That command therefore keeps it. A discard with `ids`,
 * with `parked` as for a removal, or without `retrying` drops it.
 */

export async function keepUnmovedLetter(run: ActionRun, letter: DeadLetter): Promise<Resolution | undefined> {
  const { name, item } = letter
  if (!isLastStep(run) || !['dead', 'redriven'].includes(stateNameInListing(item))) return undefined
  const history = await run.names.historyOf(letter)
  return history && keepIfRenamed(history, name, item.type ?? '')
}

/** The same for a worker's dead outbox row. */
export async function keepUnmovedRow(run: ActionRun, row: RowSummary): Promise<Resolution | undefined> {
  if (!isLastStep(run)) return undefined
  const { worker, absent } = await run.absence.ofRow(row)
  return worker && absent.map((name) => keepIfRenamed(namesOfWorker(worker), name, row.type ?? '')).find(Boolean)
}

function isLastStep({ action, select, retrying = false, parked }: ActionRun): boolean {
  const isByHandler = select.handler !== undefined && select.ids === undefined && select.cause === undefined
  return action === 'discard' && retrying && !parked && isByHandler
}

function keepIfRenamed(history: NameHistory, name: string, type: string): Resolution | undefined {
  const newNames = history.takersOf(type).includes(name) ? [] : newNamesOf(history, name, type)
  if (newNames.length === 0) return undefined
  return {
    outcome: 'kept',
    note: `it has not moved to a new name. Redrive it with --as ${newNames.join(' or --as ')}. If no handler needs it, discard it without --retrying`,
  }
}
