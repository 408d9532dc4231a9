import type { Handling } from '../../ledger/handlings.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { destinationHash, queueHash } from '../../table/sent.ts'
import type { RowSummary } from '../row-summary.ts'
import { firstDelivery } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { OnDoubt } from './doubts.ts'
import type { Versions } from './judge.ts'
import { type Recipient, type Recipients, whyUnknown } from './recipients.ts'
import { routesOf } from './unrouted.ts'
import { takers } from './version-history.ts'

/* Finds the consumers and workers that have received an event, or will receive it. It sends no request. */

/** A consumer or a worker. */
export type Taker = Versions &
  Pick<Recipient, 'name' | 'ledgerTable' | 'owns'> &
  Partial<Pick<Recipient, 'declared' | 'hasUnknownTypes'>>

/** What is known about one event and its system. */
export type EventFacts = {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  readonly onDoubt: OnDoubt
  readonly row: RowSummary | undefined
  /** The hashes of the destinations that the relay has stored in the row. */
  readonly sentTo: readonly string[] | undefined
  readonly source: string
  readonly type: string
  readonly handlings: readonly Handling[]
}

/** A taker, and the earliest time at which it can have received the event, in epoch milliseconds. */
export type Way<Who = Taker> = { readonly taker: Who; readonly first: number }

/** `first` of an event that is still in the outbox table. */
export const NOT_SENT = Number.POSITIVE_INFINITY
/** The longest retention period of SQS. So one handler starts an event at most this long after another one. */
const LONGEST_IN_QUEUE_MS = 14 * 86_400_000

/** The consumers or workers that get the event, and whose ledger can say what happened to it. */
export function waysOf(facts: EventFacts): readonly Way[] {
  const { row } = facts
  if (row === undefined) return waysWithoutRow(facts).filter((way) => canFollow(way, facts))
  if (row.state === 'canceled') return []
  if (row.state === 'relayed' && row.history.at(-1)?.action === 'discard') return []
  if (row.state === 'worker' || row.origin !== undefined) return waysOfWorkers(facts)
  if (isFinishedByWorkers(facts)) return []
  return waysOfRow(row, facts).filter((way) => canFollow(way, facts))
}

/** The ledger rows of the event that belong to this consumer or worker. */
export function ownHandlings(
  { ledgerTable, owns }: Taker,
  { handlings }: Pick<EventFacts, 'handlings'>,
): readonly Handling[] {
  return handlings.filter(({ ledger, name }) => ledger.tableName === ledgerTable && owns(name))
}

function canFollow({ taker, first }: Way<Recipient>, { system, onDoubt }: EventFacts): boolean {
  const { name: consumer, ledgerTable, unknown, decodeFirst } = taker
  const why = unknown ?? (decodeFirst ? 'decoded' : whyUnknown({ first }, taker, system.clock.now()))
  if (why === 'denied') onDoubt({ kind: 'ledger-denied', consumer, ledgerTable })
  if (why === 'decoded') onDoubt({ kind: 'decode-first', consumer })
  if (why === 'too-old') onDoubt({ kind: 'ledger-expired', consumer })
  return why === undefined
}

function waysOfRow(row: RowSummary, facts: EventFacts): readonly Way<Recipient>[] {
  const isSent = row.state === 'relayed'
  const first =
    isSent || row.accepted.length > 0 ? firstDelivery({ ...row, accepted: new Set(row.accepted) }) : NOT_SENT
  const addressed = isSent ? sentConsumers(facts) : routedConsumers(row, facts)
  const reached = facts.recipients.all.filter((one) => versionedRows(one, facts).length > 0)
  return Array.from(new Set([...addressed, ...reached]), (taker) => ({ taker, first }))
}

function sentConsumers(facts: EventFacts): readonly Recipient[] {
  if (facts.sentTo === undefined) facts.onDoubt({ kind: 'destinations-not-stored' })
  return (facts.sentTo ?? []).flatMap((hash) => consumersAt(hash, facts))
}

/** The consumers that would get the event if the relay sent it now. */
function routedConsumers(row: RowSummary, facts: EventFacts): readonly Recipient[] {
  const { routes, all } = facts.recipients
  if (routes === undefined) {
    facts.onDoubt({ kind: 'routes-not-stored' })
    return all.filter((one) => mayTake(one, facts))
  }
  const destinations = routesOf(row, routes).flatMap(({ to }) => to)
  return destinations.flatMap((one) => consumersAt(destinationHash(one, row.region), facts))
}

/** The consumers behind one destination. The router of `dev` and the test kit forwards an event to those that take its type. */
function consumersAt(hash: string, facts: EventFacts): readonly Recipient[] {
  const { recipients, row, onDoubt } = facts
  const direct = recipients.of(hash, row?.region)
  if (direct.length > 0) return direct
  const destinations = (recipients.routes ?? []).flatMap(({ to }) => to)
  const router = destinations.find((one) => one.forwardsTo !== undefined && destinationHash(one) === hash)
  if (router === undefined) onDoubt({ kind: 'foreign-destination' })
  return (router?.forwardsTo ?? [])
    .flatMap((queueUrl) => consumersAt(queueHash(queueUrl, row?.region), facts))
    .filter((one) => mayTake(one, facts))
}

/** Without the outbox row, only a ledger row of the first round shows that a consumer has received the event, and when. */
function waysWithoutRow(facts: EventFacts): readonly Way<Recipient>[] {
  return facts.recipients.all.flatMap((taker) => {
    const firstRound = versionedRows(taker, facts).filter(({ round }) => round === 0)
    const times = firstRound.map(({ since, changed }) => since ?? changed)
    if (times.length > 0) return [{ taker, first: Math.min(...times) - LONGEST_IN_QUEUE_MS }]
    if (mayTake(taker, facts)) facts.onDoubt({ kind: 'no-outbox-row', consumer: taker.name })
    return []
  })
}

/** The rows that the consumer has created itself. A row that an operator has created has no version. */
function versionedRows(taker: Taker, facts: EventFacts): readonly LedgerRow[] {
  return ownHandlings(taker, facts).flatMap(({ row }) => (row?.version === undefined ? [] : [row]))
}

function mayTake({ declared, current, hasUnknownTypes }: Taker, { type }: EventFacts): boolean {
  const version = declared ?? current
  if (version === undefined || version.decodeFirst || hasUnknownTypes) return true
  return takers([version], type).length > 0
}

/** Workers mark a row as relayed when all their handlers have finished it, and store no destination. */
function isFinishedByWorkers(facts: EventFacts): boolean {
  const { system, row, sentTo, source } = facts
  if (row?.state !== 'relayed' || sentTo !== undefined) return false
  return system.workerSources?.includes(source) || startedWorkers(facts).length > 0
}

/** A manifest does not name the source of its worker. So until a worker has started an event, only the type can select one. */
function waysOfWorkers(facts: EventFacts): readonly Way[] {
  const started = startedWorkers(facts)
  const fitting = started.length > 0 ? started : workersOf(facts).filter((one) => mayTake(one, facts))
  if (fitting.length === 0) facts.onDoubt({ kind: 'no-worker' })
  if (started.length === 0 && fitting.length > 1)
    facts.onDoubt({ kind: 'several-workers', workers: fitting.map(({ name }) => name) })
  return fitting.map((taker) => ({ taker, first: NOT_SENT }))
}

function startedWorkers(facts: EventFacts): readonly Taker[] {
  return workersOf(facts).filter((one) => ownHandlings(one, facts).length > 0)
}

function workersOf({ recipients }: EventFacts): readonly Taker[] {
  const stored = recipients.others.filter(({ queueUrl }) => queueUrl === undefined)
  const grouped = Map.groupBy(stored, ({ ledger, name }) => `${ledger.tableName} ${name}`)
  return [...grouped.values()].flatMap((manifests) => {
    const [current] = manifests
    if (current === undefined) return []
    const { name, ledger } = current
    const owns = (handler: string): boolean => handler.startsWith(`${name}/`)
    return [{ name, ledgerTable: ledger.tableName, manifests, current, names: [name], pauseEnds: [], owns }]
  })
}
