import { errorName } from '../../base/errors.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'

/**
 * - `held`: the command is about to remove a dead letter that holds its group.
 * - `resuming`: it has begun to resume the groups.
 * - `resumed`: one more group needs nothing further.
 * - `ended`: it tries no more groups.
 */
export type ResumptionStep = 'held' | 'resuming' | 'resumed' | 'ended'

/** The held groups that one `discard` or `forget` has to resume. The caller can read it at any time, even after an error. */
export type Resumption = {
  /** Call this before the write that removes the letters, because that write can succeed without a response. */
  readonly add: (letters: readonly DeadLetter[]) => void
  /** Replaces the remaining groups with those of `letters`, and begins to resume them. */
  readonly begin: (letters: readonly DeadLetter[]) => void
  readonly finish: (letter: DeadLetter, wasWoken: boolean) => void
  readonly end: () => void
  /** One letter for each group that is not resumed yet. */
  readonly remaining: () => readonly DeadLetter[]
  /** The number of groups whose next event was sent. */
  readonly woken: () => number
}

export const holdKey = ({ ledger, hold }: DeadLetter): string => `${ledger.tableName} ${hold}`

export function createResumption(onStep: (step: ResumptionStep) => void = () => {}): Resumption {
  const groups = new Map<string, DeadLetter>()
  let woken = 0
  const add = (letters: readonly DeadLetter[], step: ResumptionStep): void => {
    for (const letter of letters) if (letter.hold !== undefined) groups.set(holdKey(letter), letter)
    if (groups.size > 0) onStep(step)
  }

  return {
    add: (letters) => add(letters, 'held'),
    begin: (letters) => {
      groups.clear()
      add(letters, 'resuming')
    },
    finish: (letter, wasWoken) => {
      groups.delete(holdKey(letter))
      if (wasWoken) woken += 1
      onStep('resumed')
    },
    end: () => onStep('ended'),
    remaining: () => [...groups.values()],
    woken: () => woken,
  }
}

/** Whether a request failed only because it was cut off after `signal`. The call then reports what it has done. */
export function wasCutOff(error: unknown, signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true && errorName(error) === 'AbortError'
}
