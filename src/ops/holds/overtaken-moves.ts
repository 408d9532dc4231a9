import type { HeldGroup } from '../../base/held-group.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import type { RowSummary } from '../row-summary.ts'
import { stateNameInListing } from '../state-names.ts'
import { rowItem } from '../stored-messages/dead-item.ts'
import { createOrderCheck } from '../stored-messages/overtaken.ts'
import { type DeadLetter, readStoredLetters } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem } from '../system.ts'
import { type CurrentNames, readCurrentNames } from '../wiring/current-names.ts'
import { bypassingConsumer, findBypasser } from './bypassed-holds.ts'

/*
 * Would `redrive --as` keep all dead letters of a former name, because later events have overtaken them? The advice must
 * then ask for a decision, because that command changes nothing.
 */

/** How many dead letters of one name are checked. The check ends at the first one that can move. */
const SAMPLE = 20

/** `rows` are the dead rows of workers. */
type Stored = { readonly letters: readonly DeadLetter[]; readonly rows?: readonly RowSummary[] }

/** Adds `overtaken` to the names. It sends requests only for the dead letters of a name that has one new name. */
export async function withOvertaken(system: CheckedSystem, names: CurrentNames, stored: Stored): Promise<CurrentNames> {
  const overtaken = new Set<string>()
  for (const [name, [as, ...otherParts]] of names.newNames)
    if (as !== undefined && otherParts.length === 0 && (await areAllOvertaken(system, stored, name, as)))
      overtaken.add(name)
  return { ...names, overtaken }
}

/** For a caller that has no letters. It lists them only if one of the holds waits for a former name. */
export async function readNamesForHolds(system: CheckedSystem, holds: readonly HeldGroup[]): Promise<CurrentNames> {
  const names = await readCurrentNames(system)
  if (!holds.some(({ handler }) => names.newNames.has(handler))) return names
  return withOvertaken(system, names, await readStoredLetters(system, { unchecked: new Set() }))
}

async function areAllOvertaken(
  system: CheckedSystem,
  { letters, rows = [] }: Stored,
  name: string,
  as: string,
): Promise<boolean> {
  const items = letters.map(({ item }) => item)
  const checkOrder = createOrderCheck(system, items, as)

  const isLetterOvertaken = async (letter: DeadLetter): Promise<boolean> => {
    const bypassing = bypassingConsumer(system, letter, as)
    if (letter.item.group === undefined || (letter.hold !== undefined && bypassing === undefined)) return false
    const { overtaken, ahead } = await checkOrder(letter.item, letter)
    return (overtaken ?? (bypassing && findBypasser(bypassing, ahead))) !== undefined
  }
  const isRowOvertaken = async (row: RowSummary): Promise<boolean> =>
    !row.holds && (await checkOrder(rowItem(row))).overtaken !== undefined

  const ownLetters = letters.filter((one) => one.name === name && stateNameInListing(one.item) === 'dead')
  const ownRows = rows.filter(({ failure }) => handlerInFailure(failure) === name)
  for (const letter of ownLetters.slice(0, SAMPLE)) if (!(await isLetterOvertaken(letter))) return false
  for (const row of ownRows.slice(0, SAMPLE)) if (!(await isRowOvertaken(row))) return false
  return ownLetters.length + ownRows.length > 0
}
