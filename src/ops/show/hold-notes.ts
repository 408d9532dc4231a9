import { holdText, summarizeHold } from '../../base/held-group.ts'
import { isDone } from '../../ledger/format/state.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { listHoldsAround } from '../holds/list-holds.ts'
import { readWorkerHolds } from '../holds/worker-holds.ts'
import type { PauseState } from '../pause/pause.ts'
import { adviceFor, withPauses } from '../pause/paused-letters.ts'
import type { CheckedSystem } from '../system.ts'
import type { SkippedChecks } from '../unchecked.ts'
import { handlersOf } from '../wiring/handler-names.ts'
import type { Recipients } from '../wiring/recipients.ts'
import { readWorkers } from '../wiring/workers.ts'
import type { EventNote } from './event-notes.ts'
import { findFirstInLine } from './waits-behind.ts'

/** Describes each hold that the event is in, and what releases it. */
export async function readHoldNotes(
  system: CheckedSystem,
  { ledgerEntries, row: own }: FoundEvent,
  recipients: Recipients,
  unchecked: SkippedChecks,
  readingPauses: Promise<readonly PauseState[]>,
): Promise<readonly EventNote[]> {
  const held = ledgerEntries.filter(({ row }) => row?.hold !== undefined && !isDone(row))
  const oneForEachHold = new Map(held.map((entry) => [`${entry.ledger.tableName} ${entry.row?.hold}`, entry]))

  const listed = await Promise.all(
    Array.from(oneForEachHold.values(), async (one) =>
      (await listHoldsAround(system, one, unchecked)).filter(({ id }) => id === one.row?.hold),
    ),
  )
  const first = own?.summary.state === 'worker' ? await findFirstInLine(system, own.summary) : own?.summary
  const ofWorkers = await readWorkerHolds(system, first === undefined ? [] : [first])
  const heads = listed.flat().map(({ head }) => head.item)
  const holds = withPauses([...listed.flat().map(summarizeHold), ...ofWorkers], heads, await readingPauses)

  const workers = ofWorkers.length === 0 ? [] : await readWorkers(system, recipients, unchecked)
  const deployed = [...recipients.all, ...workers].flatMap(handlersOf)
  return holds.map((hold) => ({ text: `${holdText(hold)}. ${adviceFor(hold, deployed).text}.` }))
}
