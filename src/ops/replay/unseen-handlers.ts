import { consumerPart } from '../system.ts'
import { lastManifestWith } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/**
 * Returns the handlers for which `replay --missing` lets the consumer look for former names. A handler is *unseen* if no
 * deployment lists it, and it has never run. Only the consumer then knows whether it was added, or has replaced another.
 */
export function unseenHandlers(
  consumer: WiredConsumer,
  { handlers = [], missing, force }: ReplayOptions,
): readonly string[] {
  const { lastRun } = consumer
  if (!missing || force || consumer.handlers !== undefined || lastRun === undefined) return []

  return [...new Set(handlers)].filter(
    (name) => consumerPart(name) === lastRun.name && lastManifestWith(consumer, name) === undefined,
  )
}

export function uncheckedRename(name: string): string {
  return `whether ${name} has replaced another handler: it has not run yet. If it has replaced one, each event that the other has finished becomes a dead letter`
}
