import { checkOptions } from './options.ts'
import { consoleLogger } from './telemetry.ts'

/** The warnings that this process has printed. */
const printed = new Set<string>()

/**
 * Validates an options object like `checkOptions`, but logs a warning (once per process) for an unknown option instead
 * of throwing. Use it for functions that accepted unknown options in an earlier release, so that existing callers keep
 * working. Never use it for a function that changes data, because ignoring a misspelled option could change the wrong
 * data.
 */
export function checkOptionsLeniently(owner: string, options: object, allowed: Readonly<Record<string, true>>): void {
  const isObject = typeof options === 'object' && options !== null
  const unknown =
    isObject && !(Symbol.iterator in options) && Object.keys(options).filter((name) => !Object.hasOwn(allowed, name))
  if (!unknown || unknown.length === 0) {
    checkOptions(owner, options, allowed)
    return
  }

  checkOptions(owner, Object.fromEntries(Object.entries(options).filter(([name]) => !unknown.includes(name))), allowed)

  const names = unknown.map((name) => JSON.stringify(name)).join(', ')
  const said = unknown.length === 1 ? 'is not an option, and is ignored' : 'are not options, and are ignored'
  const message = `${owner}: ${names} ${said}; allowed are ${Object.keys(allowed).join(', ')}.`
  if (!printed.has(message)) consoleLogger.warn(message, {})
  printed.add(message)
}
