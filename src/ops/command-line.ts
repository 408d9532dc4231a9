import { shellQuote } from '../base/words.ts'

/* Builds the CLI commands that are printed for the user to copy. Also used in the browser. */

/**
 * Flag values, keyed by name without `--`. An array repeats the flag, `true` prints it without a value, and `false` or
 * undefined omits it.
 */
export type Flags = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>

/**
 * Builds a shell-quoted command such as `show shop --group 'a b'`. It leaves out the program name, and the flags that
 * say which deployment to connect to.
 */
export function commandLine(name: string, args: readonly string[] = [], flags: Flags = {}): string {
  const words = args.map((arg) => ` ${shellQuote(arg)}`).join('')
  return args.some(looksLikeFlag) ? `${name}${asFlags(flags)} --${words}` : name + words + asFlags(flags)
}

/** Formats flags as shell-quoted text, each with a leading space. */
export function asFlags(flags: Flags): string {
  const words = Object.entries(flags).flatMap(([name, value = false]) => {
    if (typeof value === 'boolean') return value ? [` --${name}`] : []
    const values = [...new Set([value].flat())].map(String)
    return values.map((one) => ` --${name}${looksLikeFlag(one) ? '=' : ' '}${shellQuote(one)}`)
  })
  return words.join('')
}

/**
 * Adds `systemFlags`, which say which deployment to connect to, to the result of {@link commandLine}. If the command
 * has an unquoted `--` separator, the flags go before it.
 */
export function withSystemFlags(command: string, systemFlags: string): string {
  const [head, tail] = splitAtSeparator(command)
  return head + systemFlags + tail
}

/** Splits the result of {@link commandLine} before its unquoted `--` separator. Without one, the tail is empty. */
export function splitAtSeparator(command: string): readonly [head: string, tail: string] {
  const [head = ''] = /^(?:\$'(?:\\.|[^'\\])*'|'[^']*'|\\.|(?! -- ).)*/s.exec(command) ?? []
  return [head, command.slice(head.length)]
}

/** Where to add a flag to a command that has a separator. After it, a flag would be read as a name. */
export const BEFORE_SEPARATOR = 'before the separator `--`'

/** Returns the complete command line, ready to paste into a shell. */
export function fullCommand(command: string, systemFlags = ''): string {
  return `dynamodb-outbox ${withSystemFlags(command, systemFlags)}`
}

function looksLikeFlag(word: string): boolean {
  return word.startsWith('-')
}
