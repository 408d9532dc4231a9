import { given } from '../../base/options.ts'
import type { HandlerState, LedgerEvent } from '../../ledger/handlings.ts'
import type { EventNames, WrittenEvent } from '../../ledger/ledger-row.ts'
import type { RowState } from '../../table/row.ts'
import { type Names, namesOf } from '../letters/dead-item.ts'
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

/** Walks from an event through all its effects, depth first, with one query per event and ledger. Skips `seen` ids. */
export async function* walkEffects(
  system: CheckedSystem,
  first: Pick<FoundEvent, 'id' | 'names'>,
  seen = new Set<string>(),
): AsyncGenerator<Step> {
  const stack: Step[] = [{ id: first.id, names: first.names, depth: 0 }]
  for (let step = stack.pop(); step !== undefined; step = stack.pop()) {
    if (seen.has(step.id)) continue
    seen.add(step.id)
    yield step
    for (const { names, writtenBy } of effectsOf(await readEverywhere(system, step.id)).toReversed())
      stack.push({ id: names.id, names, writtenBy, cause: step.id, depth: step.depth + 1 })
  }
}

function effectsOf({
  handlings,
}: LedgerEvent): readonly { readonly names: WrittenEvent; readonly writtenBy: string }[] {
  return handlings.flatMap(({ row, name }) => (row?.wrote ?? []).map((names) => ({ names, writtenBy: name })))
}

/** Up to `most` causes of an event, the nearest first. A cause counts only if its ledger row names the effect. */
export async function readCauses(
  system: CheckedSystem,
  event: FoundEvent,
  most: number,
): Promise<readonly FoundEvent[]> {
  const causes: FoundEvent[] = []
  for (let effect = event; effect.names?.cause !== undefined && causes.length < most; ) {
    const cause = await readKnown(system, effect.names.cause)
    if (!effectsOf(cause).some(({ names }) => names.id === effect.id)) break
    causes.push(cause)
    effect = cause
  }
  return causes
}

/** Reads one page of the tree around an event. It starts at most half a page above. Undefined for a lone event. */
export async function readChain(
  system: CheckedSystem,
  event: FoundEvent,
  { page, pageSize, signal }: { readonly page: number; readonly pageSize: number; readonly signal?: AbortSignal },
  findProgress: FindProgress,
): Promise<Chain | undefined> {
  if (event.names?.cause === undefined && effectsOf(event).length === 0) return undefined
  const top = (await readCauses(system, event, Math.floor(pageSize / 2))).at(-1) ?? event
  const steps: Step[] = []
  let skip = (page - 1) * pageSize
  let more = false
  for await (const step of walkEffects(system, top)) {
    more = steps.length === pageSize || signal?.aborted === true
    if (more) break
    if (skip > 0) skip -= 1
    else steps.push(step)
  }
  const describe = async ({ names: known, ...step }: Step): Promise<ChainEvent> => {
    const found = step.id === event.id ? event : await readKnown(system, step.id, known)
    const { names, row, handlings, forgotten } = found
    const facts = given({ state: row?.summary.state, created: row?.summary.created, forgotten: forgotten || undefined })
    return {
      ...step,
      ...namesOf(names),
      ...facts,
      ...findProgress(found),
      handlers: handlings.flatMap((one) => one.row ?? []),
    }
  }
  return { events: await Promise.all(steps.map(describe)), page, more, ...given({ earlier: top.names?.cause }) }
}
