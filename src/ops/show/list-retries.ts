import { checkOptions, invalidSetting, isText, omitUndefined } from '../../base/options.ts'
import { readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import { mayHaveTurnOrPages, type OpenEntry } from '../../ledger/list-open.ts'
import { isActive, isDone, openState, turnOf } from '../../ledger/state.ts'
import { type Names, namesOf } from '../letters/dead-item.ts'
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
import { checkSeveral, handlerRanges } from '../several.ts'
import { openEntries } from '../store/open-lists.ts'
import { checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { ifAllowed, ifAny, type MaybeUnchecked, type Unchecked } from '../unchecked.ts'

/** An event that a handler will try again. Times are in ms since 1970. */
export type Retry = Names &
  Headway & {
    readonly id: string
    readonly handler: string
    /** `retrying`: its last attempt failed. `waiting`: its last run used up no attempt. `running`: it is being tried. */
    readonly state: OpenEntry['state']
    /** When it first failed or had to wait. */
    readonly since: number
    readonly attempts: number
    /** When it is tried next. While it runs: when its lease ends. */
    readonly nextAt: number
    /** If it has failed, and then had to wait for its turn: that error. */
    readonly reason: string
    /** It has no failed attempt. It waits for its turn or its next page, or runs after such a wait. */
    readonly planned?: 'turn' | 'page'
    /** With `planned`: its last call failed without using up an attempt, as after `retryLater`. `reason` says why. */
    readonly putOff?: true
  }

export type RetryOptions = PageOptions & {
  /** `consumer/handler`, or `consumer` for all its handlers, or a list of these. Default: all. */
  readonly handler?: string | readonly string[]
}

const OPTIONS = { handler: true, limit: true, after: true } satisfies Record<keyof RetryOptions, true>

export type RetryList = MaybeUnchecked & {
  readonly items: readonly Retry[]
  /** There are more items. Pass this as `after`. */
  readonly next?: string
}

/**
 * Lists the events that handlers are retrying or waiting with, 100 at a time by default. Events behind them in their
 * groups have not started, and are not listed. It reads about one page, and the rows of events that have waited. Throws `INVALID_SETTING`, and errors of the AWS
 * SDK unchanged.
 */
export async function listRetries(system: OutboxSystem, options: RetryOptions = {}): Promise<RetryList> {
  const tables = ledgers(checkSystem('listRetries', system))
  checkOptions('listRetries', options, OPTIONS)
  const { handler, limit = 100, after } = options
  checkSeveral('handler', handler, (name) => {
    if (!isText(name)) throw invalidSetting('handler', 'must be "consumer/handler" or "consumer"')
  })
  const unchecked: Unchecked = new Set(tables.length === 0 ? [NO_LEDGER] : [])
  const retriesOf = (ledger: LedgerTable, name: string | undefined): ListPart<Listed> =>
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
  return { ...page, items: await withRows(page.items, unchecked), ...omitUndefined({ unchecked: ifAny(unchecked) }) }
}

type Listed = { readonly ledger: LedgerTable; readonly entry: OpenEntry }

export const NEEDS_ROWS =
  'which events wait for a rate limit, or write pages: that needs dynamodb:BatchGetItem on the ledger'

/** Only its row has the turn and the pages of an event. */
async function withRows(listed: readonly Listed[], unchecked: Unchecked): Promise<readonly Retry[]> {
  const retries = new Map(listed.map(({ entry }) => [entry, retryOf(entry)]))
  const wanted = listed.filter(({ entry }) => mayHaveTurnOrPages(entry))
  for (const [ledger, some] of Map.groupBy(wanted, (one) => one.ledger)) {
    const entries = some.map(({ entry }) => entry)
    const rows = (await ifAllowed(readRows(ledger, entries), NEEDS_ROWS, unchecked)) ?? []
    for (const [n, entry] of entries.entries()) {
      if (isActive(rows[n])) retries.set(entry, retryOf(entry, rows[n]))
      // The index is a moment old. Without its row, the wait of a finished event would look like a failure.
      else if (isDone(rows[n])) retries.delete(entry)
    }
  }
  return [...retries.values()]
}

export const NO_LEDGER = 'what handlers did: no consumer or ledger table is known (--consumer, --ledger-table)'

/** `row`: the whole row, if it was read. */
export function retryOf(entry: OpenEntry, row = entry.row): Retry {
  const { id, name, since, event } = entry
  const { attempts = 0, failure = 'its process ended while it ran' } = row ?? {}
  const state = row === undefined ? entry.state : turnOf(row) === undefined ? openState(row) : 'waiting'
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
