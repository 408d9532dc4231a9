import { PACKAGE_VERSION } from '../../base/version.ts'
import { consumerPart } from '../system.ts'
import { lastManifestWith } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/**
 * Returns the handlers for which `replay --missing` lets the consumer look for former names. A handler is *unseen* if no
 * deployment lists it, and it has never run. Only the consumer then knows whether it was added, or has replaced another.
 *
 * An older release would run such a message unchecked, so the consumer must have run this one.
 */
export function unseenHandlers(
  consumer: WiredConsumer,
  { handlers = [], missing, force }: ReplayOptions,
): readonly string[] {
  const { lastRun } = consumer
  if (!missing || force || consumer.handlers !== undefined) return []
  if (lastRun?.packageVersions?.[PACKAGE_VERSION] === undefined) return []

  return [...new Set(handlers)].filter(
    (name) => consumerPart(name) === lastRun.name && lastManifestWith(consumer, name) === undefined,
  )
}

export function unseenWarning(name: string): string {
  return `If ${name} has replaced another handler, it skips the events that the other one has finished. Once it has run, a new dry run counts those.`
}
