import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Recipient, Recipients } from './recipients.ts'
import { routesInto } from './unrouted.ts'
import { isRestorable, subscribedHandlers } from './version-history.ts'

/** A handler that subscribes, or may subscribe, to an event type. */
export type KnownHandler = {
  readonly name: string
  readonly ledger: LedgerTable
  /**
   * How the handler relates to the event type.
   *
   * - `current`: it subscribes in the deployed version, or in the version that last ran.
   * - `possible`: it is deployed, but the deployment's configuration does not list its event types.
   * - `restorable`: it subscribed in an earlier version, which a rollback could restore.
   * - `retired`: it subscribed only in versions that are too old for a rollback. It can still have ledger rows.
   */
  readonly kind: 'current' | 'possible' | 'restorable' | 'retired'
  /** The queue of its consumer. Absent for workers, and for consumers that are not part of the system. */
  readonly queueUrl?: string
}

export const handlerKey = ({ name, ledger }: Pick<KnownHandler, 'name' | 'ledger'>): string =>
  `${ledger.tableName} ${name}`

const known = new WeakMap<Recipients, Map<string, readonly KnownHandler[]>>()

/**
 * Returns every handler that could receive this event type, according to the deployment or to any consumer version that
 * has run.
 */
export function handlersOfType(recipients: Recipients, type: string): readonly KnownHandler[] {
  const types = known.get(recipients) ?? new Map<string, readonly KnownHandler[]>()
  const handlers = types.get(type) ?? findHandlers(recipients, type)
  known.set(recipients, types.set(type, handlers))
  return handlers
}

function findHandlers({ all, others, routes }: Recipients, type: string): readonly KnownHandler[] {
  const ofConsumers = (
    kind: KnownHandler['kind'],
    namesOf: (consumer: Recipient) => readonly string[],
  ): KnownHandler[] =>
    all.flatMap((one) => namesOf(one).map((name) => ({ name, kind, ledger: one.ledger, queueUrl: one.queueUrl })))
  const ofOthers = (kind: KnownHandler['kind'], manifests: Recipients['others']): KnownHandler[] =>
    manifests.flatMap((one) => subscribedHandlers([one], type).map((name) => ({ name, kind, ledger: one.ledger })))

  const current = [
    ...ofConsumers('current', (one) => subscribedHandlers([one.lastRun ?? [], one.nextVersion ?? []].flat(), type)),
    ...ofOthers('current', firstOfEach(others)),
  ]

  // Normally the routes show which consumers can receive the event type. But the stored routes can be a minute out of
  // date. If no known handler subscribes to the type, a subscription may have just been deployed, so assume that any
  // consumer can receive it.
  const mayReceive = (consumer: Recipient): boolean =>
    routes === undefined ||
    current.length === 0 ||
    routesInto(consumer, routes).some((route) => route.type?.includes(type) ?? true)
  // If the deployment's configuration does not list event types, we learn about a new subscription only when the
  // consumer next runs. So if the event can reach such a consumer, treat all its handlers as possible subscribers.
  const isPossible = (one: Recipient): boolean => one.hasUnknownTypes || (!one.hasDeclaredTypes && mayReceive(one))

  const restorableOf = ({ manifests, ledger }: Recipient) =>
    manifests.filter((one) => isRestorable(one, ledger.clock.now()))
  const restorableOthers = others.filter((one) => isRestorable(one, one.ledger.clock.now()))

  return firstOfEach([
    ...current,
    ...ofConsumers('possible', (one) => (isPossible(one) ? (one.handlers ?? []) : [])),
    ...ofConsumers('restorable', (consumer) => subscribedHandlers(restorableOf(consumer), type)),
    ...ofOthers('restorable', restorableOthers),
    ...ofConsumers('retired', ({ manifests }) => subscribedHandlers(manifests, type)),
    ...ofOthers('retired', others),
  ])
}

/** Removes duplicates with the same ledger and name, keeping the first. */
function firstOfEach<Item extends Pick<KnownHandler, 'name' | 'ledger'>>(items: readonly Item[]): readonly Item[] {
  return [...Map.groupBy(items, handlerKey).values()].flatMap((same) => same.slice(0, 1))
}

/** The longest retention that any consumer or worker has configured for this ledger, in seconds. */
export function longestRetention({ all, others }: Recipients, { tableName }: LedgerTable): number {
  const manifests = [
    ...all.filter(({ ledgerTable }) => ledgerTable === tableName).flatMap((one) => one.manifests),
    ...others.filter(({ ledger }) => ledger.tableName === tableName),
  ]
  return Math.max(0, ...manifests.map(({ keepSeconds }) => keepSeconds))
}
