import type { Clock } from '../../base/clock.ts'
import type { ErrorChain } from '../../base/thrown.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { escapeBidi, printable } from '../../ops/printable.ts'
import { type HandlerResult, stackOf } from '../views/describe-state.ts'
import { createRepeatFilter } from './repeat-filter.ts'

/**
 * The output of `dev`. It is muted after `stop`, to hide the expected errors of handlers that are killed during
 * shutdown.
 */
export type Terminal = {
  readonly print: (text: string) => void
  /** Prints the outcome of one handler for one event, such as done, retrying or dead. */
  readonly result: (eventId: string, ms: number, result: HandlerResult) => void
  readonly stop: () => void
}

/**
 * After printing a stack trace, `dev` omits identical traces for this many milliseconds. It then prints the trace
 * again, because the first may have scrolled out of view.
 */
const STACK_MS = 60_000

/**
 * Creates the terminal output of the `dev` command. If `folds` is true, repeated lines are collapsed into a count.
 *
 * If `folds` is false, each handler result gets its own line, because scripts may wait for that line. Routine "waiting"
 * results, such as for a rate limit, are collapsed in both cases.
 */
export function createTerminal(clock: Clock, write: (text: string) => void, folds: boolean): Terminal {
  let isStopped = false
  const print = (text: string): void => {
    // Escape Unicode's bidirectional control characters, which can reorder the displayed text. Leave other control
    // characters alone, because loggers use them for colors.
    if (!isStopped) write(escapeBidi(text))
  }
  const repeats = createRepeatFilter(clock, print)

  const stacks = new Map<string, number>()
  const isNew = (stack: string): boolean => {
    for (const [known, at] of stacks) if (clock.now() - at >= STACK_MS) stacks.delete(known)
    if (stacks.has(stack)) return false
    stacks.set(stack, clock.now())
    return true
  }

  return {
    // Collapse only complete single lines, because a chunk of output may end mid-line.
    print: (text) => (folds && isOneLine(text) ? repeats.print(text.trimEnd(), text) : print(text)),
    result: (eventId, ms, { name, text, textWithoutPages = text, failure, thrown, stateName }) => {
      const why = failure === undefined ? '' : `: ${failure}`
      // Print the error's class on its own line if the failure message does not start with it. That happens with a
      // subclass of `Error` that sets no `name`.
      const { name: kind = 'Error' } = thrown ?? {}
      const thrownAs = /^(Outbox)?Error$/.test(kind) || failure?.startsWith(kind) ? '' : `  thrown as ${kind}\n`
      const line = `${eventId.slice(0, 8)} ${name} (${ms} ms): ${text}${why}\n${thrownAs}`

      const cause = failure === undefined ? '' : `: ${failureKind(failure.split('\n')[0] ?? '')}`
      const stack = stackOf(thrown).map((frame) => `  ${frame}\n`)
      const isPlanned = stateName === 'waiting' && failure === undefined
      const hasNewStack = stack.length > 0 && isNew(`${name}${cause}${stackOf(thrown && withoutIds(thrown))}`)
      if (hasNewStack) print(printable(line + stack.join('')))
      else if (folds || isPlanned) repeats.print(printable(`${name}: ${textWithoutPages}${cause}`), printable(line))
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

/** Removes ids from the messages of an error's causes, so that otherwise identical stack traces compare as equal. */
function withoutIds(thrown: ErrorChain): ErrorChain {
  return { ...thrown, causes: thrown.causes.map((cause) => ({ ...cause, message: failureKind(cause.message) })) }
}
