import { omitUndefined } from '../../base/members.ts'
import { type ChainEvent, readCauses } from '../../ops/find/chain.ts'
import { type FoundEvent, readEventById } from '../../ops/find/find-event.ts'
import { namesOf } from '../../ops/stored-messages/dead-item.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { readProgress } from '../../ops/wiring/handler-progress.ts'
import type { ChainSummary, CountedEvent, DevTools } from './api.ts'
import { describeNode, type EventNode, readEventTree } from './event-tree.ts'
import { countKinds, NOT_READ } from './fold.ts'

/*
 * An event's causes and effects form a tree, which can have thousands of events. Which of them does the timeline show
 * in detail, and which does it only count?
 *
 *   1. The *path* is always shown: the requested event, and the chain of its causes.
 *   2. An effect of a shown event is shown if its type is rare, until `MAX_DETAILED` events are shown.
 *   3. All other events are counted.
 *
 * A type is rare if it occurs at most `MAX_ALIKE` times on that level of the tree. So the rounds of a recurring timer are
 * shown, however many there are. Below the requested event, only that subtree counts. So its effects are shown even if
 * their type is frequent elsewhere.
 */

const MAX_CAUSES = 25
const MAX_ALIKE = 3
const MAX_DETAILED = 50

/** Reads the tree around `event`. The result's `events` are those to show, depth first. `summary` counts the rest. */
export async function readWholeChain(
  system: CheckedSystem,
  event: FoundEvent,
  dev: DevTools | undefined,
): Promise<{ readonly events: readonly ChainEvent[]; readonly summary: ChainSummary; readonly isWide: boolean }> {
  const [causes, findProgress] = await Promise.all([readCauses(system, event, MAX_CAUSES), readProgress(system)])
  const { path, nodes, gaps } = await readEventTree({ system, findProgress, dev }, [...causes.toReversed(), event])

  const shown = chooseShown(path)
  const events = await Promise.all(
    Array.from(shown, async (node) => {
      const rows = node.rows ?? (await readEventById(system, node.id, node.names))
      return describeNode(node, rows, findProgress)
    }),
  )

  const kinds = countKinds(nodes.filter((node) => !shown.has(node)).map(toCounted))
  const summary = { kinds, ...gaps, ...omitUndefined({ earlier: path[0]?.names?.cause }) }
  return { events, summary, isWide: isWide(nodes.map(({ depth, names }) => ({ depth, ...namesOf(names) }))) }
}

type NodesByType = ReadonlyMap<string, readonly EventNode[]>

const typeOnLevel = ({ depth, names }: EventNode): string => `${depth} ${names?.type}`

/** Whether some type is not rare. A chain that is only long is not a fan-out. */
export function isWide(events: readonly Pick<ChainEvent, 'depth' | 'type'>[]): boolean {
  return Map.groupBy(events, ({ depth, type }) => `${depth} ${type}`)
    .values()
    .some(({ length }) => length > MAX_ALIKE)
}

/** Rules 1 and 2. The set is in depth-first order. */
function chooseShown(path: readonly EventNode[]): ReadonlySet<EventNode> {
  const root = path[0]
  const requested = path.at(-1)
  const shown = new Set<EventNode>()

  const show = (node: EventNode, inTree: NodesByType): void => {
    shown.add(node)
    const byType = node === requested ? descendantsByType(node) : inTree
    for (const effect of node.effects ?? []) {
      const alike = byType.get(typeOnLevel(effect)) ?? []
      const isRare = alike.length <= MAX_ALIKE
      if (path.includes(effect) || (isRare && shown.size < MAX_DETAILED)) show(effect, byType)
    }
  }

  if (root !== undefined) show(root, descendantsByType(root))
  return shown
}

function descendantsByType(top: EventNode): NodesByType {
  const descendants = [...(top.effects ?? [])]
  // The loop also visits the nodes that it appends.
  for (const { effects = [] } of descendants) for (const effect of effects) descendants.push(effect)
  return Map.groupBy(descendants, typeOnLevel)
}

function toCounted({ id, names, state = { stateName: NOT_READ } }: EventNode): CountedEvent {
  return { id, ...namesOf(names), ...state }
}
