import { handlerNames } from '../../deployment/declaration.ts'
import { isSameQueue } from '../../table/sent.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { subscribedHandlers } from '../wiring/version-history.ts'
import type { Check, Loss } from './check.ts'

export type Deployed = {
  /** Those of the handlers that owe the event, to which a repair may send it. */
  readonly handlers: readonly string[]
  /** A repair sends something. */
  readonly isSent: boolean
  /** It sends the event to all that owe it. */
  readonly isWhole: boolean
}

/**
 * Decides where a repair sends a loss. An event that no handler takes would block its group for 10 minutes, and become a
 * dead letter. Only a declaration proves that: any other consumer may have been deployed since it last ran.
 */
export function deployedFor({ recipients }: Check, { found, recipient, names, traces }: Loss): Deployed {
  const taking =
    names === undefined ? recipient.handlers : declaredSubscribers(recipient, recipients.routes, names.type)
  // The version that gets an event without rows decides who owes it, also under a new name.
  if (traces.length === 0) {
    const isSent = taking?.length !== 0 || (recipient.current?.ignore.includes(names?.type ?? '') ?? false)
    return { handlers: found.handlers, isSent, isWhole: isSent }
  }
  const handlers = found.handlers.filter((name) => name.endsWith('/-') || (taking?.includes(name) ?? true))
  return { handlers, isSent: handlers.length > 0, isWhole: handlers.length === found.handlers.length }
}

/**
 * The declared handlers that may take a type. Undefined if none are declared. A declaration has only names. Its types are
 * in its routes, and in its manifest once it has run.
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
