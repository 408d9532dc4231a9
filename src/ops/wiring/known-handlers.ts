import type { Manifest } from '../../ledger/dynamo-manifests.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { Recipients } from './recipients.ts'
import { takers } from './version-history.ts'

/** `isCurrent`: the newest version of its consumer or worker has it. */
export type KnownHandler = { readonly name: string; readonly ledger: LedgerTable; readonly isCurrent: boolean }

type Version = { readonly manifest: Manifest; readonly ledger: LedgerTable; readonly isCurrent: boolean }

const known = new WeakMap<Recipients, Map<string, readonly KnownHandler[]>>()

/** Each handler that takes this type in any version that has run, even without a route. */
export function handlersOfType(recipients: Recipients, type: string): readonly KnownHandler[] {
  const types = known.get(recipients) ?? new Map<string, readonly KnownHandler[]>()
  const handlers = types.get(type) ?? findHandlers(versionsOf(recipients), type)
  known.set(recipients, types.set(type, handlers))
  return handlers
}

function findHandlers(versions: readonly Version[], type: string): readonly KnownHandler[] {
  const handlers = new Map<string, KnownHandler>()
  for (const { manifest, ledger, isCurrent } of versions)
    for (const name of takers([manifest], type)) {
      const key = `${ledger.tableName} ${name}`
      if (!handlers.get(key)?.isCurrent) handlers.set(key, { name, ledger, isCurrent })
    }
  return [...handlers.values()]
}

function versionsOf({ all, others }: Recipients): readonly Version[] {
  const newest = ({ name, ledger }: Recipients['others'][number]): Manifest | undefined =>
    others.find((one) => one.name === name && one.ledger.tableName === ledger.tableName)
  return [
    ...all.flatMap(({ manifests, current, ledger }) =>
      manifests.map((manifest) => ({ manifest, ledger, isCurrent: manifest === current })),
    ),
    ...others.map((manifest) => ({ manifest, ledger: manifest.ledger, isCurrent: manifest === newest(manifest) })),
  ]
}

/** The longest time for which a consumer or worker has kept its rows in this ledger, in seconds. */
export function longestKeep(recipients: Recipients, { tableName }: LedgerTable): number {
  const versions = versionsOf(recipients).filter(({ ledger }) => ledger.tableName === tableName)
  return Math.max(0, ...versions.map(({ manifest }) => manifest.keepSeconds))
}
