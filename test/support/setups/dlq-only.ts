import type { Ledger } from '../../../src/ledger/ledger.ts'

/** A ledger that stores no messages, so that each dead letter is only in the DLQ. */
export function withoutStoredLetters(ledger: Ledger): Ledger {
  const no = async () => false
  const nothing = async () => undefined
  const letters: Ledger['letters'] = {
    ...ledger.letters,
    isForgotten: no,
    isEnded: no,
    raiseAlarm: nothing,
    drop: nothing,
    closeMoved: nothing,
    store: async () => ({ status: 'written' }),
  }
  return { ...ledger, letters }
}
