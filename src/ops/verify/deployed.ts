import { handlerNames } from '../../deployment/declaration.ts'
import { isSameQueue } from '../../table/sent.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { subscribedHandlers } from '../wiring/version-history.ts'
import type { Check, Loss } from './check.ts'

export type Deployed = {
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
 * A handler counts as removed only if the deployment's configuration lists the consumer's handlers without it.
 * Consumers also record their handlers in the ledger, but that list stays outdated until a new deployment first runs.
 */
export function deployedFor({ recipients }: Check, { found, recipient, names, traces }: Loss): Deployed {
  const taking =
    names === undefined ? recipient.handlers : declaredSubscribers(recipient, recipients.routes, names.type)
  const hasMoved = (name: string): boolean => recipient.share?.isElsewhere(name, names?.type) === true
  // If no handler has seen the event, the repair message names no handlers. The consumer then runs whichever handlers
  // it has for the type, so a renamed handler gets the event too.
  if (traces.length === 0) {
    const isTaken = taking?.length !== 0 || found.handlers.some(hasMoved)
    const isSent = isTaken || (recipient.current?.ignore.includes(names?.type ?? '') ?? false)
    return { handlers: found.handlers, isSent, isWhole: isSent }
  }
  const handlers = found.handlers.filter(
    (name) => name.endsWith('/-') || hasMoved(name) || (taking?.includes(name) ?? true),
  )
  return { handlers, isSent: handlers.length > 0, isWhole: handlers.length === found.handlers.length }
}

/**
 * Returns the deployed handlers that may subscribe to an event type, or undefined if the deployment's configuration
 * lists no handlers. The configuration gives only handler names. Their event types are inferred from the routes, or
 * from what the consumer recorded when it last ran.
 */
function declaredSubscribers(
  { handlers: declared, current, queueUrl }: Recipient,
  routes: Check['recipients']['routes'] = [],
  type: string,
): readonly string[] | undefined {
  if (declared === undefined || current?.decodeFirst) return declared
  const own = routes.filter(({ to }) =>
    to.some((one) => one.queueUrl !== undefined && isSameQueue(one.queueUrl, queueUrl)),
  )
  if (own.some((route) => route.type?.includes(type))) return declared
  if (own.length > 0 && own.every((route) => route.type !== undefined)) return []
  const hasRun = current !== undefined && handlerNames(current).sort().join() === declared.toSorted().join()
  return hasRun ? subscribedHandlers([current], type) : declared
}
