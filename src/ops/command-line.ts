import { shellWord } from './words.ts'

/* Every command that is printed to be pasted is built here. This file also runs in the browser. */

/** By their names without `--`. A list repeats its flag, `true` is a flag without a value, and others are left out. */
export type Flags = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>

/** A command without the program's name and the system, such as `show shop --group 'a b'`. */
export function commandLine(name: string, args: readonly string[] = [], flags: Flags = {}): string {
  const words = args.map((arg) => ` ${shellWord(arg)}`).join('')
  return args.some(looksLikeFlag) ? `${name}${asFlags(flags)} --${words}` : name + words + asFlags(flags)
}

/** Flags as text that a shell reads back, each with a space in front. */
export function asFlags(flags: Flags): string {
  const words = Object.entries(flags).flatMap(([name, value = false]) => {
    if (typeof value === 'boolean') return value ? [` --${name}`] : []
    const values = [...new Set([value].flat())].map(String)
    return values.map((one) => ` --${name}${looksLikeFlag(one) ? '=' : ' '}${shellWord(one)}`)
  })
  return words.join('')
}

/** Adds the flags that name a system to a {@link commandLine}. They must stand before a `--` that is not in quotes. */
export function inSystem(command: string, systemFlags: string): string {
  const [head = ''] = /^(?:\$'(?:\\.|[^'\\])*'|'[^']*'|\\.|(?! -- ).)*/s.exec(command) ?? []
  return head + systemFlags + command.slice(head.length)
}

/** The whole line for a shell. */
export function pastable(command: string, systemFlags = ''): string {
  return `dynamodb-outbox ${inSystem(command, systemFlags)}`
}

function looksLikeFlag(word: string): boolean {
  return word.startsWith('-')
}
