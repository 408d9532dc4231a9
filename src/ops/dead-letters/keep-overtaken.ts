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
 * Decides whether a redrive keeps a dead letter, because it could overwrite a newer state. The later dead letters of
 * its group stay with it (`isBehindKept`), so that they can still be sent in order. Returns undefined if it may be sent.
 */
export function keepIfOvertaken(overtaken: OrderVerdict, isBehindKept: boolean): Resolution | undefined {
  if (overtaken !== undefined) return { outcome: 'kept', note: NOTES[overtaken] }
  return isBehindKept ? { outcome: 'kept', note: NOTES.behindKept } : undefined
}
