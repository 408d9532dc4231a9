import { isText, omitUndefined } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { isActive, isDone, openState, turnOf } from '../../ledger/format/state.ts'
import { mayHaveTurnOrPages, type OpenEntry } from '../../ledger/operations/list-open.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { CLAIM_LAPSED } from '../lapsed-claim.ts'
import { checkOneOrMany, handlerRanges } from '../one-or-many.ts'
import { type ListPart, type PageOptions, readPage } from '../paging.ts'
import {
  errorBeforeTurn,
  failureBeforeTurn,
  type Headway,
  headwayOf,
  nextRunOf,
  plannedWait,
  reasonOf,
} from '../planned-waits.ts'
import { openEntries } from '../store/open-lists.ts'
import { namesOf, type PartialEventNames } from '../stored-messages/dead-item.ts'
import { checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { ifAllowed, type Unchecked, undefinedIfEmpty, type WithUnchecked } from '../unchecked.ts'

/** An event that a handler will try again. Times are in epoch milliseconds. */
export type Retry = PartialEventNames &
  Headway & {
    readonly id: string
    readonly handler: string
    /**
     * `retrying`: the last attempt failed. `waiting`: the event was deferred without using up an attempt. `running`: an
     * attempt is in progress.
     */
    readonly state: OpenEntry['state']
    /** When it first failed or had to wait. */
    readonly since: number
    readonly attempts: number
    /** The time of the next attempt. For a running event, this is when its lease expires. */
    readonly nextAt: number
    /**
     * Why the event failed or is waiting. If it failed and its retry is waiting for a rate limit, this is the error.
     */
    readonly reason: string
    /**
     * Set if the event has not failed, and is only in a routine wait: `turn` if it waits for a rate limit, or `page` if
     * it is between two pages of work. It stays set during the run that follows the wait.
     */
    readonly planned?: 'turn' | 'page'
    /**
     * Set if the event was deferred without using up an attempt, for example by `retryLater`, and must now wait for the
     * rate limit again. `reason` says why it was deferred.
     */
    readonly putOff?: true
  }

export type RetryOptions = PageOptions & {
  /** `consumer/handler`, or `consumer` for all its handlers, or a list of these. Default: all. */
  readonly handler?: string | readonly string[]
}

const OPTIONS = { handler: true, limit: true, after: true } satisfies Record<keyof RetryOptions, true>

export type RetryList = WithUnchecked & {
  readonly items: readonly Retry[]
  /** The cursor for the next page, if there are more items. Pass it as `after`. */
  readonly next?: string
}

/**
 * Lists the events that are retrying or waiting in a handler, 100 at a time by default. Events that are queued behind
 * them in the same group are not listed. A call reads about one page of the ledger's GSI, plus the full ledger rows of
 * events that had to wait. Throws `INVALID_SETTING`, and AWS SDK errors unchanged.
 */
export async function listRetries(system: OutboxSystem, options: RetryOptions = {}): Promise<RetryList> {
  const tables = ledgers(checkSystem('listRetries', system))
  checkOptions('listRetries', options, OPTIONS)
  const { handler, limit = 100, after } = options
  checkOneOrMany('handler', handler, (name) => {
    if (!isText(name)) throw invalidSetting('handler', 'must be "consumer/handler" or "consumer"')
  })

  const unchecked: Unchecked = new Set(tables.length === 0 ? [NO_LEDGER] : [])
  const retriesOf = (ledger: LedgerTable, name: string | undefined): ListPart<ListedEntry> =>
    async function* (start) {
      for await (const entry of openEntries(
        ledger,
        { list: 'retrying', handler: name, after: start, pageSize: limit + 1 },
        unchecked,
      ))
        yield [{ ledger, entry }, entry.cursor]
    }
  const parts = tables.flatMap((ledger) => handlerRanges(handler).map((name) => retriesOf(ledger, name)))

  const page = await readPage(parts, limit, after)
  return {
    ...page,
    items: await withRows(page.items, unchecked),
    ...omitUndefined({ unchecked: undefinedIfEmpty(unchecked) }),
  }
}

type ListedEntry = { readonly ledger: LedgerTable; readonly entry: OpenEntry }

export const NEEDS_ROWS =
  'which events wait for a rate limit, or write pages: that needs dynamodb:BatchGetItem on the ledger'

/**
 * Converts GSI entries to retries. Reads the full ledger row where needed, because the GSI does not project rate-limit
 * waits or page counts.
 */
async function withRows(listed: readonly ListedEntry[], unchecked: Unchecked): Promise<readonly Retry[]> {
  const retries = new Map(listed.map(({ entry }) => [entry, retryOf(entry)]))
  const wanted = listed.filter(({ entry }) => mayHaveTurnOrPages(entry))
  for (const [ledger, some] of Map.groupBy(wanted, (one) => one.ledger)) {
    const entries = some.map(({ entry }) => entry)
    const rows = (await ifAllowed(readRows(ledger, entries), NEEDS_ROWS, unchecked)) ?? []
    for (const [n, entry] of entries.entries()) {
      if (isActive(rows[n])) retries.set(entry, retryOf(entry, rows[n]))
      // The eventually consistent GSI still lists this event, but its ledger row shows that it has finished. Drop it,
      // so that it is not reported as retrying.
      else if (isDone(rows[n])) retries.delete(entry)
    }
  }

  return [...retries.values()]
}

export const NO_LEDGER = 'what handlers did: no consumer or ledger table is known (--consumer, --ledger-table)'

/** Converts a GSI entry to a `Retry`. Pass the full ledger row as `row` if it was read. */
export function retryOf(entry: OpenEntry, row = entry.row): Retry {
  const { id, name, since, event } = entry
  const { attempts = 0, failure = CLAIM_LAPSED } = row ?? {}
  const state = retryState(entry, row)
  const planned = row && errorBeforeTurn(row) === undefined ? plannedWait(row) : undefined

  return {
    id,
    handler: name,
    state,
    since,
    attempts,
    nextAt: nextRunOf(row) ?? 0,
    reason: (row && reasonOf(row)) ?? failure,
    ...omitUndefined({ planned }),
    ...(row && planned && failureBeforeTurn(row) !== undefined && { putOff: true }),
    ...headwayOf(row),
    ...namesOf(event),
  }
}

function retryState(entry: OpenEntry, row: OpenEntry['row']): Retry['state'] {
  if (row === undefined) return entry.state
  return turnOf(row) === undefined ? openState(row) : 'waiting'
}
