import { checkOptions, given, invalidSetting, isText } from '../../base/options.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { OpenEntry } from '../../ledger/list-open.ts'
import { nextTry } from '../../ledger/state.ts'
import { type Names, namesOf } from '../letters/dead-item.ts'
import { type ListPart, type PageOptions, readPage } from '../paging.ts'
import { checkSeveral, handlerRanges } from '../several.ts'
import { openEntries } from '../store/open-lists.ts'
import { checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { ifAny, type MaybeUnchecked, type Unchecked } from '../unchecked.ts'

/** An event that a handler will try again. Times are in ms since 1970. */
export type Retry = Names & {
  readonly id: string
  readonly handler: string
  /** `retrying`: its last attempt failed. `waiting`: its last run used up no attempt. `running`: it is being tried. */
  readonly state: OpenEntry['state']
  /** When it first failed or had to wait. */
  readonly since: number
  readonly attempts: number
  /** When it is tried next. While it runs: when its lease ends. */
  readonly nextAt: number
  readonly reason: string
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
 * groups have not started, and are not listed. It reads about one page. Throws `INVALID_SETTING`, and errors of the AWS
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
  const retriesOf = (ledger: LedgerTable, name: string | undefined): ListPart<Retry> =>
    async function* (start) {
      for await (const entry of openEntries(
        ledger,
        { list: 'retrying', handler: name, after: start, pageSize: limit + 1 },
        unchecked,
      ))
        yield [retryOf(entry), entry.cursor]
    }
  const parts = tables.flatMap((ledger) => handlerRanges(handler).map((name) => retriesOf(ledger, name)))
  return { ...(await readPage(parts, limit, after)), ...given({ unchecked: ifAny(unchecked) }) }
}

export const NO_LEDGER = 'what handlers did: no consumer or ledger table is known (--consumer, --ledger-table)'

export function retryOf({ id, name, state, since, event, row }: OpenEntry): Retry {
  const { attempts = 0, failure: reason = 'its process ended while it ran' } = row ?? {}
  return {
    id,
    handler: name,
    state,
    since,
    attempts,
    nextAt: nextTry(row) ?? 0,
    reason,
    ...namesOf(event),
  }
}
