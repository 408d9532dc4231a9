import type { LedgerTable } from '../../ledger/format/items.ts'
import { cursorAfterHandler } from '../../ledger/operations/list-open.ts'
import { openEntries } from '../store/open-lists.ts'
import type { Unchecked } from '../unchecked.ts'
import { isPlanned, type OpenEvent } from './open-events.ts'
import { addEntry, createSampler, readBatch, type Sampler } from './row-sampler.ts'

/*
 * Lists a ledger's retrying and waiting events at a bounded cost, although a rate limit can have a huge backlog.
 *
 * The ledger's GSI is sorted by shard, then by handler, and then by a hash. A *range* is the entries of one handler in
 * one shard. Once a range has shown enough *planned* events, which wait for a rate limit or a page of work, the rest of
 * it is left out. Because of the hash, the listed part is an unbiased sample.
 */

const MAX_PLANNED_IN_SHARD = 1000

type Listing = {
  /** Turns GSI entries into events. It holds back those whose ledger rows it needs, until it reads them as a batch. */
  readonly sampler: Sampler
  readonly events: OpenEvent[]
  /** The current range: the cursor at its end, and how many of its events in `events` are planned. */
  range: { readonly end: string; planned: number } | undefined
}

/**
 * Reads a ledger's retrying and waiting events. Per handler, it reads at most 1,000 full rows and lists about 8,000
 * planned events. `capped` contains the handlers that have more.
 */
export async function readOpenEvents(
  ledger: LedgerTable,
  unchecked: Unchecked,
): Promise<{ readonly events: readonly OpenEvent[]; readonly capped: ReadonlySet<string> }> {
  const listing: Listing = { sampler: createSampler(ledger, unchecked), events: [], range: undefined }
  const capped = new Set<string>()

  let stop = await listFrom(listing, undefined)
  while (stop.status === 'range-full') {
    capped.add(stop.handler)
    stop = await listFrom(listing, stop.rangeEnd)
  }
  collect(listing, await readBatch(listing.sampler))

  return { events: listing.events, capped }
}

type Stop =
  | { readonly status: 'index-ended' }
  | { readonly status: 'range-full'; readonly handler: string; readonly rangeEnd: string }

/** Lists the GSI from the cursor `after`, until it ends or a range has more entries than are needed. */
async function listFrom(listing: Listing, after: string | undefined): Promise<Stop> {
  const { sampler } = listing
  for await (const entry of openEntries(sampler.ledger, { list: 'retrying', after }, sampler.unchecked)) {
    const rangeEnd = cursorAfterHandler(entry)
    if (listing.range?.end !== rangeEnd) {
      // The entries that the sampler holds back belong to the previous range, and must not count for the new one.
      collect(listing, await readBatch(sampler))
      listing.range = { end: rangeEnd, planned: 0 }
    }

    if (listing.range.planned >= MAX_PLANNED_IN_SHARD) return { status: 'range-full', handler: entry.name, rangeEnd }
    collect(listing, await addEntry(sampler, entry))
  }
  return { status: 'index-ended' }
}

function collect(listing: Listing, events: readonly OpenEvent[]): void {
  listing.events.push(...events)
  if (listing.range !== undefined) listing.range.planned += events.filter(isPlanned).length
}
