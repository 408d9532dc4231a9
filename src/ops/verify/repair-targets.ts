import { isConsumerWide } from '../consumer-wide.ts'
import { shellQuote } from '../format.ts'
import { handlersOf, typesOfHandler } from '../wiring/handler-names.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { directRoutes } from '../wiring/unrouted.ts'
import { nextHandlers } from '../wiring/version-history.ts'
import type { Loss, VerifyContext } from './context.ts'

export type RepairTargets = {
  /** The handlers that a repair can resend the event to: they have not finished it, and are still deployed. */
  readonly handlers: readonly string[]
  /** Whether a repair resends the event at all. */
  readonly isSent: boolean
  /** Whether the repair reaches every handler that has yet to finish the event. */
  readonly isWhole: boolean
}

/**
 * Decides which handlers `verify --repair` resends a lost event to. It skips handlers that were removed, because a
 * message for such a handler would block its group for 10 minutes and then become a dead letter.
 *
 * A handler counts as removed only if the deployment's configuration lacks it, or the event's type for it.
 * Consumers also record their handlers in the ledger, but that list stays outdated until a new deployment first runs.
 */
export function repairTargetsOf(
  { recipients }: VerifyContext,
  { found, recipient, names, handlerRecords }: Loss,
): RepairTargets {
  const taking =
    names === undefined ? recipient.handlers : declaredSubscribers(recipient, recipients.routes, names.type)
  const hasMoved = (name: string): boolean => recipient.share?.isElsewhere(name, names?.type) === true

  // If no handler has seen the event, the repair message names no handlers. The consumer then runs whichever handlers
  // it has for the type, so a renamed handler gets the event too.
  if (handlerRecords.length === 0) {
    const isTaken = taking?.length !== 0 || found.handlers.some(hasMoved)
    const isSent = isTaken || (recipient.nextVersion?.ignore.includes(names?.type ?? '') ?? false)
    return { handlers: found.handlers, isSent, isWhole: isSent }
  }

  const handlers = found.handlers.filter(
    (name) => isConsumerWide(name) || hasMoved(name) || (taking?.includes(name) ?? true),
  )
  return { handlers, isSent: handlers.length > 0, isWhole: handlers.length === found.handlers.length }
}

/**
 * Returns the deployed handlers that may subscribe to an event type, or undefined if the deployment's configuration
 * lists no handlers. If it lists only their names, the routes may be newer than the version that ran last.
 */
function declaredSubscribers(
  recipient: Recipient,
  routes: VerifyContext['recipients']['routes'] = [],
  type: string,
): readonly string[] | undefined {
  const { handlers, nextVersion, hasDeclaredTypes, hasUnknownTypes } = recipient
  if (handlers === undefined || nextVersion?.decodeFirst) return handlers
  if (hasDeclaredTypes) return nextHandlers(recipient, type)

  const own = directRoutes(recipient, routes)
  if (own.some((route) => route.type?.includes(type))) return handlers
  if (own.length > 0 && own.every((route) => route.type !== undefined)) return []
  return hasUnknownTypes ? handlers : nextHandlers(recipient, type)
}

/**
 * Returns a note for the operator if a lost event's handler seems to have been removed, or to have dropped the type, so
 * that a repair would not help. Unless the deployment declares its handlers, this relies on the consumer's last run.
 */
export function removedHandlers({ found, isExcused, recipient, event, names }: Loss): readonly string[] {
  const { name, lastRun, nextVersion, hasUnknownTypes, share } = recipient
  const deployed = handlersOf(recipient)
  if (isExcused || (recipient.handlers ?? lastRun) === undefined) return []

  if (found.handlers.length === 0 && event !== undefined && lastRun?.ignore.includes(event.type) === false)
    return [
      hasUnknownTypes || nextVersion?.decodeFirst
        ? `The deployed version of ${name} has not run yet, so its handlers for the type ${shellQuote(event.type)} are not known. Check that its function can start.`
        : `The newest known version of ${name} has no handler for the type ${shellQuote(event.type)}. Deploy one before you repair, or accept these events.`,
    ]

  const type = names?.type
  return found.handlers
    .filter((handler) => !isConsumerWide(handler) && !share?.isElsewhere(handler, type))
    .flatMap((handler) => {
      if (!deployed.includes(handler))
        return `${handler} is not in the newest known version of ${name}. If it was renamed, and the new name has handled its events, accept them: a repair would run them twice. Otherwise deploy it again, because repaired events need it, or accept them.`
      if (type === undefined || hasUnknownTypes || typesOfHandler(recipient, handler)?.includes(type) !== false)
        return []
      return `${handler} no longer takes ${shellQuote(type)} in the newest known version of ${name}. Deploy it with that type again before you repair, or accept these events.`
    })
}
