import type { LedgerTable } from '../../ledger/format/items.ts'
import { readVersionLists } from '../../ledger/manifests/dynamo-versions.ts'
import { type ListedVersion, replacedBy } from '../../ledger/manifests/version-list.ts'
import type { Pause } from '../../ledger/pauses/dynamo-pauses.ts'
import { selectsHandler } from '../system.ts'

/*
 * Which handlers does a pause stop? Those that it names, and its *heirs*, which have taken the place of one of them. The
 * heirs come from the same lists and the same rule as in a consumer or worker.
 */

type Scope = Pick<Pause, 'name' | 'heirs'>

export function appliesTo({ name, heirs = [] }: Scope, handler: string): boolean {
  return selectsHandler(name, handler) || heirs.includes(handler)
}

/** Adds the heirs to the pauses of a ledger. It takes one query, and none without a pause. */
export async function withHeirs<One extends Scope>(
  ledger: LedgerTable,
  pauses: readonly One[],
): Promise<readonly One[]> {
  if (pauses.length === 0) return pauses
  const successions = (await readVersionLists(ledger)).flatMap(successionsIn)

  return pauses.map((pause) => {
    const isNamed = (handler: string): boolean => selectsHandler(pause.name, handler)
    const heirs = successions.flatMap(({ name, replaced }) => (replaced.some(isNamed) && !isNamed(name) ? name : []))
    return heirs.length === 0 ? pause : { ...pause, heirs: [...new Set(heirs)].sort() }
  })
}

type Succession = { readonly name: string; readonly replaced: readonly string[] }

function successionsIn(list: readonly ListedVersion[]): readonly Succession[] {
  const [current] = list
  if (current === undefined) return []

  // A claimer lists no types, because it takes any.
  const anyType = [...new Set(list.flatMap(({ handlers }) => handlers.flatMap(({ types = [''] }) => types)))]
  return current.handlers.map(({ name, types = anyType }) => ({
    name,
    replaced: types.flatMap((type) => replacedBy(list, current, name, type)),
  }))
}
