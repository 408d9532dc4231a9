import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { consumerPart } from '../system.ts'
import { lastManifestWith } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/** An older release would run such a message unchecked. */
const FIRST_RELEASE = '0.19.0'

/**
 * Returns the handlers for which `replay --missing` lets the consumer look for former names. A handler is *unseen* if no
 * deployment lists it, and it has never run. Only the consumer then knows whether it was added, or has replaced another.
 */
export function unseenHandlers(
  consumer: WiredConsumer,
  { handlers = [], missing, force }: ReplayOptions,
): readonly string[] {
  const { lastRun } = consumer
  if (!missing || force || consumer.handlers !== undefined) return []
  if (lastRun === undefined || !checksUnseen(lastRun)) return []

  return [...new Set(handlers)].filter(
    (name) => consumerPart(name) === lastRun.name && lastManifestWith(consumer, name) === undefined,
  )
}

/** The release that ran last decides, because the consumer may have been rolled back to an older one. */
function checksUnseen({ packageVersions = {}, lastSeen }: Manifest): boolean {
  const [release = ''] = Object.entries(packageVersions).find(([, seen]) => seen === lastSeen) ?? []
  return release.localeCompare(FIRST_RELEASE, 'en', { numeric: true }) >= 0
}

export function uncheckedRename(name: string): string {
  return `whether ${name} has replaced another handler: it has not run yet. If it has replaced one, each event that the other has finished becomes a dead letter`
}
