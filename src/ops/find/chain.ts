import { omitUndefined } from '../../base/options.ts'
import { readEffects } from '../../ledger/dynamo-pages.ts'
import type { HandlerState, LedgerEntry, LedgerEvent } from '../../ledger/ledger-entries.ts'
import type { EventNames } from '../../ledger/ledger-row.ts'
import type { RowState } from '../../table/row.ts'
import { type Names, namesOf } from '../letters/dead-item.ts'
import { shownRow } from '../planned-waits.ts'
import { readEverywhere } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { FindProgress, Owed } from '../wiring/owed.ts'
import { type FoundEvent, readKnown } from './find-event.ts'

/** An event in a tree of causes and effects. */
export type ChainEvent = Names &
  Owed & {
    readonly id: string
    /** 0 for the first event of the tree. */
    readonly depth: number
    /** The event whose handler wrote this one, and that handler. */
    readonly cause?: string
    readonly writtenBy?: string
    /** Of its row: `waiting` means scheduled. Absent if the row has expired, or is in another outbox. */
    readonly state?: RowState
    /** In ms since 1970. */
    readonly created?: number
    readonly forgotten?: true
    readonly handlers: readonly HandlerState[]
  }

export type Chain = {
  /** Depth first: each event is followed by its effects. */
  readonly events: readonly ChainEvent[]
  /** Counts from 1. */
  readonly page: number
  /** Whether there is another page. */
  readonly more: boolean
  /** The cause of the tree's first event. It is too far up to be shown, or no known ledger has it. */
  readonly earlier?: string
}

type Step = Pick<ChainEvent, 'id' | 'depth' | 'cause' | 'writtenBy'> & { readonly names: EventNames | undefined }

/**
 * Walks from an event through all its effects, depth first, with one query per event and ledger. The pages of a handler are
 * read as the walk reaches them. Skips `seen` ids. `ahead`: by the id of a cause, an effect that comes before its others.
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
    for await (const { names, writtenBy } of readEffects((await readEverywhere(system, cause)).ledgerEntries))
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

/** Whether the effect is among the first `most` of a cause. Undefined if it is not, and the cause has more. */
async function hasEffect({ ledgerEntries }: LedgerEvent, id: string, most: number): Promise<boolean | undefined> {
  let passed = 0
  for await (const { names } of readEffects(ledgerEntries)) {
    if (names.id === id) return true
    if (++passed > most) return undefined
  }
  return false
}

/** To search all pages for each effect would cost more than the answer is worth. */
const MAX_SEARCHED = 1000

/**
 * Up to `most` causes of an event, the nearest first. A cause counts only if its ledger rows name the effect, or if its pages
 * have too many effects to search.
 */
export async function readCauses(
  system: CheckedSystem,
  event: FoundEvent,
  most: number,
): Promise<readonly FoundEvent[]> {
  const causes: FoundEvent[] = []
  for (let effect = event; effect.names?.cause !== undefined && causes.length < most; ) {
    const cause = await readKnown(system, effect.names.cause)
    const searched = pagedEntriesOf(cause).length > 0 ? MAX_SEARCHED : Number.POSITIVE_INFINITY
    if ((await hasEffect(cause, effect.id, searched)) === false) break
    causes.push(cause)
    effect = cause
  }
  return causes
}

/** Pages can have any number of effects. The one that leads to the event must not be far behind the others. */
async function linksAhead(path: readonly FoundEvent[], near: number): Promise<ReadonlyMap<string, Link>> {
  const links = new Map<string, Link>()
  for (const [n, { id, names }] of path.entries()) {
    const cause = path[n + 1]
    const [pager, ...others] = cause === undefined ? [] : pagedEntriesOf(cause)
    if (cause === undefined || pager === undefined || (await hasEffect(cause, id, near))) continue
    const last = cause.ledgerEntries.find(({ row }) => row?.wrote?.some((one) => one.id === id))
    links.set(cause.id, {
      id,
      names,
      ...omitUndefined({ writtenBy: (last ?? (others.length === 0 ? pager : undefined))?.name }),
    })
  }
  return links
}

/** Reads one page of the tree around an event. It starts at most half a page above. Undefined for a lone event. */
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
  let skip = (page - 1) * pageSize
  let more = false
  for await (const step of walkEffects(system, top, new Set(), ahead)) {
    more = steps.length === pageSize || signal?.aborted === true
    if (more) break
    if (skip > 0) skip -= 1
    else steps.push(step)
  }
  const describe = async ({ names, ...step }: Step): Promise<ChainEvent> =>
    describeInChain(step, step.id === event.id ? event : await readKnown(system, step.id, names), findProgress)
  return { events: await Promise.all(steps.map(describe)), page, more, ...omitUndefined({ earlier: top.names?.cause }) }
}

/** Joins the place of an event in a tree with what the tables have about it. */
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
    ...findProgress(found),
    handlers: ledgerEntries.flatMap(({ row }) => (row === undefined ? [] : shownRow(row))),
  }
}
