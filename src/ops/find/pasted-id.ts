import { stripVTControlCharacters } from 'node:util'

/* Cleans up event ids that were copied from a file, spreadsheet, chat or log. */

/** Matches leading and trailing whitespace and invisible characters, such as a byte order mark. */
const BLANK = /^[\s\p{Cc}\p{Cf}]+|[\s\p{Cc}\p{Cf}]+$/gu
/** Matches the artifacts of reading a UTF-16 file as UTF-8: the garbled byte order mark, and NUL bytes. */
const OF_UTF_16 = /^\uFFFD{2}|\0/g
const QUOTED = /^(?:"(.+)"|'(.+)'|`(.+)`|[“„](.+)[”“]|[‘‚](.+)[’‘]|«(.+)»)[,;]?$/su
/**
 * Extracts a UUID or UUID prefix from pasted text, ignoring a label such as `id:`, punctuation and table borders. The
 * no-break spaces and curly quotes of a Windows-1252 file arrive as U+FFFD. Other ids keep that character, because it
 * may stand for one of their letters.
 */
const IN_TEXT =
  /^[\s\uFFFD"'`“„‘([{<|│]*(?:(?:event[_ -]?)?id["']?\s*[:=]\s*["']?|urn:uuid:)?([0-9a-f][0-9a-f-]{5,35})[\s\uFFFD"'`”“’)\]}>|│,;:.…]*$/iu
const DASH = /[\u2010-\u2015\u2212]/g
/** The maximum length of an event id from another program. Longer input is used as it is, without cleanup. */
const LONGEST = 2048

/**
 * Returns the ids that pasted text could mean, from literal to most cleaned up. The unchanged text comes first, because
 * ids from other programs can contain any character. Returns an empty list for blank text.
 */
export function spellingsOf(text: string): readonly string[] {
  if (text.length > LONGEST) return [text]
  const trimmed = stripVTControlCharacters(text.replace(OF_UTF_16, '')).replace(BLANK, '')
  if (trimmed === '' || trimmed === '\uFFFD') return []
  const bare = QUOTED.exec(trimmed)?.slice(1).join('').replace(BLANK, '') || trimmed
  const [, hex = []] = IN_TEXT.exec(bare.replace(DASH, '-')) ?? []
  return [...new Set([text, trimmed, bare, ...[hex].flat().flatMap((id) => [id, id.toLowerCase()])])]
}

/** Like {@link spellingsOf}, but a pasted id of this package needs no lookup of its other spellings. */
export function idsMeantBy(text: string): readonly string[] {
  const spellings = spellingsOf(text)
  const uuid = spellings.find((id) => isOwnId(id.toLowerCase()))
  return uuid !== undefined && isOwnId(uuid) ? [uuid] : spellings
}

/**
 * Splits a pasted list of ids. UUIDs can be separated by any whitespace. Other ids may contain spaces, so they need one
 * line each.
 */
export function splitIds(text: string): readonly string[] {
  const isId = (part: string): boolean => spellingsOf(part).length > 0
  const words = text.split(/\s+|(?<=[0-9a-f])\uFFFD+(?=[0-9a-f])/i).filter(isId)
  const areUuids = words.every((word) => spellingsOf(word).some(isOwnId))
  return areUuids ? words : text.split(/\r\n?|\n/).filter(isId)
}

/** Names the first comma or semicolon in text that may be meant as a list. Ids and keys can contain both. */
export function separatorIn(text: string): 'comma' | 'semicolon' | undefined {
  const [separator] = spellingsOf(text).at(-1)?.match(/[,;]/) ?? []
  if (separator === undefined) return undefined
  return separator === ',' ? 'comma' : 'semicolon'
}

/** Says why an id that looks like a list was not found. Undefined for any other id. */
export function separatorText(id: string): string | undefined {
  const separator = separatorIn(id)
  return separator && `A ${separator} is part of an id.`
}

/** Whether text was decoded as UTF-8 although it had another encoding. */
export const isMisencoded = (text: string): boolean => text.includes('\uFFFD')

export const MISENCODED = 'is not valid UTF-8. If it comes from a file, save that as UTF-8'

/** Whether `id` is a lowercase UUID, the format that this package generates. */
export function isOwnId(id: string): boolean {
  return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(id)
}

/** Whether `text` can be the first 6 or more characters of a UUID. */
export function isIdPrefix(text: string): boolean {
  return /^[0-9a-f][0-9a-f-]{5,34}$/.test(text)
}

/** Whether `text` is a line of a table: it has a tab, or a UUID beside other values. */
export function hasColumns(text: string): boolean {
  if (spellingsOf(text).some(isOwnId)) return false
  const cells = text.split(/[\s,;|]+/).filter((cell) => cell !== '')
  return text.trim().includes('\t') || (cells.length > 1 && cells.some((cell) => spellingsOf(cell).some(isOwnId)))
}
