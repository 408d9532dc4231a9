import { withLabels } from '../../ops/find/event-labels.ts'
import type { DeadItem } from '../../ops/stored-messages/dead-item.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { nameOf } from './event-name.ts'

/** An event id, or a command in backticks, in which ids must stay. */
const ID_OR_COMMAND = /`[^`]*`|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g

/** Returns a function that replaces the ids of `known` events in one of `sentences` with the names that lists show. */
export async function createEventNamer(
  system: CheckedSystem,
  sentences: readonly string[],
  known: ReadonlyMap<string, DeadItem>,
): Promise<(sentence: string) => string> {
  const mentioned = new Set(sentences.flatMap((sentence) => sentence.match(ID_OR_COMMAND) ?? []))
  const events = await withLabels(
    system,
    [...mentioned].flatMap((id) => known.get(id) ?? []),
  )
  const names = new Map(events.map((event) => [event.id, nameOf(event)]))
  return (sentence) => sentence.replace(ID_OR_COMMAND, (id) => names.get(id) ?? id)
}
