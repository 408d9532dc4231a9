import { stripVTControlCharacters } from 'node:util'
import { OutboxError } from '../../base/errors.ts'
import type { Ending } from './script-ending.ts'

/** What a process has said before its end. `printed` is the end of its output, as long as no handler has run in it. */
export type LastWords = { ending?: Ending; printed?: string | undefined }

const ends = new WeakSet<object>()

const MAX_PRINTED = 2000
const PHASES = { loading: 'while it was loading', invoked: 'during the invocation', idle: 'between invocations' }

export const withPrinted = (printed: string | undefined, text: string): string | undefined =>
  printed === undefined ? undefined : (printed + text).slice(-MAX_PRINTED)

/** Describes the end of a function's process. `reason` is such as `SIGKILL` or `exit code 1`. */
export function processEndError(reason: string, phase: keyof typeof PHASES, { ending, printed }: LastWords): Error {
  const output = stripVTControlCharacters(printed ?? '').trim()
  const how =
    ending === undefined
      ? `The function's process ended ${PHASES[phase]}: ${reason}.`
      : `The code called process.exit with ${reason}.`
  const message =
    ending?.uncaught === undefined
      ? `${how}${output && `\nIt printed:\n${output}`}`
      : `An uncaught error ended the process: ${ending.uncaught}`

  const error = new OutboxError('UNAVAILABLE', message, { details: { reason } })
  ends.add(error)
  return ending === undefined ? error : Object.assign(error, { childStack: ending.stack })
}

export const isProcessEnd = (error: unknown): error is Error => ends.has(Object(error))
