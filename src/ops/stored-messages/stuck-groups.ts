import type { DeadLetter } from './stored-letters.ts'

/** Remembers the events that a redrive has kept, so that it sends no later one past them. */
export type StuckGroups = {
  readonly add: (letter: DeadLetter) => void
  /** Whether an event was kept in this one's hold, or in its handler and group. Ask in the order of the group. */
  readonly has: (letter: DeadLetter) => boolean
}

export function createStuckGroups(): StuckGroups {
  const stuck = new Set<string>()
  const inHandler = ({ ledger, name, groupHash }: DeadLetter): string => `${ledger.tableName} ${name} ${groupHash}`
  const inHold = ({ ledger, hold }: DeadLetter): string => `${ledger.tableName} ${hold}`

  return {
    add: (letter) => {
      stuck.add(inHandler(letter))
      if (letter.hold !== undefined) stuck.add(inHold(letter))
    },
    // A parked event runs when its hold is released, even if it is not sent.
    has: (letter) => stuck.has(inHold(letter)) || (letter.item.state !== 'parked' && stuck.has(inHandler(letter))),
  }
}
