import { forEachConcurrently } from '../../base/pool.ts'
import { causeOf } from '../../event/cause.ts'
import { decodeBody } from '../../event/codec.ts'
import { isDone } from '../../ledger/format/state.ts'
import { sampleRetention } from '../../ledger/store/dynamo-reads.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { ALL_DEAD_SHARDS, ALL_SCHEDULED_SHARDS } from '../../table/row.ts'
import { eventIdOf, type FoundEvent } from '../find/find-event.ts'
import type { Search } from '../find/search.ts'
import { pluralize, shellQuote } from '../format.ts'
import { indexedRows, readRow } from '../store/dynamo-outbox-rows.ts'
import { openEntries } from '../store/open-lists.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'

/*
 * `forget --related` finds follow-up events through the ledger row of their parent event. A follow-up event that is a
 * timer or a dead letter can still exist after that row has expired. This file finds such events, so that `forget` can
 * warn that it may have missed them.
 */

/** An event that a handler wrote. `at` is the latest time at which it can have been written, in epoch milliseconds. */
type Effect = { readonly id: string; readonly cause: string; readonly at: number; readonly isInOutbox?: boolean }
/** A parent event as recorded in a ledger. `cause` is the id of its own parent. */
type Cause = { readonly cause: string | undefined; readonly at: number; readonly hasPages: boolean }

const CONCURRENCY = 8
const USUAL_KEEP_MS = 30 * 86_400_000
/**
 * How many ancestors of an event to check for a link to the events being erased. If the chain is longer, as with a
 * recurring timer, `forget` warns that it could not trace the event.
 */
const MAX_STEPS = 1000
const NAMED = 5

type Scope = {
  /** The events that the operator selected. Undefined for a whole group, whose events may be of any age. */
  readonly named: readonly FoundEvent[] | undefined
  /** The events that this call already erases, and that need no warning. */
  readonly found: readonly FoundEvent[]
}

/**
 * Adds a warning to `search.unchecked` for timers and dead letters whose parent events can no longer be traced. They
 * may be follow-up events of the events being erased, and contain the same data.
 */
export async function reportOrphans(system: CheckedSystem, { named, found }: Scope, search: Search): Promise<void> {
  const expiredBefore = system.clock.now() - (await shortestKeep(system))
  const since = named === undefined || named.length === 0 ? 0 : Math.min(...named.map(begin))
  if (since > expiredBefore && named?.every(({ ledgerEntries }) => ledgerEntries.length > 0)) return

  const own = new Set(found.map(({ id }) => id))
  const isOrphan = createTracer(system, since, expiredBefore, own)
  const orphans = new Set<string>()
  let seen = 0
  for await (const page of lastingEffects(system, since, search)) {
    await forEachConcurrently(page, CONCURRENCY, async (effect) => {
      if (!own.has(effect.id) && !search.signal?.aborted && (await isOrphan(effect))) orphans.add(effect.id)
    })
    seen += page.length
    search.onProgress?.(seen)
  }
  if (orphans.size === 0) return

  const ids = [...orphans].slice(0, NAMED).map(shellQuote).join(', ') + (orphans.size > NAMED ? ', …' : '')
  search.unchecked.add(
    `${pluralize(orphans.size, 'timer or dead letter', 'timers or dead letters')} that a handler wrote (${ids}): the ledger row of a cause has expired or is in another ledger, so such an event may be an effect. Look at each with \`show\` and --data, and forget it by its id`,
  )
}

async function shortestKeep(system: CheckedSystem): Promise<number> {
  const keeps = await Promise.all(
    ledgers(system).map(({ client, tableName }) =>
      ifAllowed(sampleRetention(client, tableName), 'its keep', new Set()),
    ),
  )
  return Math.min(...keeps.map((keep) => keep ?? USUAL_KEEP_MS))
}

/** Returns the earliest time at which this event can have caused a follow-up event, or 0 if unknown. */
function begin({ row, ledgerEntries }: FoundEvent): number {
  if (row?.summary.created !== undefined) return row.summary.created
  const isFirstRound = ledgerEntries.length > 0 && ledgerEntries.every((one) => one.row?.round === 0)
  // The time is estimated from the ledger rows. Subtract 10 minutes, because a handler's follow-up events get their
  // timestamp slightly before its ledger row does.
  return isFirstRound ? firstSeen(ledgerEntries) - 600_000 : 0
}

const firstSeen = (ledgerEntries: readonly LedgerEntry[]): number =>
  Math.min(...ledgerEntries.map(({ row, since }) => since ?? row?.changed ?? 0))

/**
 * Returns a function that follows an event's ancestors, and reports whether the chain is broken, for example by an
 * expired ledger row.
 */
function createTracer(
  system: CheckedSystem,
  since: number,
  expiredBefore: number,
  own: ReadonlySet<string>,
): (effect: Effect) => Promise<boolean> {
  const reads = new Map<string, Promise<Cause | undefined>>()
  const read = async (id: string): Promise<Cause | undefined> => {
    const { ledgerEntries } = await readFromAllLedgers(system, id)
    if (ledgerEntries.length === 0) return undefined
    const hasPages = ledgerEntries.some(({ row }) => row?.paged)
    return { hasPages, cause: ledgerEntries.find(({ event }) => event)?.event?.cause, at: firstSeen(ledgerEntries) }
  }

  const causeAt = (id: string): Promise<Cause | undefined> => {
    const reading = reads.get(id) ?? read(id)
    reads.set(id, reading)
    return reading
  }

  return async (first) => {
    let effect = first
    for (let steps = 0; steps < MAX_STEPS && effect.at >= since; steps++) {
      const cause = await causeAt(effect.cause)
      // The parent event is in no known ledger. If the child is in this outbox, or is older than the ledger's
      // retention, the parent's ledger row may have expired, so warn. Any other child presumably came from another
      // service, whose ledger has the parent.
      if (cause === undefined) return effect.isInOutbox === true || effect.at < expiredBefore
      // `forget` is erasing the parent, but did not find this child among its follow-up events, so warn about it. This
      // can happen if the parent's handler works in pages: each page has its own list of follow-up events, and the
      // early lists may have expired.
      if (cause.hasPages && own.has(effect.cause)) return true
      if (cause.cause === undefined) return false
      effect = { id: effect.cause, cause: cause.cause, at: cause.at }
    }
    return effect.at >= since
  }
}

/** Yields the follow-up events that have no TTL: scheduled or dead outbox rows, and dead or retrying ledger entries. */
async function* lastingEffects(system: CheckedSystem, since: number, search: Search): AsyncGenerator<Effect[]> {
  const { signal, unchecked } = search
  for (const shard of [...ALL_SCHEDULED_SHARDS, ...ALL_DEAD_SHARDS])
    for await (const page of indexedRows(system, shard, { limit: 100 })) {
      if (signal?.aborted) return
      const keys = page.filter(({ created = since }) => created >= since)
      const rows = await Promise.all(keys.map((key) => readRow(system, key)))
      yield rows.flatMap((row) => {
        const decoded = decodeBody(row?.body ?? '')
        // Consider only follow-up events written by `ctx.commit`, which adds the `causationdepth` header. The
        // `causationid` header does not prove that, because any producer can set it.
        const isEffect = decoded.ok && decoded.event.headers['causationdepth'] !== undefined
        const { cause } = isEffect ? causeOf(decoded.event) : {}
        if (row === undefined || cause === undefined) return []
        return [{ id: eventIdOf(row), cause, at: row.summary.created ?? since, isInOutbox: true }]
      })
    }

  const lists = ledgers(system).flatMap((ledger) => (['dead', 'retrying'] as const).map((list) => ({ ledger, list })))
  for (const { ledger, list } of lists)
    for await (const { id, event, since: at, row } of openEntries(ledger, { list, signal }, unchecked))
      if (event?.cause !== undefined && !isDone(row)) yield [{ id, cause: event.cause, at }]
}
