import { shellWord } from '../ops/words.ts'
import { type Io, usageError } from './io.ts'
import { renderLines } from './render.ts'

/* Flags that select events. `collect` reads them, so each has all the values that were typed. */

type Values = Readonly<Record<string, readonly string[] | undefined>>

/** How a command takes several values: by a repeated flag, or by one run for each. */
type Several = 'repeat' | 'one-by-one'

/** Throws a usage error for a repeated selection. A command that destroys data must not take more than it did before. */
export function refuseRepeated(command: string, flags: Values): void {
  const [flag] = Object.entries(flags).find(([, values = []]) => values.length > 1) ?? []
  if (flag !== undefined) throw usageError(`${command} takes only one --${flag}. Run it once for each value.`)
}

/** The last value of a flag that names one thing. If there are others, it says so. */
export function lastOf(io: Io, flag: string, values: readonly string[] = []): string | undefined {
  const last = values.at(-1)
  if (last !== undefined && values.length > 1)
    io.err(`--${flag} takes one value here. Only the last one is used: ${shellWord(last)}.\n`)
  return last
}

/** Says which values matched nothing, and for one with a comma, how to give several. */
export function unmatchedHints(unmatched: Values, several: Several): readonly string[] {
  return Object.entries(unmatched).flatMap(([flag, values = []]) =>
    values.map((value) => `! Nothing matches --${flag} ${shellWord(value)}.${commaHint(flag, value, several)}`),
  )
}

/** Empty if the value has no comma. Otherwise it begins with a space. */
export function commaHint(flag: string, value: string, several: Several): string {
  if (!value.includes(',')) return ''
  const parts = value.split(',').flatMap((part) => (part.trim() === '' ? [] : `--${flag} ${shellWord(part.trim())}`))
  const how = several === 'repeat' ? `repeat the flag: ${parts.join(' ')}` : 'run the command once for each'
  return ` A comma is part of a name. For several, ${how}.`
}

/** With `--json`, standard output has only the document. */
export function printHints(io: Io, { json }: { readonly json?: boolean }, hints: readonly string[]): void {
  const print = json ? io.err : io.out
  if (hints.length > 0) print(renderLines(hints, io.columns))
}
