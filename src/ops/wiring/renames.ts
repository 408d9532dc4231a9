import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { historyOf } from './version-history.ts'

/** Two names that may belong to one handler. `other` has received an event that `name` has not finished. */
export type Rename = { readonly name: string; readonly other: string }

/**
 * Pairs each of `names` with those of `others` that may be the same handler. Renames are not recorded, so any two
 * handlers of an event type count if no consumer version has had both.
 */
export function possibleRenames(
  consumer: { readonly manifests: readonly Manifest[] },
  type: string,
  names: readonly string[],
  others: readonly string[],
): readonly Rename[] {
  return historyOf(consumer)
    .ofType(type)
    .handlers.filter(({ name }) => names.includes(name))
    .flatMap(({ name, beside }) => others.filter((other) => !beside.has(other)).map((other) => ({ name, other })))
}

/**
 * Returns the names that count as renamed. If they outnumber the other names, at least one is a new handler. Nothing
 * shows which one, so none is returned.
 */
export function renamedAmong(renames: readonly Rename[]): readonly string[] {
  const names = new Set(renames.map(({ name }) => name))
  return names.size > new Set(renames.map(({ other }) => other)).size ? [] : [...names]
}
