import { omitUndefined } from '../../base/members.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { type ChainEvent, describeInChain, readDirectEffects } from '../../ops/find/chain.ts'
import { type FoundEvent, readEventById } from '../../ops/find/find-event.ts'
import { type CheckedSystem, ledgers } from '../../ops/system.ts'
import type { FindProgress } from '../../ops/wiring/handler-progress.ts'
import type { ChainSummary, DevTools } from './api.ts'
import { describeState, failureOf } from './describe-state.ts'
import { type EventPreview, readLocalPreviews, readOpenEvents } from './event-previews.ts'
import { timelineEventOf } from './timeline-event.ts'

/*
 * Reads the tree of an event's causes and effects, with a limited number of DynamoDB requests.
 *
 * The *path* is the chain from the oldest cause down to the requested event. The walk starts at the requested event,
 * whose effects matter most, and reads them level by level. It then does the same for each cause, nearest first.
 * For each event, the first rule that applies decides what the walk learns:
 *
 *                                                                      rows   state   effects
 *   1. It is on the path, so the caller has read its rows.             yes    yes     yes
 *   2. Under `dev`, one scan of the local tables has its preview.      no     yes     yes
 *   3. The budget still allows reading its rows.                       yes    yes     yes
 *   4. Otherwise it stays *unread*.                                    no     no      no
 *
 * A failed event could hide in the part that was not read. So if there is such a part, the walk ends by taking the
 * states of failed and waiting events from each ledger's GSI.
 */

/** An event in the tree. Its last three fields are set by `visit`, as in the table above. */
export type EventNode = {
  readonly id: string
  readonly names: FoundEvent['names']
  readonly depth: number
  /** The id of its parent. */
  readonly cause?: string
  /** The parent's handler that wrote it. */
  writtenBy?: string
  /** Its outbox row and ledger rows. */
  rows?: FoundEvent
  state?: Pick<EventPreview, 'stateName' | 'failure'>
  effects?: readonly EventNode[]
}

type EventTree = {
  readonly path: readonly EventNode[]
  /** All events, including those of the path. */
  readonly nodes: readonly EventNode[]
  readonly gaps: Pick<ChainSummary, 'unread' | 'isCut' | 'mayHideFailures'>
}

type Sources = {
  readonly system: CheckedSystem
  readonly findProgress: FindProgress
  readonly dev: DevTools | undefined
}

type Walk = Sources & {
  readonly path: readonly EventNode[]
  /** The events that have been found so far, by id. */
  readonly nodes: Map<string, EventNode>
  /** The budget: how many more events may have their rows read. */
  readsLeft: number
  /** The result of the scan under `dev`, once it has run. */
  previews: ReadonlyMap<string, EventPreview> | undefined
  /** Whether events were left out, because the tree already had `MAX_COUNTED`. */
  isCut: boolean
}

const MAX_COUNTED = 20_000
/** The budget in requests. Each event costs one request per ledger table, plus one for its outbox row. */
const MAX_REQUESTS = 600
/** The smallest budget in events, for systems with many ledger tables. */
const MIN_READ = 50
const CONCURRENCY = 25
/** Under `dev`, the tables are scanned as soon as more events than this have been found outside the path. */
const LOCAL_READS = 12

/** `pathRows` has the rows of the path's events, oldest first. */
export async function readEventTree(sources: Sources, pathRows: readonly FoundEvent[]): Promise<EventTree> {
  const walk = beginWalk(sources, pathRows)
  const { system, path, nodes } = walk
  for (const start of path.toReversed()) await walkDown(walk, start)

  let mayHideFailures = false
  if (walk.isCut || countUnread(walk) > 0) {
    const { open, isWhole } = await readOpenEvents(system)
    for (const { id, names, ...state } of open) addOpenEvent(walk, { id, names, state })
    mayHideFailures = !isWhole
  }

  return { path, nodes: [...nodes.values()], gaps: { unread: countUnread(walk), isCut: walk.isCut, mayHideFailures } }
}

function beginWalk(sources: Sources, pathRows: readonly FoundEvent[]): Walk {
  const path = pathRows.map((rows, depth): EventNode => {
    const cause = pathRows[depth - 1]?.id
    return { id: rows.id, names: rows.names, depth, rows, ...omitUndefined({ cause }) }
  })
  const nodes = new Map(path.map((node) => [node.id, node]))

  const requestsPerEvent = ledgers(sources.system).length + 1
  const readsLeft = Math.max(MIN_READ, Math.floor(MAX_REQUESTS / requestsPerEvent))
  return { ...sources, path, nodes, readsLeft, previews: undefined, isCut: false }
}

async function walkDown(walk: Walk, start: EventNode): Promise<void> {
  const { system, dev, path, nodes } = walk
  let level = [start]
  while (level.length > 0) {
    const isLarge = nodes.size - path.length > LOCAL_READS
    if (dev !== undefined && isLarge) walk.previews ??= await readLocalPreviews(system, dev)

    await forEachConcurrently(typeByType(level), CONCURRENCY, (node) => visit(walk, node))
    // An effect that already has its rows is on the path, and the walk has been there.
    level = level.flatMap(({ effects = [] }) => effects).filter(({ rows }) => rows === undefined)
  }
}

/** Orders events round-robin by type, so that rare types are read before the request budget runs out. */
function typeByType(nodes: readonly EventNode[]): readonly EventNode[] {
  return [...Map.groupBy(nodes, ({ names }) => names?.type).values()]
    .flatMap((some) => some.map((node, n) => ({ node, n })))
    .sort((a, b) => a.n - b.n)
    .map(({ node }) => node)
}

/** Applies rules 1 to 4. */
async function visit(walk: Walk, node: EventNode): Promise<void> {
  const preview = walk.previews?.get(node.id)

  if (node.rows !== undefined) {
    await learnFromRows(walk, node, node.rows)
  } else if (preview !== undefined) {
    const { effects, ...state } = preview
    node.state = state
    node.effects = await addEffects(walk, node, effects)
  } else if (walk.readsLeft > 0) {
    walk.readsLeft -= 1
    node.rows = await readEventById(walk.system, node.id, node.names)
    await learnFromRows(walk, node, node.rows)
  }
}

async function learnFromRows(walk: Walk, node: EventNode, rows: FoundEvent): Promise<void> {
  const event = describeNode(node, rows, walk.findProgress)
  const { stateName } = timelineEventOf(event, [], walk.dev)
  const results = event.handlers.map((row) => describeState(row))

  node.state = { stateName, ...omitUndefined({ failure: failureOf(results, stateName) }) }
  node.effects = await addEffects(walk, node, readDirectEffects(rows))
}

/** Adds the events that the handlers of `parent` have written to the tree, and returns the children of `parent`. */
async function addEffects(walk: Walk, parent: EventNode, written: EventPreview['effects']): Promise<EventNode[]> {
  const { path, nodes } = walk
  const effects = new Set<EventNode>()

  for await (const { names, writtenBy } of written) {
    const known = nodes.get(names.id)
    if (known === undefined && nodes.size >= MAX_COUNTED) {
      walk.isCut = true
      break
    }
    // An event that already has another place in the tree stays there.
    if (known !== undefined && known.cause !== parent.id) continue

    const effect: EventNode = known ?? { id: names.id, names, depth: parent.depth + 1, cause: parent.id }
    effect.writtenBy = writtenBy
    nodes.set(effect.id, effect)
    effects.add(effect)
  }

  // The path must stay connected, even if the list was cut before its next event.
  for (const node of path) if (node.cause === parent.id) effects.add(node)
  return [...effects]
}

/** Gives an unread event its state. An event that the walk has not found is added as unread, if its cause was found. */
function addOpenEvent(
  { nodes }: Walk,
  { id, names, state }: Required<Pick<EventNode, 'id' | 'names' | 'state'>>,
): void {
  const known = nodes.get(id)
  const parent = nodes.get(names?.cause ?? '')
  if (known !== undefined) known.state ??= state
  else if (parent !== undefined) nodes.set(id, { id, names, depth: parent.depth + 1, state })
}

function countUnread({ nodes }: Walk): number {
  return [...nodes.values()].filter(({ effects }) => effects === undefined).length
}

/** Combines an event's position in the tree with what its rows say. */
export function describeNode(node: EventNode, rows: FoundEvent, findProgress: FindProgress): ChainEvent {
  const { id, depth, cause, writtenBy } = node
  return describeInChain({ id, depth, ...omitUndefined({ cause, writtenBy }) }, rows, findProgress)
}
