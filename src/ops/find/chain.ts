import { omitUndefined } from '../../base/members.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import { type Effect, readEffects } from '../../ledger/operations/dynamo-pages.ts'
import type { HandlerState, LedgerEntry, LedgerEvent } from '../../ledger/store/ledger-entries.ts'
import type { RowState } from '../../table/row.ts'
import { shownRow } from '../planned-waits.ts'
import { discardMark } from '../state-names.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import { namesOf, type PartialEventNames } from '../stored-messages/dead-item.ts'
import type { CheckedSystem } from '../system.ts'
import type { FindProgress, OutstandingHandlers } from '../wiring/handler-progress.ts'
import { type FoundEvent, readEventById } from './find-event.ts'

/** One node in a tree of events. An event's children are the follow-up events that its handlers wrote. */
export type ChainEvent = PartialEventNames &
  OutstandingHandlers & {
    readonly id: string
    /** 0 for the first event of the tree. */
    readonly depth: number
    /** `cause` is the id of the event whose handler wrote this event. `writtenBy` is that handler's name. */
    readonly cause?: string
    readonly writtenBy?: string
    /**
     * The state of the outbox row. Absent if the row has expired, or is in another
     * outbox.
     */
    readonly state?: RowState
    /** When the event was created, in epoch milliseconds. */
    readonly created?: number
    readonly forgotten?: true
    readonly handlers: readonly HandlerState[]
  }

export type Chain = {
  /** The events in depth-first order: each event comes right before its follow-up events. */
  readonly events: readonly ChainEvent[]
  /** The page number, starting at 1. */
  readonly page: number
  /** Whether there is another page. */
  readonly more: boolean
  /**
   * Set if the tree's root is itself a follow-up event: the id of its parent. That parent is not in the tree, because
   * it is too many levels up, or is in no known ledger.
   */
  readonly earlier?: string
}

export type WrittenEffect = Pick<Effect, 'names' | 'writtenBy'>

/** Yields the events that an event's own handlers have written. It reads those of earlier pages lazily. */
export function readDirectEffects({ ledgerEntries }: FoundEvent): AsyncIterable<WrittenEffect> {
  return readEffects(ledgerEntries)
}

type Step = Pick<ChainEvent, 'id' | 'depth' | 'cause' | 'writtenBy'> & { readonly names: EventNames | undefined }

/**
 * Yields an event and the follow-up events that its handlers wrote, depth first, with one query per event and ledger. A
 * handler that works in pages can write very many events, so those are loaded lazily.
 *
 * Ids in `seen` are left out. `ahead` maps a parent's id to the child that is visited first.
 */
export async function* walkEffects(
  system: CheckedSystem,
  first: Pick<FoundEvent, 'id' | 'names'>,
  seen = new Set<string>(),
  ahead: ReadonlyMap<string, Link> = new Map(),
): AsyncGenerator<Step> {
  async function* below({ id: cause, depth }: Step): AsyncGenerator<Step> {
    const link = ahead.get(cause)
    if (link !== undefined) yield { ...link, cause, depth: depth + 1 }
    for await (const { names, writtenBy } of readEffects((await readFromAllLedgers(system, cause)).ledgerEntries))
      yield { id: names.id, names, writtenBy, cause, depth: depth + 1 }
  }

  const stack: (Iterator<Step> | AsyncIterator<Step>)[] = [[{ id: first.id, names: first.names, depth: 0 }].values()]
  for (let steps = stack.at(-1); steps !== undefined; steps = stack.at(-1)) {
    const { done, value: step } = await steps.next()
    if (done) stack.pop()
    else if (!seen.has(step.id)) {
      seen.add(step.id)
      yield step
      stack.push(below(step))
    }
  }
}

type Link = Pick<Step, 'id' | 'names' | 'writtenBy'>

const pagedEntriesOf = ({ ledgerEntries }: LedgerEvent): readonly LedgerEntry[] =>
  ledgerEntries.filter(({ row }) => row?.paged)

/**
 * Whether `id` is one of the event's follow-up events. Returns undefined if it has checked more than `most` follow-up
 * events without finding `id`.
 */
async function hasEffect({ ledgerEntries }: LedgerEvent, id: string, most: number): Promise<boolean | undefined> {
  let passed = 0
  for await (const { names } of readEffects(ledgerEntries)) {
    if (names.id === id) return true
    if (++passed > most) return undefined
  }
  return false
}

/**
 * How many of a parent's follow-up events to search for a given child. A paginated handler can write too many events to
 * search them all.
 */
const MAX_SEARCHED = 1000

/**
 * Reads up to `most` ancestors of an event, nearest first. An event names its parent in a header, which any producer
 * can forge. So each link is checked against the follow-up events that the parent's ledger rows list, and the walk
 * stops at the first mismatch. If a parent has too many follow-up events to search, the link is accepted.
 */
export async function readCauses(
  system: CheckedSystem,
  event: FoundEvent,
  most: number,
): Promise<readonly FoundEvent[]> {
  const causes: FoundEvent[] = []
  for (let effect = event; effect.names?.cause !== undefined && causes.length < most;) {
    // If an id was used twice, an event can seem to be its own ancestor.
    const causeId = effect.names.cause
    if ([event, ...causes].some(({ id }) => id === causeId)) break

    const cause = await readEventById(system, causeId)
    const searched = pagedEntriesOf(cause).length > 0 ? MAX_SEARCHED : Number.POSITIVE_INFINITY
    if ((await hasEffect(cause, effect.id, searched)) === false) break

    causes.push(cause)
    effect = cause
  }

  return causes
}

/**
 * Makes sure that the requested event appears on the first page of the tree. An ancestor with thousands of children
 * could push it to a later page. For each such ancestor, this returns the child that leads to the requested event, so
 * that the child can be listed first.
 */
async function linksAhead(path: readonly FoundEvent[], near: number): Promise<ReadonlyMap<string, Link>> {
  const links = new Map<string, Link>()
  for (const [n, { id, names }] of path.entries()) {
    const cause = path[n + 1]
    const [pager, ...others] = cause === undefined ? [] : pagedEntriesOf(cause)
    if (cause === undefined || pager === undefined || (await hasEffect(cause, id, near))) continue

    const last = cause.ledgerEntries.find(({ row }) => row?.wrote?.some((one) => one.id === id))
    const onlyPager = others.length === 0 ? pager : undefined
    const writer = last ?? onlyPager
    links.set(cause.id, { id, names, ...omitUndefined({ writtenBy: writer?.name }) })
  }

  return links
}

/**
 * Reads one page of the tree of an event's ancestors and follow-up events. Ancestors take up at most half a page.
 * Returns undefined if the event has neither.
 */
export async function readChain(
  system: CheckedSystem,
  event: FoundEvent,
  { page, pageSize, signal }: { readonly page: number; readonly pageSize: number; readonly signal?: AbortSignal },
  findProgress: FindProgress,
): Promise<Chain | undefined> {
  if (event.names?.cause === undefined && (await readEffects(event.ledgerEntries).next()).done) return undefined

  const causes = await readCauses(system, event, Math.floor(pageSize / 2))
  const top = causes.at(-1) ?? event
  const ahead = await linksAhead([event, ...causes], Math.floor(pageSize / 2))

  const steps: Step[] = []
  let onEarlierPages = (page - 1) * pageSize
  let more = false
  for await (const step of walkEffects(system, top, new Set(), ahead)) {
    more = steps.length === pageSize || signal?.aborted === true
    if (more) break
    if (onEarlierPages > 0) onEarlierPages -= 1
    else steps.push(step)
  }

  const describe = async ({ names, ...step }: Step): Promise<ChainEvent> =>
    describeInChain(step, step.id === event.id ? event : await readEventById(system, step.id, names), findProgress)
  return { events: await Promise.all(steps.map(describe)), page, more, ...omitUndefined({ earlier: top.names?.cause }) }
}

/** Combines an event's position in the tree with its state from the outbox and ledgers. */
export function describeInChain(step: Omit<Step, 'names'>, found: FoundEvent, findProgress: FindProgress): ChainEvent {
  const { names, row, ledgerEntries, forgotten } = found
  const facts = omitUndefined({
    state: row?.summary.state,
    created: row?.summary.created,
    forgotten: forgotten || undefined,
  })

  return {
    ...step,
    ...namesOf(names),
    ...facts,
    ...discardMark(row?.summary),
    ...findProgress(found),
    handlers: ledgerEntries.flatMap(({ row }) => (row === undefined ? [] : shownRow(row))),
  }
}
