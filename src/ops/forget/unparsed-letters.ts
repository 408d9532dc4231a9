import { forEachConcurrently } from '../../base/pool.ts'
import { shellQuote } from '../../base/words.ts'
import { decodeRerun, RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { uniqueId } from '../../event/event.ts'
import { stateOf } from '../../ledger/format/state.ts'
import { type LedgerEntry, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { readContent } from '../../message/formats.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import type { FoundEvent } from '../find/find-event.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import { idsOf } from './erase.ts'
import type { Remnant } from './remnants.ts'

/*
 * Is an erased event also a dead letter under another id? If a consumer cannot parse a message, as when `decode`
 * throws, it stores the dead letter under the SQS message id. Only the stored message can then name the event: in the
 * attribute that a redrive has added, or in its body.
 *
 * Any sender can write both, so such a dead letter is only reported, and never erased.
 */

const CONCURRENCY = 8

/** Returns a remnant for each of `letters` that its consumer could not parse, and that names one of `events`. */
export async function remnantsInUnparsed(
  events: readonly FoundEvent[],
  letters: readonly DeadLetter[],
  signal: AbortSignal | undefined,
): Promise<readonly Remnant[]> {
  if (events.every(wasHandledInFirstRound)) return []

  const erasedIds = new Set(events.flatMap(idsOf))
  const unparsed = letters.filter(({ name, item }) => isConsumerWide(name) && item.type === undefined)
  const remains: Remnant[] = []
  await forEachConcurrently(unparsed, CONCURRENCY, async (letter) => {
    if (signal?.aborted || erasedIds.has(letter.id)) return
    const named = namedIds(await readLedgerEntry(letter.ledger, letter)).find((id) => erasedIds.has(id))
    if (named === undefined) return

    const text = `a message of ${shellQuote(named)} could not be parsed, and is now a dead letter with this new id. Forget it by the new id`
    remains.push({ where: 'ledger', name: letter.ledger.tableName, id: letter.id, text })
  })
  return remains
}

/** Such an event was never redriven. That is the usual case, which should cost no read for each dead letter. */
function wasHandledInFirstRound({ ledgerEntries }: FoundEvent): boolean {
  return ledgerEntries.length > 0 && ledgerEntries.every(({ row }) => stateOf(row) === 'handled' && row?.round === 0)
}

/** Returns the event ids that the entry's stored message names. Never throws. */
function namedIds(entry: LedgerEntry | undefined): readonly string[] {
  try {
    const { body = '', attributes } = entry?.letter() ?? {}
    const content = readContent(body)
    const rerun = decodeRerun(attributes?.[RERUN_ATTRIBUTE]?.stringValue ?? '')
    return [rerun?.id ?? [], content.ok ? uniqueId(content.event) : []].flat()
  } catch {
    // The stored message is damaged. That must not fail the erasure of every other event.
    return []
  }
}
