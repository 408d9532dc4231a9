import { invalidSetting } from '../base/options.ts'
import { selectsHandler } from './system.ts'

/** A filter value: one name, or an array of alternatives. A string such as `'a,b'` is one name. */
export type OneOrMany = string | readonly string[]

/** Converts one name or a list of names to an array without duplicates. Returns `[]` for undefined. */
export function valuesOf(names: OneOrMany | undefined): readonly string[] {
  return names === undefined ? [] : [...new Set([names].flat())]
}

/** Whether any of `names` satisfies `fits`. Returns true if `names` is undefined, which means no filter. */
export function anyOf(names: OneOrMany | undefined, fits: (name: string) => boolean): boolean {
  if (names === undefined) return true
  return typeof names === 'string' ? fits(names) : names.some(fits)
}

/** Checks each name. Throws `INVALID_SETTING` for an empty list, which could be read as "all" or as "none". */
export function checkOneOrMany(path: string, names: OneOrMany | undefined, check: (name: string) => unknown): void {
  if (Array.isArray(names) && names.length === 0) throw invalidSetting(path, 'must not be an empty list')
  for (const name of valuesOf(names)) check(name)
}

/**
 * Returns the handler and consumer names to query in the ledger's GSI, without overlaps. For example, `shop/mail` is
 * dropped if the consumer `shop` is also listed. `[undefined]` means all handlers. The result is sorted, so that
 * pagination cursors stay valid between calls.
 */
export function handlerRanges(handlers: OneOrMany | undefined): readonly (string | undefined)[] {
  if (handlers === undefined) return [undefined]
  const names = valuesOf(handlers)
  return names.filter((name) => !names.some((other) => other !== name && selectsHandler(other, name))).sort()
}
