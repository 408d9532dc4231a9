import { shellQuote } from '../../base/words.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import type { OrderVerdict } from '../stored-messages/overtaken.ts'
import type { Resolution } from '../stored-messages/resolve-letters.ts'

const NOTES = {
  yes: 'a later event of its group has overtaken it: --out-of-order sends it anyway',
  unknown: 'a later event of its group may have overtaken it: --out-of-order sends it anyway',
  behindKept: 'an earlier dead letter of its group was kept: --out-of-order sends both',
}

/** For an event behind one that was kept for another reason than its order. */
export const BEHIND_KEPT: Resolution = { outcome: 'kept', note: 'an earlier event of its group was kept' }

export function keptForBypass(handler: string): Resolution {
  const note = `its group was not held for ${handler}, which has run a later event: --out-of-order sends it anyway`
  return { outcome: 'kept', note }
}

/**
 * For an event that would run before `earlier`, the dead letters that the redrive does not send. In a plain redrive,
 * pass the event's `handler`. If the first of them has another one, that is a former name.
 */
export function keepIfBehind(
  earlier: readonly DeadItem[],
  handler?: string,
): (Resolution & { earlier: typeof earlier }) | undefined {
  const [first] = earlier
  if (first === undefined) return undefined

  const cure =
    handler === undefined || handler === first.handler
      ? 'redrive both, as --group does'
      : `first redrive that one with --handler ${first.handler} --as ${handler}`
  const note = `it would run before ${shellQuote(first.id)}, an earlier dead letter of its group: --out-of-order sends it anyway. To keep the order, ${cure}. If that one is outdated, discard it`
  return { outcome: 'kept', note, earlier }
}

/** If `outOfOrder` would send an event that has this note, returns the note without its advice about flags. */
export function orderReasonIn(note: string): string | undefined {
  return /^(.*): --out-of-order sends /s.exec(note)?.[1]
}

/**
 * Decides whether a redrive keeps a dead letter, because it could overwrite a newer state. The later dead letters of
 * its group stay with it (`isBehindKept`), so that they can still be sent in order. Returns undefined if it may be sent.
 */
export function keepIfOvertaken(overtaken: OrderVerdict, isBehindKept: boolean): Resolution | undefined {
  if (overtaken !== undefined) return { outcome: 'kept', note: NOTES[overtaken] }
  return isBehindKept ? { outcome: 'kept', note: NOTES.behindKept } : undefined
}
