import type { LedgerTable } from '../../ledger/format/items.ts'
import { type Manifest, readManifests } from '../../ledger/manifests/dynamo-manifests.ts'
import { readVersionLists } from '../../ledger/manifests/dynamo-versions.ts'
import { type ListedVersion, mayHaveRunSince, replacedBy } from '../../ledger/manifests/version-list.ts'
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

/** Adds the heirs to the pauses of a ledger. It takes one or two queries, and none without a pause. */
export async function withHeirs<One extends Scope>(
  ledger: LedgerTable,
  pauses: readonly One[],
): Promise<readonly One[]> {
  if (pauses.length === 0) return pauses
  const lists = await readVersionLists(ledger)
  // A version that returns within half an hour does not move to the front of its list, but it renews its manifest.
  const hasJustChanged = lists.some(([, second]) => second !== undefined && mayHaveRunSince(second, ledger.clock.now()))
  const manifests = hasJustChanged ? await readManifests(ledger) : []
  const successions = lists.flatMap((list) => successionsIn(list, manifests))

  return pauses.map((pause) => {
    const isNamed = (handler: string): boolean => selectsHandler(pause.name, handler)
    const heirs = successions.flatMap(({ name, replaced }) => (replaced.some(isNamed) && !isNamed(name) ? name : []))
    return heirs.length === 0 ? pause : { ...pause, heirs: [...new Set(heirs)].sort() }
  })
}

type Succession = { readonly name: string; readonly replaced: readonly string[] }

/** `manifests` has the most recently seen first. */
function successionsIn(list: readonly ListedVersion[], manifests: readonly Manifest[]): readonly Succession[] {
  const [current = list[0]] = manifests.flatMap(({ version }) => list.filter(({ id }) => id === version))
  if (current === undefined) return []

  // A claimer lists no types, because it takes any.
  const anyType = [...new Set(list.flatMap(({ handlers }) => handlers.flatMap(({ types = [''] }) => types)))]
  return current.handlers.map(({ name, types = anyType }) => ({
    name,
    replaced: types.flatMap((type) => replacedBy(list, current, name, type)),
  }))
}
