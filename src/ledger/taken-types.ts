import { sha256 } from '../event/event.ts'

/** More would take a ledger row beyond the 1 KB that one write unit pays for. */
const MOST_TYPES = 20
const ANY = '*'

const digest = (type: string): string => sha256(type).slice(0, 4)

/** The types of a handler in at most 100 bytes, for the attribute `takes` of its ledger rows. */
export function encodeTypes(types: readonly string[]): string {
  return types.length > MOST_TYPES ? ANY : types.map(digest).join(' ')
}

/** False only if the handler that wrote `takes` did not take this type. */
export function mayTake(takes: string | undefined, type: string): boolean {
  return takes === undefined || takes === ANY || takes.includes(digest(type))
}
