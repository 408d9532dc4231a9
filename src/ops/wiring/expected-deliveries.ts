import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { destinationHash, queueHash } from '../../table/sent.ts'
import type { RowSummary } from '../row-summary.ts'
import { firstDelivery } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { ConsumerHistory } from './owed-handlers.ts'
import { type Recipient, type Recipients, whyUnknown } from './recipients.ts'
import type { EventRouting } from './shared-ledger.ts'
import type { OnUncertainty } from './uncertainty.ts'
import { matchingRoutes } from './unrouted.ts'
import { subscribedHandlers } from './version-history.ts'

/* Finds the consumers and workers that have received an event, or will receive it. It sends no request. */

/** A receiver of events: either a Lambda consumer, or a worker that polls the outbox table. */
export type Subscriber = ConsumerHistory &
  Pick<Recipient, 'name' | 'ledgerTable' | 'owns'> &
  Partial<Pick<Recipient, 'hasUnknownTypes'>>

/** What is known about one event and its system. */
export type EventFacts = {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  readonly onUncertainty: OnUncertainty
  readonly row: RowSummary | undefined
  /** Hashes of the destinations that the relay sent the event to. Undefined if the outbox row does not record them. */
  readonly sentTo: readonly string[] | undefined
  readonly source: string
  readonly type: string
  readonly ledgerEntries: readonly LedgerEntry[]
}

/**
 * A consumer or worker that gets the event. `first` is the earliest time at which it can have received the event, in
 * epoch milliseconds.
 */
export type ExpectedDelivery<Who = Subscriber> = { readonly subscriber: Who; readonly first: number }

/** The delivery time (`first`) of an event that has not been sent yet. */
export const NOT_SENT = Number.POSITIVE_INFINITY
/**
 * The maximum SQS retention period. If a handler started an event at some time, the message cannot have arrived more
 * than this much earlier.
 */
const LONGEST_IN_QUEUE_MS = 14 * 86_400_000

/**
 * Returns the consumers or workers that should receive the event. If a consumer's ledger cannot be checked, as when IAM
 * denies access, it is omitted and reported to `onUncertainty`.
 */
export function expectedDeliveries(facts: EventFacts): readonly ExpectedDelivery[] {
  const { row } = facts
  if (row === undefined) return deliveriesWithoutRow(facts).filter((way) => canFollow(way, facts))
  if (row.state === 'canceled') return []
  if (row.state === 'relayed' && row.history.at(-1)?.action === 'discard') return []
  if (row.state === 'worker' || row.origin !== undefined) return deliveriesToWorkers(facts)
  if (isFinishedByWorkers(facts)) return []
  return deliveriesOfRow(row, facts).filter((way) => canFollow(way, facts))
}

/** The ledger rows of the event that belong to this consumer or worker. */
export function ownLedgerEntries(
  { ledgerTable, owns }: Subscriber,
  { ledgerEntries }: Pick<EventFacts, 'ledgerEntries'>,
  event?: EventRouting,
): readonly LedgerEntry[] {
  return ledgerEntries.filter(({ ledger, name }) => ledger.tableName === ledgerTable && owns(name, event))
}

export function addressOf({ type, sentTo, row }: EventFacts): EventRouting {
  return { type: type || undefined, sentTo, region: row?.region }
}

function canFollow({ subscriber, first }: ExpectedDelivery<Recipient>, { system, onUncertainty }: EventFacts): boolean {
  const { name: consumer, ledgerTable, unknown, decodeFirst } = subscriber
  const why = unknown ?? (decodeFirst ? 'decoded' : whyUnknown({ first }, subscriber, system.clock.now()))
  if (why === 'denied') onUncertainty({ kind: 'ledger-denied', consumer, ledgerTable })
  if (why === 'decoded') onUncertainty({ kind: 'decode-first', consumer })
  if (why === 'too-old') onUncertainty({ kind: 'ledger-expired', consumer })
  return why === undefined
}

function deliveriesOfRow(row: RowSummary, facts: EventFacts): readonly ExpectedDelivery<Recipient>[] {
  const isSent = row.state === 'relayed'
  const isOfRelay = !isSent || Boolean(facts.sentTo?.length)
  const first =
    isSent || row.accepted.length > 0
      ? firstDelivery({ ...row, accepted: new Set(row.accepted) }, { isOfRelay })
      : NOT_SENT

  const addressed = isSent ? sentConsumers(facts) : routedConsumers(row, facts)
  const reached = facts.recipients.all.filter((one) => versionedRows(one, facts).length > 0)
  return Array.from(new Set([...addressed, ...reached]), (subscriber) => ({ subscriber, first }))
}

function sentConsumers(facts: EventFacts): readonly Recipient[] {
  if (facts.sentTo === undefined) facts.onUncertainty({ kind: 'destinations-not-stored' })
  return (facts.sentTo ?? []).flatMap((hash) => consumersAt(hash, facts))
}

/** The consumers that would get the event if the relay sent it now. */
function routedConsumers(row: RowSummary, facts: EventFacts): readonly Recipient[] {
  const { routes, all } = facts.recipients
  if (routes === undefined) {
    facts.onUncertainty({ kind: 'routes-not-stored' })
    return all.filter((one) => mayTake(one, facts))
  }

  const destinations = matchingRoutes(row, routes).flatMap(({ to }) => to)
  return destinations.flatMap((one) => consumersAt(destinationHash(one, row.region), facts))
}

/**
 * Finds the consumers behind a destination hash. In `dev` and the test kit, the destination can be a local router,
 * which forwards an event to the consumers that subscribe to its type.
 */
function consumersAt(hash: string, facts: EventFacts): readonly Recipient[] {
  const { recipients, row, onUncertainty } = facts
  const direct = recipients.of(hash, row?.region)
  if (direct.length > 0) return direct

  const destinations = (recipients.routes ?? []).flatMap(({ to }) => to)
  const router = destinations.find((one) => one.forwardsTo !== undefined && destinationHash(one) === hash)
  if (router === undefined) onUncertainty({ kind: 'foreign-destination' })
  return (router?.forwardsTo ?? [])
    .flatMap((queueUrl) => consumersAt(queueHash(queueUrl, row?.region), facts))
    .filter((one) => mayTake(one, facts))
}

/**
 * Finds the consumers of an event whose outbox row is gone. The only remaining proof that the event was sent to a
 * consumer, and when, is a ledger row from the original delivery. Rows from a redrive or replay (`round` above 0) do
 * not count.
 */
function deliveriesWithoutRow(facts: EventFacts): readonly ExpectedDelivery<Recipient>[] {
  return facts.recipients.all.flatMap((subscriber) => {
    const firstRound = versionedRows(subscriber, facts).filter(({ round }) => round === 0)
    const times = firstRound.map(({ since, changed }) => since ?? changed)
    if (times.length > 0) return [{ subscriber, first: Math.min(...times) - LONGEST_IN_QUEUE_MS }]
    if (mayTake(subscriber, facts)) facts.onUncertainty({ kind: 'no-outbox-row', consumer: subscriber.name })
    return []
  })
}

/**
 * Returns the event's ledger rows that the consumer itself created. Rows created by an operator action have no
 * `version`, and are excluded.
 */
function versionedRows(subscriber: Subscriber, facts: EventFacts): readonly LedgerRow[] {
  return ownLedgerEntries(subscriber, facts, addressOf(facts)).flatMap(({ row }) =>
    row?.version === undefined || subscriber.share?.isForeign(row.version) ? [] : [row],
  )
}

function mayTake({ nextVersion, hasUnknownTypes }: Subscriber, { type }: EventFacts): boolean {
  if (nextVersion === undefined || nextVersion.decodeFirst || hasUnknownTypes) return true
  return subscribedHandlers([nextVersion], type).length > 0
}

/**
 * Whether workers, which poll the outbox table, have finished the event. They then mark its outbox row as relayed.
 * Unlike the relay, they store no destinations in the row.
 */
function isFinishedByWorkers(facts: EventFacts): boolean {
  const { system, row, sentTo, source } = facts
  if (row?.state !== 'relayed' || sentTo !== undefined) return false
  return system.workerSources?.includes(source) || startedWorkers(facts).length > 0
}

/**
 * Finds the workers for an event. Workers do not record which source they read, so until one has started the event,
 * every worker that subscribes to its type is a candidate.
 */
function deliveriesToWorkers(facts: EventFacts): readonly ExpectedDelivery[] {
  const started = startedWorkers(facts)
  const fitting = started.length > 0 ? started : workersOf(facts).filter((one) => mayTake(one, facts))
  if (fitting.length === 0) facts.onUncertainty({ kind: 'no-worker' })
  if (started.length === 0 && fitting.length > 1)
    facts.onUncertainty({ kind: 'several-workers', workers: fitting.map(({ name }) => name) })
  return fitting.map((subscriber) => ({ subscriber, first: NOT_SENT }))
}

function startedWorkers(facts: EventFacts): readonly Subscriber[] {
  return workersOf(facts).filter((one) => ownLedgerEntries(one, facts).length > 0)
}

function workersOf({ recipients }: EventFacts): readonly Subscriber[] {
  const stored = recipients.others.filter(({ queueUrl }) => queueUrl === undefined)
  const grouped = Map.groupBy(stored, ({ ledger, name }) => `${ledger.tableName} ${name}`)
  return [...grouped.values()].flatMap((manifests) => {
    const [lastRun] = manifests
    if (lastRun === undefined) return []

    const { name, ledger } = lastRun
    const owns = (handler: string): boolean => handler.startsWith(`${name}/`)
    return [
      {
        name,
        ledgerTable: ledger.tableName,
        manifests,
        lastRun,
        nextVersion: lastRun,
        names: [name],
        pauseEnds: [],
        owns,
      },
    ]
  })
}
