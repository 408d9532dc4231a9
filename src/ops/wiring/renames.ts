import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { consumerPart } from '../system.ts'
import { historyOf } from './version-history.ts'

/** Two names that may belong to one handler. `other` has received an event that `name` has not finished. */
export type Rename = { readonly name: string; readonly other: string }

/**
 * Pairs each of `names` with those of `others` that may be the same handler. Renames are not recorded, so any two
 * handlers of an event type count if no consumer version has had both. But if the consumer itself was renamed, a handler
 * that has kept its own name is paired only with itself.
 */
export function possibleRenames(
  consumer: { readonly manifests: readonly Manifest[] },
  type: string,
  names: readonly string[],
  others: readonly string[],
): readonly Rename[] {
  const { handlers } = historyOf(consumer).ofType(type)

  /** Whether the handler `one` also exists under the consumer name of `other`. */
  const hasTwin = (one: string, other: string): boolean => {
    const twin = `${consumerPart(other)}/${ownPart(one)}`
    return twin !== one && handlers.some(({ name }) => name === twin)
  }
  const mayBeOne = ({ name, other }: Rename): boolean =>
    ownPart(name) === ownPart(other) || !(hasTwin(name, other) || hasTwin(other, name))

  return handlers
    .filter(({ name }) => names.includes(name))
    .flatMap(({ name, beside }) => others.filter((other) => !beside.has(other)).map((other) => ({ name, other })))
    .filter(mayBeOne)
}

const ownPart = (name: string): string => name.slice(name.indexOf('/') + 1)

/**
 * Returns the names that count as renamed. If they outnumber the other names, at least one is a new handler. Nothing
 * shows which one, so none is returned.
 */
export function renamedAmong(renames: readonly Rename[]): readonly string[] {
  const names = new Set(renames.map(({ name }) => name))
  return names.size > new Set(renames.map(({ other }) => other)).size ? [] : [...names]
}
