import { MANIFEST_EVERY_MS, type Manifest } from '../../ledger/manifests/dynamo-manifests.ts'

/*
 * For each deployed version of a consumer, the ledger keeps an item that lists its handlers (a manifest) for 400 days.
 * A consumer can therefore have hundreds. This file summarizes them once, so that checking an event does not get slower
 * with their number. Times are in epoch milliseconds.
 */

/** The period in which a handler may have run, in epoch milliseconds. */
type HandlerLifetime = { readonly name: string; readonly from: number; readonly until: number }

type TypeHistory = {
  /** Every handler that subscribes to the event type in any consumer version. */
  readonly handlers: readonly HandlerLifetime[]
  /** The latest time at which a consumer version that ignores the event type may have run. */
  readonly ignoredUntil: number
}

export type VersionHistory = {
  readonly byVersion: ReadonlyMap<string, readonly Manifest[]>
  /**
   * The latest time at which the consumer may have run with `decodeFirst`. With that option, a custom `decode` function
   * can change event ids and types. So `verify` cannot find events delivered up to that time in the ledger.
   */
  readonly decodedUntil: number
  readonly shortestKeepSeconds: number
  /** Returns the handler history for one event type, or for all types if none is given. */
  readonly ofType: (type?: string) => TypeHistory
}

const histories = new WeakMap<readonly Manifest[], VersionHistory>()

/**
 * Summarizes a consumer's version history from the handler lists (manifests) that its versions have stored. The result
 * is cached per `manifests` array.
 */
export function historyOf({ manifests }: { readonly manifests: readonly Manifest[] }): VersionHistory {
  const history = histories.get(manifests) ?? summarize(manifests)
  histories.set(manifests, history)
  return history
}

function summarize(manifests: readonly Manifest[]): VersionHistory {
  const types = new Map<string | undefined, TypeHistory>()
  return {
    byVersion: Map.groupBy(manifests, ({ version }) => version),
    decodedUntil: ranUntil(manifests.filter(({ decodeFirst }) => decodeFirst)),
    shortestKeepSeconds: Math.min(...manifests.map(({ keepSeconds }) => keepSeconds)),
    ofType: (type) => {
      const history = types.get(type) ?? summarizeType(manifests, type)
      types.set(type, history)
      return history
    },
  }
}

function summarizeType(manifests: readonly Manifest[], type: string | undefined): TypeHistory {
  const uses = manifests.flatMap((manifest) => subscribedHandlers([manifest], type).map((name) => ({ name, manifest })))
  const handlers = [...Map.groupBy(uses, ({ name }) => name)].map(([name, own]): HandlerLifetime => {
    const versions = own.map(({ manifest }) => manifest)
    return { name, from: Math.min(...versions.map(({ firstSeen }) => firstSeen)), until: ranUntil(versions) }
  })
  return { handlers, ignoredUntil: ranUntil(manifests.filter((one) => type !== undefined && ignores(one, type))) }
}

/** The latest time at which any of these consumer versions may have run. Negative infinity for an empty list. */
function ranUntil(manifests: readonly Manifest[]): number {
  return Math.max(...manifests.map(({ lastSeen }) => lastSeen)) + MANIFEST_EVERY_MS
}

/** Whether this version drops events of the type. A handler for the type takes precedence over `ignore`. */
export function ignores(manifest: Manifest | undefined, type: string): boolean {
  return manifest?.ignore.includes(type) === true && subscribedHandlers([manifest], type).length === 0
}

/**
 * Returns the handlers in these consumer versions that subscribe to `type`, as `consumer/handler`. Without `type`,
 * returns all handlers.
 */
export function subscribedHandlers(manifests: readonly Manifest[], type?: string): readonly string[] {
  const names = manifests.flatMap(({ name, handlers }) =>
    handlers.filter(({ types }) => type === undefined || types.includes(type)).map((one) => `${name}/${one.name}`),
  )
  return [...new Set(names)]
}
