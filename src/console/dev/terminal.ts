import type { Clock } from '../../base/clock.ts'
import type { Thrown } from '../../base/thrown.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { escapeBidi, printable } from '../../ops/printable.ts'
import { type HandlerResult, stackOf } from '../views/describe-state.ts'
import { createRepeats } from './repeats.ts'

/** What `dev` prints. After `stop`, it prints nothing: `dev` then ends handlers that are running, and that is expected. */
export type Terminal = {
  readonly print: (text: string) => void
  /** Prints how a handler has ended. */
  readonly result: (eventId: string, ms: number, result: HandlerResult) => void
  readonly stop: () => void
}

/** A stack is printed again after this time, in ms. By then, the first one may have scrolled away. */
const STACK_MS = 60_000

/**
 * `folds`: a person reads it, so lines that repeat are counted. Scripts wait for the line of an event, so without
 * `folds`, only the waits for a rate limit and between pages are counted.
 */
export function createTerminal(clock: Clock, write: (text: string) => void, folds: boolean): Terminal {
  let isStopped = false
  const print = (text: string): void => {
    // The output of handlers keeps its other control characters, because loggers use them for colors.
    if (!isStopped) write(escapeBidi(text))
  }
  const repeats = createRepeats(clock, print)
  const stacks = new Map<string, number>()
  const isNew = (stack: string): boolean => {
    for (const [known, at] of stacks) if (clock.now() - at >= STACK_MS) stacks.delete(known)
    if (stacks.has(stack)) return false
    stacks.set(stack, clock.now())
    return true
  }
  return {
    // The stream of a program's output may end in the middle of a line.
    print: (text) => (folds && isOneLine(text) ? repeats.print(text.trimEnd(), text) : print(text)),
    result: (eventId, ms, { name, text, textWithoutPages = text, failure, thrown, stateName }) => {
      // Scripts wait for `: done`, which earlier releases print here.
      const printed = (result: string): string =>
        stateName === 'handled' ? `done${result.slice(stateName.length)}` : result
      const why = failure === undefined ? '' : `: ${failure}`
      // The stored reason does not name a class that only extends `Error`.
      const { name: kind = 'Error' } = thrown ?? {}
      const thrownAs = /^(Outbox)?Error$/.test(kind) || failure?.startsWith(kind) ? '' : `  thrown as ${kind}\n`
      const line = `${eventId.slice(0, 8)} ${name} (${ms} ms): ${printed(text)}${why}\n${thrownAs}`
      const cause = failure === undefined ? '' : `: ${failureKind(failure.split('\n')[0] ?? '')}`
      const stack = stackOf(thrown).map((frame) => `  ${frame}\n`)
      const isPlanned = stateName === 'waiting' && failure === undefined
      if (stack.length > 0 && isNew(`${name}${cause}${stackOf(thrown && withoutIds(thrown))}`))
        print(printable(line + stack.join('')))
      else if (folds || isPlanned)
        repeats.print(printable(`${name}: ${printed(textWithoutPages)}${cause}`), printable(line))
      else print(printable(line))
    },
    stop: () => {
      repeats.stop()
      isStopped = true
    },
  }
}

function isOneLine(text: string): boolean {
  return text.indexOf('\n') === text.length - 1 && text.trim() !== ''
}

/** Two errors have the same stack even if the messages of their causes name different ids. */
function withoutIds(thrown: Thrown): Thrown {
  return { ...thrown, causes: thrown.causes.map((cause) => ({ ...cause, message: failureKind(cause.message) })) }
}
