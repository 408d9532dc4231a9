import { isOutboxError } from '../../base/errors.ts'
import { pluralize, shellQuote } from '../../base/words.ts'
import { isExpired, type LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isDone, stateOf, wasHandled } from '../../ledger/format/state.ts'
import { type LedgerEntry, readEvent } from '../../ledger/store/ledger-entries.ts'
import { listGroups } from '../format.ts'
import type { DlqCopy } from '../stored-messages/classify-copy.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { hasCursor, hasIdOfSqs } from '../stored-messages/paged-letters.ts'
import type { LetterTarget } from '../stored-messages/resolve-letters.ts'

/**
 * Finds the dead letters that `redrive --as` must not send, because the handler's new name has discarded their events.
 * The consumer would drop such a message as a duplicate, and nothing would list the event any more.
 *
 * Their outcome is `left`. With `kept`, they would hold back the later events of their groups.
 */
export type DiscardCheck = {
  readonly find: (targets: readonly LetterTarget[]) => Promise<readonly LetterTarget[]>
  /** The dead letters that were found so far. */
  readonly items: () => readonly DeadItem[]
  /** `maxIds` limits how many events the warning names. */
  readonly warnings: (maxIds: number | undefined) => readonly string[]
}

export function createDiscardCheck(from: string, as: string): DiscardCheck {
  const found = new Map<string, DeadItem>()
  let hasPages = false
  let isHeld = false

  const check = async (target: LetterTarget): Promise<readonly LetterTarget[]> => {
    const { ledger, id, name, tag, item, hold } = target.letter
    const { ledgerEntries, forgotten } = await readEvent(ledger, id)
    const old = ledgerEntries.find((one) => one.name === name)
    const renamed = ledgerEntries.find((one) => one.name === as)
    if (forgotten || renamed === undefined || !dropsUnhandled(renamed.row, ledger.clock.now())) return []
    if (isDone(old?.row) || !keepsItsId(old ?? renamed, target.copy)) return []

    found.set(tag, item)
    isHeld ||= hold !== undefined
    hasPages ||= old !== undefined && hasCursor(old)
    return [target]
  }

  return {
    find: async (targets) => (await Promise.all(targets.map(check))).flat(),
    items: () => [...found.values()],
    warnings: (maxIds) => {
      const ids = [...new Set([...found.values()].map(({ id }) => shellQuote(id)))]
      if (ids.length === 0) return []

      const pages = hasPages ? ` A replay repeats the pages that ${from} has committed.` : ''
      const held = isHeld
        ? ' A held group cannot be replayed, so its parked events run first: let this redrive release them, and add --out-of-order when you repeat it.'
        : ''
      return [
        `${pluralize(ids.length, 'event stays', 'events stay')} under ${from}, because ${as} has discarded and would drop ${ids.length === 1 ? 'it' : 'them'}: ${listGroups(ids, maxIds)}. To run such an event, pass its id to \`replay\` with --handler ${shellQuote(as)} --with-discarded --force, and repeat this redrive once it is handled.${held}${pages} If you do not need it, or finish it by hand because the outbox table does not have it, pass its id to \`discard\` with --handler ${shellQuote(from)}.`,
      ]
    },
  }
}

function dropsUnhandled(row: LedgerRow | undefined, now: number): boolean {
  return row !== undefined && stateOf(row) === 'discarded' && !wasHandled(row) && !isExpired(row, now)
}

/** A message without an id of its own gets a new one from the redrive, so no discard applies to it. */
function keepsItsId(entry: LedgerEntry, copy: DlqCopy | undefined): boolean {
  try {
    return !hasIdOfSqs(entry, copy)
  } catch (error) {
    // The stored message is corrupt. The redrive itself reports that.
    if (isOutboxError(error, 'UNAVAILABLE')) return false
    throw error
  }
}
