import { invalidSetting } from '../base/options.ts'
import { covers } from './system.ts'

/** One name, or a list that selects each of its names. A comma is part of a name. */
export type Several = string | readonly string[]

/** The names without duplicates. Empty for undefined. */
export function valuesOf(names: Several | undefined): readonly string[] {
  return names === undefined ? [] : [...new Set([names].flat())]
}

/** Whether one of `names` fits. Without names, everything does. */
export function anyOf(names: Several | undefined, fits: (name: string) => boolean): boolean {
  if (names === undefined) return true
  return typeof names === 'string' ? fits(names) : names.some(fits)
}

/** Checks each name. Throws `INVALID_SETTING` for an empty list, which could be read as "all" or as "none". */
export function checkSeveral(path: string, names: Several | undefined, check: (name: string) => unknown): void {
  if (Array.isArray(names) && names.length === 0) throw invalidSetting(path, 'must not be an empty list')
  for (const name of valuesOf(names)) check(name)
}

/**
 * The ranges of the index `open` that a selection of handlers needs, each handler in only one. Undefined stands for all
 * handlers. The order is fixed, so that a cursor fits the next call.
 */
export function handlerRanges(handlers: Several | undefined): readonly (string | undefined)[] {
  if (handlers === undefined) return [undefined]
  const names = valuesOf(handlers)
  return names.filter((name) => !names.some((other) => other !== name && covers(other, name))).sort()
}
