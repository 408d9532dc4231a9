import {
  COMMITTING,
  FAR_MS,
  HOLDING,
  HOLDING_BY_DEFAULT,
  hasPage,
  isDeclined,
  isRenamed,
  MAX_ATTEMPTS,
  nameIn,
  TYPES,
  VERSIONS,
  WORKER_SOURCE,
  withoutVersion,
} from '../plan.ts'
import type { Observations, StoredEntry, StoredRow } from './observations.ts'

/** Something that went wrong. */
export type Violation = {
  readonly kind: 'lost' | 'doubled' | 'reordered' | 'deadUnrun' | 'stuck' | 'reappeared' | 'unverified'
  readonly what: string
  readonly id?: string | undefined
  readonly tx?: string | undefined
}

type Report = (kind: Violation['kind'], what: string, about?: Pick<Violation, 'id' | 'tx'>) => void
type Handled = { readonly id: string; readonly handler: string }
type Index = ReturnType<typeof indexObservations>

/** Compares what is stored with what should be. */
export function audit(observations: Observations): readonly Violation[] {
  const violations: Violation[] = []
  const report: Report = (kind, what, about = {}) => void violations.push({ kind, what, ...about })
  const index = indexObservations(observations)
  for (const check of [
    auditTransactions,
    auditKeys,
    auditAggregates,
    auditTimers,
    auditEffects,
    auditPages,
    auditFollowUps,
    auditOrder,
    auditDeadLetters,
    auditReceives,
    auditOperators,
    auditEnds,
  ])
    check(index, report)
  return violations
}

const nameOf = ({ handler, id }: Handled): string => `${handler} ${id}`

/** Indexes for fast searches. Data about a handler is found by `handler id`. */
function indexObservations(observations: Observations) {
  const linesOf = <Kind extends string>(kind: Kind) =>
    observations.journal.filter((line): line is Extract<typeof line, { kind: Kind }> => line.kind === kind)
  const byName = <Item extends Handled>(items: readonly Item[]) => new Map(items.map((item) => [nameOf(item), item]))
  const heads = Map.groupBy(linesOf('head'), ({ invocation }) => invocation)
  const interrupted = linesOf('death').flatMap(({ ids, invocation }) => [
    ...new Set([...ids, ...(heads.get(invocation) ?? []).map(({ id }) => id)]),
  ])
  const stopping = new Set<string | undefined>(linesOf('stopping').map(({ id }) => id))
  const stopped = observations.rows.filter(({ id, data }) => stopping.has(id) || stopping.has(data.of))
  return {
    ...observations,
    rowOf: new Map(observations.rows.map((row) => [row.id, row])),
    rowsOfTransaction: Map.groupBy(observations.rows, ({ data }) => data.tx),
    rowsFrom: Map.groupBy(observations.rows, ({ data }) => data.of),
    entryOf: byName(observations.entries),
    effectOf: byName(observations.effects),
    committed: new Set(observations.transactions.map(({ tx }) => tx)),
    outcomes: linesOf('outcome'),
    letters: linesOf('letter'),
    givenUp: new Set([...linesOf('giving up'), ...stopped].map(({ id }) => id)),
    forgetting: new Set(linesOf('giving up').flatMap(({ act, id }) => (act === 'forget' ? [id] : []))),
    forgotten: new Set(linesOf('forgotten').map(({ id }) => id)),
    discarded: linesOf('discarded'),
    outside: linesOf('effect'),
    outsideOf: byName(linesOf('effect')),
    failures: Map.groupBy(linesOf('failure'), nameOf),
    wornOut: byName(linesOf('worn out')),
    unstored: Map.groupBy(linesOf('unstored'), nameOf),
    deaths: Map.groupBy(interrupted, (id) => id),
  }
}

/** What a writer may be told if nothing was written. */
const NOTHING_WRITTEN = ['duplicate', 'EVENT_CONFLICT', 'CONDITION_FAILED', 'TRANSACTION_BUSY', 'UNAVAILABLE']

/** Either all of a transaction is stored or nothing, and its writer got the right answer. */
function auditTransactions({ transactions, rowsOfTransaction, committed, outcomes }: Index, report: Report): void {
  for (const { tx, events } of transactions) {
    const stored = rowsOfTransaction.get(tx)?.length ?? 0
    if (stored < events) report('lost', `${events - stored} of its ${events} events are missing`, { tx })
    if (stored > events) report('doubled', `it has ${stored} events instead of ${events}`, { tx })
  }
  for (const [tx, [row]] of rowsOfTransaction)
    if (tx !== undefined && !committed.has(tx))
      report('doubled', 'its transaction was not committed', { tx, id: row?.id })
  for (const { tx, outcome } of outcomes) {
    const isStored = committed.has(tx)
    if (outcome === 'committed' && !isStored) report('lost', 'its writer was told committed', { tx })
    if (NOTHING_WRITTEN.includes(outcome) && isStored) report('doubled', `its writer was told ${outcome}`, { tx })
    if (outcome.startsWith('INVALID')) report('lost', `its writer was told ${outcome}`, { tx })
  }
}

/** Each shared key has one content. It also has one transaction, if the key is its idempotency key. */
function auditKeys({ rows, transactions }: Index, report: Report): void {
  const keyed = new Map(
    rows.filter((row) => row.source === 'depot' && row.group === undefined).map((row) => [row.key, row]),
  )
  const owned = new Set<string>()
  for (const { tx, shared } of transactions) {
    if (shared === undefined) continue
    const row = keyed.get(shared.key)
    if (row === undefined) report('lost', 'its keyed event is missing', { tx })
    else if (row.data.variant !== shared.variant)
      report('lost', 'its keyed event has other content', { tx, id: row.id })
    if (shared.mode === 'commit') continue
    if (owned.has(shared.key)) report('doubled', 'its idempotency key was used before', { tx })
    owned.add(shared.key)
  }
}

/** An event for each version of an aggregate, and no other. */
function auditAggregates({ rows, aggregates }: Index, report: Report): void {
  const versions = new Map(aggregates.map(({ name, version }) => [name, version]))
  const groups = Map.groupBy(
    rows.filter(({ source }) => source === 'depot'),
    ({ group }) => group,
  )
  for (const name of new Set([...versions.keys(), ...groups.keys()])) {
    if (name === undefined) continue
    const version = versions.get(name) ?? 0
    const stored = groups.get(name) ?? []
    const beyond = stored.filter(({ sequence = 0 }) => sequence > version).length
    const missing = version - (stored.length - beyond)
    if (missing > 0) report('lost', `${missing} numbers of ${name} have no event`)
    if (beyond > 0) report('doubled', `${beyond} events of ${name} are beyond its version`)
  }
}

/** Only the last event of a timer waits, only earlier ones are canceled, and neither kind reaches a handler. */
function auditTimers({ rows, entries }: Index, report: Report): void {
  const reached = new Set(entries.map(({ id }) => id))
  for (const { id, state, isCurrent } of rows.filter(({ timer }) => timer !== undefined)) {
    if (state === 'scheduled' && !isCurrent) report('doubled', 'it waits, although its timer was moved', { id })
    if (state === 'canceled' && isCurrent) report('lost', 'it is canceled, although its timer is set', { id })
    if ((state === 'scheduled' || state === 'canceled') && reached.has(id))
      report('doubled', `it is ${state}, and has reached a handler`, { id })
  }
}

/** Each event has its effects: once if it was committed, at least once outside of AWS. No other event has any. */
function auditEffects(index: Index, report: Report): void {
  const { rows, rowOf, effects, effectOf, outsideOf, givenUp } = index
  for (const { id, type, state } of rows) {
    // An event that was not sent counts as stuck, so it does not also count as lost.
    if (state !== 'relayed' || givenUp.has(id)) continue
    for (const handler of TYPES[type]?.handlers ?? [])
      if (!isDeclined(handler, id) && !(COMMITTING.has(handler) ? effectOf : outsideOf).has(nameOf({ handler, id })))
        report('lost', `${handler} has not handled it`, { id })
  }
  for (const { id, handler, times } of effects) {
    const row = rowOf.get(id)
    if (row === undefined) report('doubled', `${handler} has handled it, and it is not stored`, { id })
    else if (!TYPES[row.type]?.handlers.some((name) => name === handler))
      report('doubled', `${handler} has handled a ${row.type}`, { id })
    else if (times !== 1) report('doubled', `${handler} has handled it ${times} times`, { id })
  }
  for (const { id, handler } of [...effects, ...outsideOf.values()])
    if (isDeclined(handler, id)) report('doubled', `${handler} has run, although \`when\` is false`, { id })
  for (const { id, handler } of outsideOf.values())
    if (!rowOf.has(id)) report('doubled', `${handler} has handled it, and it is not stored`, { id })
}

/** A page is written once, and before the effect of its event. */
function auditPages({ pages, effects }: Index, report: Report): void {
  const written = new Set(pages.map(nameOf))
  for (const { id, handler, times } of pages)
    if (times !== 1) report('doubled', `${handler} has written its page ${times} times`, { id })
  for (const { id, handler } of effects)
    if (hasPage(handler, id) && !written.has(nameOf({ handler, id })))
      report('lost', `${handler} has skipped its page`, { id })
}

/** Events that a handler wrote in its commit: once, and only if it was committed. */
function auditFollowUps({ rows, rowsFrom, effectOf }: Index, report: Report): void {
  const isApplied = (id: string): boolean => effectOf.has(nameOf({ handler: 'main/apply', id }))
  for (const { id, data } of rows.filter((row) => isApplied(row.id))) {
    for (const type of ['follow', 'trail'] as const) {
      const wanted = data[type] ? 1 : 0
      const found = rowsFrom.get(id)?.filter((row) => row.type === type).length ?? 0
      if (found !== wanted)
        report(found < wanted ? 'lost' : 'doubled', `${found} events of type ${type} came of it`, {
          id,
        })
    }
  }
  for (const [of, [row]] of rowsFrom)
    if (of !== undefined && !isApplied(of)) report('doubled', 'its handler did not commit', { id: row?.id })
}

/** Each handler gets the events of a group in order. Only a dead letter may be overtaken, unless it holds. */
function auditOrder({ rowOf, entryOf, effects, outside, givenUp }: Index, report: Report): void {
  /** Its row was dead, or it was redriven for this handler. */
  const wasDead = (handled: Handled): boolean => {
    if (handled.handler === HOLDING) return false
    const row = rowOf.get(handled.id)
    if (row === undefined || row.redrives > 0 || row.failure !== undefined) return true
    // A frozen process can still act on an event that was given up.
    if (handled.handler === HOLDING_BY_DEFAULT && !givenUp.has(handled.id)) return false
    return (entryOf.get(nameOf(handled))?.round ?? 0) > 0
  }
  for (const effect of effects)
    if (effect.late && !wasDead(effect))
      report('reordered', `${effect.handler} handled a later one before`, { id: effect.id })
  const highest = new Map<string, number>()
  const seen = new Set<string>()
  for (const line of outside) {
    const { id, handler, group, sequence } = line
    // Only the first time counts: a process that was frozen may act once more, later.
    if (sequence === undefined || seen.has(nameOf(line))) continue
    seen.add(nameOf(line))
    const lane = `${handler} ${group}`
    const before = highest.get(lane) ?? -1
    if (sequence > before) highest.set(lane, sequence)
    else if (!wasDead(line)) report('reordered', `${handler} acted on ${before} before ${sequence}`, { id })
  }
}

/**
 * No event is dead before its last attempt, and only failures and crashes have used up attempts. A consumer that stops a
 * forgotten event, or one whose receives have run out, books that as one last attempt, without running the handler.
 * A retry in isolation counts as a crash if the ledger did not accept its result.
 */
function auditDeadLetters(index: Index, report: Report): void {
  const { rows, entries, letters, failures, deaths, unstored, forgetting, wornOut } = index
  const isStopped = (handled: Handled): boolean => forgetting.has(handled.id) || wornOut.has(nameOf(handled))
  const auditAttempts = ({ id, handler, attempts }: Pick<StoredEntry, 'id' | 'handler' | 'attempts'>): void => {
    const failed = failures.get(nameOf({ handler, id })) ?? []
    const unstoredClaims = new Set(unstored.get(nameOf({ handler, id }))?.map(({ token }) => token))
    // The journal does not know which of the handlers of a process had caused its crash.
    const crashes = (deaths.get(id)?.length ?? 0) + unstoredClaims.size
    const possible = failed.length + crashes + (isStopped({ handler, id }) ? 1 : 0)
    if (attempts > possible && !failed.some(({ isPermanent }) => isPermanent))
      report('deadUnrun', `${handler} has spent ${attempts} attempts on ${possible} failures`, { id })
  }
  // The two names of a renamed handler stop each other's events, and pass their attempts on.
  for (const { id, handlers, attempts = 0, queue } of letters.filter((one) => !one.handlers.some(isRenamed))) {
    const [handler] = handlers
    if (handler === undefined) {
      report('deadUnrun', `the queue ${queue} itself has moved it`, { id })
      continue
    }
    const isPermanent = failures.get(nameOf({ handler, id }))?.some((failure) => failure.isPermanent)
    if (attempts < MAX_ATTEMPTS && !isPermanent && !isStopped({ handler, id }))
      report('deadUnrun', `${handler} is dead after ${attempts} attempts`, { id })
    else auditAttempts({ id, handler, attempts })
  }
  // The journal does not know which events a worker had when it was killed.
  entries.filter(({ handler }) => !handler.startsWith(WORKER_SOURCE) && !isRenamed(handler)).forEach(auditAttempts)
  // Only an event that is too long may be refused by its queue.
  for (const { id, failure, data } of rows.filter(({ source }) => source !== WORKER_SOURCE))
    if (failure !== undefined && data.pad === undefined) report('deadUnrun', `its queue refused it: ${failure}`, { id })
}

/** Only a `worn` message runs out of receives. It takes its own event along, or the head of its hold. */
function auditReceives({ rows, rowOf, wornOut }: Index, report: Report): void {
  const worn = rows.filter(({ data }) => data.handlerFault?.kind === 'worn')
  for (const { id, handler } of wornOut.values()) {
    const { source, group } = rowOf.get(id) ?? {}
    const isHeadFor = (row: StoredRow): boolean =>
      (handler === HOLDING || handler === HOLDING_BY_DEFAULT) &&
      group !== undefined &&
      row.source === source &&
      row.group === group
    if (!worn.some((row) => row.id === id || isHeadFor(row)))
      report('deadUnrun', `${handler} has given it up, although it had receives left`, { id })
  }
}

/** What operators were told is true: forgotten data stays away, and a discarded event is not committed. */
function auditOperators({ data, forgotten, discarded, effectOf }: Index, report: Report): void {
  for (const { id, place } of data) {
    if (forgotten.has(id)) report('reappeared', `its ${place} has data after it was forgotten`, { id })
    else if (place === 'letter') report('stuck', 'its letter is still stored', { id })
  }
  for (const line of discarded)
    if (effectOf.has(nameOf(line)))
      report('doubled', `${line.handler} has handled it, although it was discarded`, { id: line.id })
}

/** The year 2100 in seconds. A time in milliseconds would be later. */
const LATEST_SECONDS = 4_102_444_800

/** Nothing waits any more: no row of the outbox, no row of the ledger, no message. */
function auditEnds({ rows, rowOf, entries, entryOf, effectOf, left, givenUp }: Index, report: Report): void {
  for (const row of rows) {
    const { id, type } = row
    const wrong = wrongEnd(row)
    if (wrong !== undefined) report('stuck', wrong, { id })
    if (row.state !== 'relayed' || givenUp.has(id)) continue
    for (const handler of TYPES[type]?.handlers ?? [])
      if (!VERSIONS.some((version) => entryOf.has(nameOf({ handler: nameIn(version, handler), id }))))
        report('stuck', `${handler} has no entry in the ledger`, { id })
  }
  for (const { id, handler, status, attempts, round } of entries) {
    // A worker's dead letter is its outbox row. If the other name then finishes the event, this row only expires.
    const isLeftBehind = isRenamed(handler) && handler.startsWith(WORKER_SOURCE) && ['dead', 'failed'].includes(status)
    // So does a claim that a crash has left before the skip, if the other name then gets the message.
    const isFirstClaim = status === 'running' && attempts === 0 && round === 0
    const isUnskipped =
      isRenamed(handler) && isFirstClaim && effectOf.has(nameOf({ handler: withoutVersion(handler), id }))
    if (status !== 'done' && !isLeftBehind && !isUnskipped) report('stuck', `${handler} is ${status}`, { id })
    if (!rowOf.has(id)) report('stuck', `${handler} has an entry in the ledger, and it is not stored`, { id })
  }
  for (const [queue, messages] of Object.entries(left))
    if (messages > 0) report('stuck', `${messages} messages are left in ${queue}`)
}

function wrongEnd({ state, expires, timer, created, due = 0 }: StoredRow): string | undefined {
  if (state === 'scheduled' && due > created + FAR_MS / 2) return undefined
  if (state !== 'relayed' && !(state === 'canceled' && timer !== undefined)) return `its row is ${state}`
  if (expires === undefined) return 'its row never expires'
  return expires < LATEST_SECONDS ? undefined : 'its row expires in the wrong unit'
}
