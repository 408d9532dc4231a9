import { omitUndefined } from '../../base/members.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import { readEffects } from '../../ledger/operations/dynamo-pages.ts'
import { type ChainEvent, describeInChain, readCauses } from '../../ops/find/chain.ts'
import { type FoundEvent, readEventById } from '../../ops/find/find-event.ts'
import { namesOf } from '../../ops/stored-messages/dead-item.ts'
import { type CheckedSystem, ledgers } from '../../ops/system.ts'
import { readProgress } from '../../ops/wiring/handler-progress.ts'
import type { ChainSummary, CountedEvent, DevTools } from './api.ts'
import { describeState, failureOf } from './describe-state.ts'
import { type EventPreview, readLocalPreviews, readOpenEvents } from './event-previews.ts'
import { countKinds, NOT_READ } from './fold.ts'
import { timelineEventOf } from './timeline-event.ts'

/** A node in the tree of related events, in which each event's children are its follow-up events. */
type Member = {
  readonly id: string
  readonly names: EventNames | undefined
  readonly depth: number
  readonly cause?: string
  writtenBy?: string
  /** The event's outbox and ledger rows. Set only if the event was read individually. */
  found?: FoundEvent
  state?: Pick<EventPreview, 'stateName' | 'failure'>
  /** The follow-up events. Undefined until they have been read. */
  effects?: Member[]
}

const MAX_CAUSES = 25
const MAX_COUNTED = 20_000
/**
 * The maximum number of DynamoDB requests for reading one tree of related events. Each event costs one request per
 * ledger table, plus one for its outbox row.
 */
const MAX_REQUESTS = 600
const MIN_READ = 50
const CONCURRENCY = 25
/** Under `dev`, a tree with more events than this is read with a table scan instead of individual requests. */
const LOCAL_READS = 12
/**
 * If a tree of related events has more events of one type than this, the console shows their count instead of listing
 * them.
 */
const MAX_ALIKE = 3
const MAX_DETAILED = 50

/**
 * Reads the tree of events related to `event`: the events that caused it, and all follow-up events. The result's
 * `events` are shown in detail, depth first. They are `event` itself, its causes, and events of types that are rare in
 * the tree. `summary` counts the rest.
 */
export async function readWholeChain(
  system: CheckedSystem,
  event: FoundEvent,
  dev: DevTools | undefined,
): Promise<{ readonly events: readonly ChainEvent[]; readonly summary: ChainSummary }> {
  const [causes, findProgress] = await Promise.all([readCauses(system, event, MAX_CAUSES), readProgress(system)])
  const line = [...causes.toReversed(), event]
  const path = line.map(
    (found, depth): Member => ({
      id: found.id,
      names: found.names,
      depth,
      found,
      ...omitUndefined({ cause: line[depth - 1]?.id }),
    }),
  )

  const read = async (member: Member): Promise<ChainEvent> => {
    const { id, names, depth, cause, writtenBy } = member
    member.found ??= await readEventById(system, id, names)
    const told = describeInChain({ id, depth, ...omitUndefined({ cause, writtenBy }) }, member.found, findProgress)

    const { stateName } = timelineEventOf(told, [], dev)
    const results = told.handlers.map((row) => describeState(row))
    member.state = { stateName, ...omitUndefined({ failure: failureOf(results, stateName) }) }
    return told
  }

  const { members, ...gaps } = await walk(system, path, read, dev)
  const told = chooseDetailed(path)
  const events = await Promise.all([...told].map(read))
  const kinds = countKinds(members.filter((member) => !told.has(member)).map(counted))
  return { events, summary: { kinds, ...gaps, ...omitUndefined({ earlier: path[0]?.names?.cause }) } }
}

function counted({ id, names, state = { stateName: NOT_READ } }: Member): CountedEvent {
  return { id, ...namesOf(names), ...state }
}

type WalkResult = Pick<ChainSummary, 'unread' | 'isCut' | 'mayHideFailures'> & { readonly members: readonly Member[] }

/**
 * Reads the states of the events in `path` and of all their follow-up events. `path` is the chain of causes, from the
 * oldest down to the event that the user asked for. The number of DynamoDB requests is limited, so the walk starts at
 * that last event, whose follow-up events matter most.
 */
async function walk(
  system: CheckedSystem,
  path: readonly Member[],
  read: (member: Member) => Promise<unknown>,
  dev: DevTools | undefined,
): Promise<WalkResult> {
  const members = new Map(path.map((member) => [member.id, member]))
  let reads = Math.max(MIN_READ, Math.floor(MAX_REQUESTS / (ledgers(system).length + 1)))
  let local: ReadonlyMap<string, EventPreview> | undefined
  let isCut = false

  const list = async (cause: Member, written: EventPreview['effects']): Promise<void> => {
    const effects = new Set<Member>()
    for await (const { names, writtenBy } of written) {
      const known = members.get(names.id)
      if (known === undefined && members.size >= MAX_COUNTED) {
        isCut = true
        break
      }

      const effect = known ?? { id: names.id, names, depth: cause.depth + 1, cause: cause.id }
      if (effect.cause !== cause.id) continue
      members.set(effect.id, Object.assign(effect, { writtenBy }))
      effects.add(effect)
    }

    cause.effects = [...new Set([...effects, ...path.filter((one) => one.cause === cause.id)])]
  }

  const visit = async (member: Member): Promise<void> => {
    const glance = member.found === undefined ? local?.get(member.id) : undefined
    if (glance !== undefined) {
      const { effects, ...state } = glance
      member.state = state
      return list(member, effects)
    }

    if (member.found === undefined && reads-- <= 0) return
    await read(member)
    await list(member, readEffects(member.found?.ledgerEntries ?? []))
  }

  for (const start of path.toReversed())
    for (let level = [start]; level.length > 0; ) {
      if (dev !== undefined && members.size - path.length > LOCAL_READS) local ??= await readLocalPreviews(system, dev)
      await forEachConcurrently(typeByType(level), CONCURRENCY, visit)
      level = level.flatMap(({ effects = [] }) => effects).filter(({ found }) => found === undefined)
    }

  const unread = [...members.values()].filter(({ effects }) => effects === undefined)
  if (unread.length === 0 && !isCut) return { members: [...members.values()], unread: 0, isCut, mayHideFailures: false }

  // Some related events were not read, because the limit on DynamoDB requests or on counted events was reached. To find
  // out cheaply whether any of them has failed, query each ledger's GSI of unfinished events.
  const { open, isWhole } = await readOpenEvents(system)
  for (const { id, names, ...state } of open) {
    const cause = members.get(names?.cause ?? '')
    if (!members.has(id) && cause !== undefined) members.set(id, { id, names, depth: cause.depth + 1 })
    const member = members.get(id)
    if (member !== undefined) member.state ??= state
  }

  const all = [...members.values()]
  return { members: all, unread: all.filter(({ effects }) => !effects).length, isCut, mayHideFailures: !isWhole }
}

/** Orders events round-robin by type, so that rare types are read before the request budget runs out. */
function typeByType(members: readonly Member[]): readonly Member[] {
  return [...Map.groupBy(members, ({ names }) => names?.type).values()]
    .flatMap((some) => some.map((member, n) => ({ member, n })))
    .sort((a, b) => a.n - b.n)
    .map(({ member }) => member)
}

/**
 * Chooses the events that the timeline shows individually, in depth-first order. These are the requested event and the
 * chain of its causes (`path`), plus events of rare types. A type is rare if it occurs at most `MAX_ALIKE` times in the
 * tree.
 *
 * Below the requested event, types are counted in that subtree only. So its follow-up events are shown even if their
 * type is frequent elsewhere in the tree.
 */
function chooseDetailed(path: readonly Member[]): ReadonlySet<Member> {
  const typesBelow = (top: Member | undefined): ReadonlyMap<string | undefined, readonly Member[]> => {
    const all = [...(top?.effects ?? [])]
    for (const { effects = [] } of all) for (const effect of effects) all.push(effect)
    return Map.groupBy(all, ({ names }) => names?.type)
  }

  const told = new Set<Member>()
  const add = (member: Member, around: ReturnType<typeof typesBelow>): void => {
    told.add(member)
    const types = member === path.at(-1) ? typesBelow(member) : around
    for (const effect of member.effects ?? []) {
      const isRare = (types.get(effect.names?.type)?.length ?? 0) <= MAX_ALIKE
      if (path.includes(effect) || (isRare && told.size < MAX_DETAILED)) add(effect, types)
    }
  }

  for (const top of path.slice(0, 1)) add(top, typesBelow(top))
  return told
}
