import { OutboxError } from '../../base/errors.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import { groupText } from '../format.ts'
import { anyOf } from '../one-or-many.ts'
import { openEntries } from '../store/open-lists.ts'
import { type CheckedSystem, type ConsumerResources, ledgerNamed } from '../system.ts'
import { groupsOf, type ReplayOptions } from './replay-options.ts'

/**
 * Throws `INVALID_USE` if a selected group is blocked by a dead letter. The replayed events would have to wait behind
 * the group's newer events, and would then run out of order. A replay of named events passes their `groups`.
 *
 * The check relies on the ledger's GSI, so it can miss such a group. The consumer then restores the order by running
 * the newer events again at the end.
 */
export async function checkNoHeldGroups(
  system: CheckedSystem,
  { ledgerTable }: ConsumerResources,
  options: ReplayOptions,
  groups = groupsOf(options),
): Promise<void> {
  const { handlers = [], source, signal } = options
  if (source === undefined && groups.length === 0) return

  const isSelected = (event: EventNames): boolean =>
    groups.length === 0
      ? anyOf(source, (name) => name === event.source)
      : groups.some((one) => one.source === event.source && one.group === event.group)
  const range = { list: 'dead', group: groups.length === 1 ? groups[0] : undefined, signal } as const

  for (const handler of handlers) {
    for await (const { row, event, state } of openEntries(
      ledgerNamed(system, ledgerTable),
      { ...range, handler },
      new Set(),
    )) {
      if (row?.hold === undefined || state === 'done' || event === undefined) continue
      if (!isSelected(event)) continue
      throw new OutboxError(
        'INVALID_USE',
        `${handler} holds ${groupText(event)}, so a replay would run old events after newer ones. Redrive or discard its dead letter, and replay when the parked events are handled.`,
      )
    }
  }
}
