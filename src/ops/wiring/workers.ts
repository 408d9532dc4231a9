import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { handlersOf } from './handler-names.ts'
import type { DeployedConsumers, WiredConsumer } from './wiring.ts'

/** The versions of one worker. A worker stores its manifest when it starts, so they are never outdated. */
export type WiredWorker = {
  readonly name: string
  /** Undefined if none of its versions has stored the source. */
  readonly source: string | undefined
  readonly ledger: LedgerTable
  /** Most recently seen first. */
  readonly manifests: readonly Manifest[]
  readonly nextVersion: Manifest | undefined
}

type Others = Pick<DeployedConsumers, 'others'>

/** Returns one worker for each ledger, name and source. Workers of one name can have other handlers for each source. */
export function workersIn({ others }: Others): readonly WiredWorker[] {
  const withoutQueue = others.filter(({ queueUrl }) => queueUrl === undefined)
  const byName = Map.groupBy(withoutQueue, ({ ledger, name }) => `${ledger.tableName} ${name}`)

  return [...byName.values()].flatMap((all) => {
    const stored = [...new Set(all.flatMap(({ source }) => source ?? []))]
    return (stored.length === 0 ? [undefined] : stored).flatMap((source): WiredWorker | [] => {
      const manifests = all.filter((one) => isOfSource(one, source, all))
      const [last] = manifests
      return last === undefined ? [] : { name: last.name, source, ledger: last.ledger, manifests, nextVersion: last }
    })
  })
}

/** A manifest without a source counts for each one, unless its version has since stored only others. */
function isOfSource(manifest: Manifest, source: string | undefined, all: readonly Manifest[]): boolean {
  if (manifest.source !== undefined) return manifest.source === source

  const sources = all.flatMap((one) => (one.version === manifest.version ? (one.source ?? []) : []))
  return sources.length === 0 || sources.some((one) => one === source)
}

/** The names of all handlers that the consumers and workers have now. */
export function deployedHandlers(
  consumers: readonly Pick<WiredConsumer, 'handlers' | 'nextVersion'>[],
  { others }: Others,
): readonly string[] {
  return [...consumers, ...workersIn({ others })].flatMap(handlersOf)
}
