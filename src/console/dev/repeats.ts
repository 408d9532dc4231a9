import type { Clock } from '../../base/clock.ts'
import { count } from '../../ops/words.ts'

/** If more texts of a kind come within one period, they are counted, and their number is printed at its end. */
const PRINTED = 5
const PERIOD_MS = 5000

export type Repeats = {
  /** Prints a text, or only counts it. `kind` is one line that stands for all such texts. */
  readonly print: (kind: string, text: string) => void
  /** Prints the numbers that are left. */
  readonly stop: () => void
}

/** Keeps thousands of equal lines from pushing the others out of the terminal. */
export function createRepeats(clock: Clock, print: (text: string) => void): Repeats {
  /** `isFlood`: there were too many in the period before, so none is printed in this one. */
  const kinds = new Map<string, { seen: number; unprinted: number; readonly isFlood: boolean }>()
  const stopped = new AbortController()
  let isTicking = false
  const flush = (): void => {
    for (const [kind, { seen, unprinted }] of [...kinds]) {
      if (unprinted > 0) print(`${count(unprinted, 'more time')}: ${kind}\n`)
      if (seen > PRINTED) kinds.set(kind, { seen: 0, unprinted: 0, isFlood: true })
      else kinds.delete(kind)
    }
  }
  const tick = async (): Promise<void> => {
    isTicking = true
    while (kinds.size > 0) {
      await clock.sleep(PERIOD_MS, stopped.signal)
      flush()
    }
    isTicking = false
  }
  return {
    print: (kind, text) => {
      const tally = kinds.get(kind) ?? { seen: 0, unprinted: 0, isFlood: false }
      kinds.set(kind, tally)
      tally.seen += 1
      if (tally.seen <= PRINTED && !tally.isFlood) print(text)
      else tally.unprinted += 1
      if (!isTicking) tick().catch(() => {})
    },
    stop: () => {
      stopped.abort()
      flush()
    },
  }
}
