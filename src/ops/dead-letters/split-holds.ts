import { forEachConcurrently } from '../../base/pool.ts'
import type { Resolution } from '../stored-messages/resolve-letters.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import type { LetterRun } from './letter-run.ts'

/*
 * After a split, the events of a hold move together. If the first one moved alone, its message would wait ten minutes for
 * the handler of the next one. The replay that the next one needs would be queued behind that message.
 */

export const STAYS_WITH_HOLD: Resolution = {
  outcome: 'kept',
  note: 'another new name still lacks other events of its held group, which moves as a whole',
}

const CONCURRENT_READS = 8

/** Returns a function that tells whether another new name lacks this event, or a chosen one of its hold. */
export function createSplitCheck({ as, chosen, names, signal }: LetterRun): (letter: DeadLetter) => Promise<boolean> {
  if (as === undefined) return async () => false

  const keyOf = ({ ledger, hold }: DeadLetter): string => `${ledger.tableName} ${hold}`
  const members = Map.groupBy(chosen, keyOf)
  const holds = new Map<string, Promise<boolean>>()

  const isAnyKept = async (letters: readonly DeadLetter[]): Promise<boolean> => {
    let isKept = false
    await forEachConcurrently(letters, CONCURRENT_READS, async (letter) => {
      if (isKept || signal?.aborted || (await names.isKeptForSplit(letter))) isKept = true
    })
    return isKept
  }

  return (letter) =>
    letter.hold === undefined
      ? names.isKeptForSplit(letter)
      : holds.getOrInsertComputed(keyOf(letter), (key) => isAnyKept(members.get(key) ?? [letter]))
}
