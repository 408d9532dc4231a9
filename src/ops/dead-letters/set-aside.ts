import { forEachConcurrently } from '../../base/pool.ts'
import { leaveHold } from '../../ledger/operations/change-ledger-entry.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { resumeHolds, stalledHolds } from '../holds/resume-holds.ts'
import type { HistoryEntry, RowSummary } from '../row-summary.ts'
import { isSelected } from '../selection.ts'
import { setDeadRowAside } from '../store/dynamo-row-changes.ts'
import { type DeadLetter, readStoredLetters, storedLetter } from '../stored-messages/stored-letters.ts'
import { type ActionRun, CHANGED, CONCURRENCY, LEFT, type LetterResult, PLANNED } from './letter-run.ts'
import { wasSeen } from './seen-letters.ts'

/*
 * What does `redrive --set-aside` do with a selected event? It runs no dead letter, so the copies stay in the DLQ, and
 * their alarm stays on.
 *
 *   1. Its handler is absent.    It leaves its hold as a dead letter, and so do that handler's other events in the hold.
 *   2. It is parked.             left. It runs when its group goes on.
 *   3. Otherwise.                kept
 */

const SET_ASIDE_REASON = 'set aside while its handler was not deployed'

const DONE: LetterResult = { outcome: 'done' }
const STILL_DEPLOYED: LetterResult = {
  outcome: 'kept',
  note: 'a handler that is deployed has given it up: redrive it without --set-aside, or discard it',
}

/** Sets consumers' dead letters aside, and resumes their groups. A second run resumes those that the first has missed. */
export async function setLettersAside(run: ActionRun, act: HistoryEntry): Promise<void> {
  const { system, select, dryRun, signal, resumption, warnings, report, seen } = run
  const { letters } = await readStoredLetters(system, { ...run, ids: select.ids })
  const chosen = await chooseAbsent(run, letters)

  for (const { item } of letters.filter((letter) => !chosen.has(letter)))
    report([item], isSelected(select, item) && item.state !== 'parked' ? STILL_DEPLOYED : LEFT)
  if (dryRun) {
    for (const { item, round } of chosen) report([item], { ...PLANNED, round })
    return
  }

  // Parked events first. While the dead letter is in the hold, no consumer begins to release them.
  const { parked = [], others = [] } = Object.groupBy(chosen, ({ item }) =>
    item.state === 'parked' ? 'parked' : 'others',
  )
  const setAside = async (letter: DeadLetter): Promise<void> => {
    if (signal?.aborted) return
    resumption.add([letter])
    const mayLeave = (found: LedgerEntry): boolean => wasSeen(seen, storedLetter(system, found))
    const hasLeft =
      letter.hold === undefined || (await leaveHold(letter.ledger, letter, SET_ASIDE_REASON, { act, mayLeave }))
    report([letter.item], hasLeft ? DONE : CHANGED)
  }
  await forEachConcurrently(parked, CONCURRENCY, setAside)
  await forEachConcurrently(others, CONCURRENCY, setAside)

  const stalled = stalledHolds(letters, select).filter((head) => head.item.state === 'parked' && !chosen.has(head))
  await resumeHolds(system, { resumption, warnings, left: resumption.remaining(), stalled })
}

/** Rule 1. */
async function chooseAbsent(
  { select, absence, seen }: ActionRun,
  letters: readonly DeadLetter[],
): Promise<ReadonlySet<DeadLetter>> {
  const absent: DeadLetter[] = []
  for (const letter of letters) if ((await absence.ofLetter(letter)) !== undefined) absent.push(letter)

  const placeOf = ({ tag, name, hold }: DeadLetter): string => (hold === undefined ? tag : `${name} ${hold}`)
  const places = new Set(absent.filter(({ item }) => isSelected(select, item)).map(placeOf))
  for (const letter of absent) if (!wasSeen(seen, letter)) places.delete(placeOf(letter))
  return new Set(absent.filter((letter) => places.has(placeOf(letter))))
}

/** Sets a selected dead row aside. Only that of a worker can have an absent handler. */
export async function setRowAside(
  { system, absence, dryRun }: ActionRun,
  row: RowSummary,
  act: HistoryEntry,
): Promise<LetterResult> {
  if (row.origin === undefined) return { outcome: 'kept', note: 'it has reached no handler, and holds no group' }

  const { absent, deployed, next } = await absence.ofRow(row)
  if (next === undefined) return { outcome: 'kept', note: 'the handlers of its worker are unknown: add --ledger-table' }
  if (absent.length === 0 || deployed.length > 0) return STILL_DEPLOYED
  if (dryRun) return PLANNED
  return (await setDeadRowAside(system, row, act)) === 'written' ? DONE : CHANGED
}
