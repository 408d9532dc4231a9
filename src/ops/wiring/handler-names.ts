import { OutboxError } from '../../base/errors.ts'
import { handlerNames } from '../../deployment/declaration.ts'
import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { selectsHandler } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import type { WiredConsumer } from './wiring.ts'

export type WithWarnings = {
  /** Possible mistakes that did not stop the call, such as a misspelled handler name. Absent if there are none. */
  readonly warnings?: readonly string[]
}

/**
 * Returns a consumer's handler names from the deployment's configuration. If that lists none, returns the names that
 * the consumer recorded in its ledger when it last ran.
 */
export function handlersOf({
  handlers,
  nextVersion,
}: Pick<WiredConsumer, 'handlers' | 'nextVersion'>): readonly string[] {
  return handlers ?? (nextVersion === undefined ? [] : handlerNames(nextVersion))
}

export function hasHandler(manifest: Manifest, name: string): boolean {
  return handlerNames(manifest).some((handler) => selectsHandler(name, handler))
}

/**
 * Returns the event types that a handler subscribes to in one consumer version. Undefined if that version lacks the
 * handler, or if its `decode` may change an event's type.
 */
export function typesIn(manifest: Manifest | undefined, name: string): readonly string[] | undefined {
  if (manifest === undefined || manifest.decodeFirst || !hasHandler(manifest, name)) return undefined
  return manifest.handlers.flatMap((one) => (selectsHandler(name, `${manifest.name}/${one.name}`) ? one.types : []))
}

/**
 * Returns a handler's event types from the deployment's configuration, or else as recorded in the ledger when the
 * handler last ran. Undefined if they are unknown.
 */
export function typesOfHandler(consumer: WiredConsumer, name: string): readonly string[] | undefined {
  if (consumer.decodeFirst) return undefined
  return typesIn(consumer.nextVersion, name) ?? typesIn(lastManifestWith(consumer, name), name)
}

/** Returns the deployed handlers of a consumer that take the type, or whose types are unknown. */
export function handlersTaking(consumer: WiredConsumer, type: string): readonly string[] {
  return handlersOf(consumer).filter((name) => typesOfHandler(consumer, name)?.includes(type) ?? true)
}

/** Returns the stored description (manifest) of the most recent consumer version that includes this handler. */
export function lastManifestWith({ lastRun, manifests = [] }: WiredConsumer, name: string): Manifest | undefined {
  return [lastRun, ...manifests].find((one) => one !== undefined && hasHandler(one, name))
}

/**
 * Checks that a handler exists in one of these consumers, before messages are sent to it. Throws `INVALID_SETTING` if
 * the deployment's configuration lists the handlers and this one is missing.
 *
 * Without that list, it relies on the handlers that the consumer recorded when it last ran. A newly deployed handler
 * would be missing there, so it only returns a warning.
 */
export function checkReceiver(consumers: readonly WiredConsumer[], name: string, unchecked: Unchecked): string[] {
  const known = consumers.flatMap(handlersOf)
  if (known.includes(name)) return []
  if (areDeclared(consumers)) throw undeclaredError(name, known, 'Nothing was sent.')
  if (known.length === 0) {
    unchecked.add(`whether ${name} exists: ${WHY_UNKNOWN}`)
    return []
  }
  return [
    `${name} was not a handler when its consumer last ran.${knownHandlersText(known)} Unless it was deployed since, each event waits 10 minutes, holds up its group, and becomes a dead letter.`,
  ]
}

export const WHY_UNKNOWN = 'no list of handlers was found. A consumer stores one when it first runs with this version'

export function areDeclared(consumers: readonly WiredConsumer[]): boolean {
  return consumers.length > 0 && consumers.every(({ handlers }) => handlers !== undefined)
}

export function undeclaredError(name: string, known: readonly string[], outcome: string): OutboxError {
  return new OutboxError(
    'INVALID_SETTING',
    `The deployment has no handler ${name}.${knownHandlersText(known)} ${outcome}`,
  )
}

const MAX_LISTED = 20

/** Lists the known handlers, as a suffix for a message. It begins with a space, and is empty if no handler is known. */
export function knownHandlersText(known: readonly string[]): string {
  const names = [...new Set(known)].sort()
  const listed = names.slice(0, MAX_LISTED).join(', ') + (names.length > MAX_LISTED ? ', …' : '')
  return names.length === 0 ? '' : ` Known handlers: ${listed}.`
}
